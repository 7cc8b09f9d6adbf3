import { assert } from 'chai';
import type { HostPort } from '../../../src/config/Endpoint';
import {
    choosePrimary,
    isConclusive,
    isPremature,
    mustLeave,
    sentinelsToAsk,
    updateWitnesses,
    type Knowledge,
    type Report,
} from '../../../src/connect/ioredis/sentinel/primaryPolicy';

function at(host: string): HostPort {
    return { host, port: 1 };
}

/**
 * The report of a seed. Each Sentinel is one letter, which is both its id and its host. Our group is a, b and c, and
 * another group is x, y and z.
 *
 * @param peers one letter for each peer, in capitals if the peer is disconnected
 */
function seed(id: string, peers: string, primary: string, epoch = 0): Report {
    return {
        id,
        hostPort: at(id),
        isSeed: true,
        primary: at(primary),
        namesReplica: false,
        epoch,
        isDiscovering: false,
        peers: peers.split('').map((letter) => {
            const name = letter.toLowerCase();
            return { id: name, hostPort: at(name), isConnected: letter === name };
        }),
    };
}

function learned(...parameters: Parameters<typeof seed>): Report {
    return { ...seed(...parameters), isSeed: false };
}

function justReset(id: string, primary: string, epoch = 0): Report {
    return { ...seed(id, '', primary, epoch), isDiscovering: true };
}

function withoutId(report: Report): Report {
    return { ...report, id: undefined };
}

function reachedAt(host: string, report: Report): Report {
    return { ...report, hostPort: at(host) };
}

function knowing(reports: Report[], others?: Partial<Knowledge>): Knowledge {
    return { reports, witnesses: [], failedSeeds: 0, pendingSeeds: 0, ...others };
}

type Row<Expected> = [description: string, expected: Expected, reports: Report[], others?: Partial<Knowledge>];

/** The client has been connected to the server `ours`, which our group has named at epoch 2. */
const CONNECTED_BEFORE = { witnesses: [seed('a', 'bc', 'ours', 2)] };

const CHOICES: Row<string | undefined>[] = [
    ['nobody has answered', undefined, []],
    ['there is only one Sentinel', 'ours', [seed('a', '', 'ours')]],
    [
        'one Sentinel knows of a failover',
        'new',
        [seed('a', 'bc', 'old'), seed('b', 'ac', 'old'), learned('c', 'ab', 'new', 1)],
    ],
    [
        'the only seed contradicts its group',
        'ours',
        [seed('a', 'bc', 'replica'), learned('b', 'ac', 'ours'), learned('c', 'ab', 'ours')],
    ],
    [
        'two Sentinels were recreated without peers',
        'ours',
        [seed('x', '', 'dead'), seed('y', '', 'dead'), seed('a', 'BC', 'ours')],
    ],
    [
        'two members were reset, and have no peers',
        'ours',
        [seed('b', '', 'dead'), seed('c', '', 'dead'), seed('a', 'bc', 'ours')],
    ],
    [
        'a stranger at one seed has a higher epoch',
        'ours',
        [seed('x', 'yz', 'other', 7), seed('a', 'bc', 'ours'), seed('b', 'ac', 'ours')],
    ],
    [
        'a stranger has the id of one of ours',
        'ours',
        [seed('a', 'bc', 'ours'), reachedAt('x', learned('c', 'yz', 'other', 7))],
    ],
    [
        'a stranger has the address of one of ours',
        'ours',
        [seed('a', 'bc', 'ours'), reachedAt('c', learned('x', 'yz', 'other', 7))],
    ],
    [
        'only a stranger at a learned address answers',
        undefined,
        [reachedAt('c', learned('x', 'yz', 'other'))],
        CONNECTED_BEFORE,
    ],
    [
        'our seeds have just been reset, and another leads to a stranger',
        'ours',
        [seed('a', '', 'ours', 2), seed('b', '', 'ours', 2), seed('x', 'yz', 'other', 7)],
        CONNECTED_BEFORE,
    ],
    [
        'the member that knows of a failover has just been reset',
        'new',
        [seed('a', 'BC', 'old'), seed('b', '', 'new', 1)],
    ],
    [
        'two members have restarted with the last primary, which was replaced',
        'new',
        [seed('a', '', 'ours'), seed('b', '', 'ours'), seed('c', 'AB', 'new', 3)],
        CONNECTED_BEFORE,
    ],
    [
        'a member without peers contradicts a healthy group at a higher epoch',
        'ours',
        [seed('a', 'bc', 'ours'), seed('b', 'ac', 'ours'), seed('c', '', 'other', 7)],
    ],
    [
        'two members have missed a failover, and have forgotten the third in a reset',
        'new',
        [seed('a', 'b', 'old'), seed('b', 'a', 'old'), seed('c', 'AB', 'new', 1)],
    ],
    ['the seed is gone', 'new', [learned('b', 'Ac', 'new', 3)], CONNECTED_BEFORE],
    ['the seed is gone, and the last member was reset', 'new', [learned('b', '', 'new', 3)], CONNECTED_BEFORE],
    [
        'the seed was recreated without peers',
        'ours',
        [seed('x', '', 'dead'), learned('b', 'Ac', 'ours', 2)],
        CONNECTED_BEFORE,
    ],
    [
        'the seed leads to a rebuilt group',
        'new',
        [seed('x', 'yz', 'new'), learned('b', 'ac', 'ours', 2), learned('c', 'ab', 'ours', 2)],
        CONNECTED_BEFORE,
    ],
    [
        'most seeds lead to a rebuilt group',
        'new',
        [
            seed('a', 'bc', 'ours', 2),
            seed('x', 'yz', 'new'),
            seed('y', 'xz', 'new'),
            learned('b', 'ac', 'ours', 2),
            learned('c', 'ab', 'ours', 2),
        ],
        CONNECTED_BEFORE,
    ],
    [
        'the seeds are tied, and more of our group answer',
        'ours',
        [seed('x', 'yz', 'other', 7), seed('a', 'bc', 'ours'), learned('b', 'ac', 'ours')],
    ],
    [
        'the ids are hidden, and one Sentinel has a higher epoch',
        'new',
        [seed('a', 'bc', 'old'), seed('b', 'ac', 'new', 1)].map(withoutId),
    ],
    [
        'the ids and the peers are hidden',
        'ours',
        [seed('a', '', 'other'), seed('b', '', 'ours'), seed('c', '', 'ours')].map(withoutId),
    ],
];

const DEPARTURES: Row<boolean>[] = [
    ['no Sentinel answers', false, []],
    ['the group still names the primary', false, [seed('a', 'bc', 'ours', 2)]],
    [
        'one member has a higher epoch',
        true,
        [seed('a', 'bc', 'ours', 2), seed('b', 'ac', 'new', 3)],
        { failedSeeds: 1 },
    ],
    ['the only Sentinel has a higher epoch', true, [seed('a', '', 'new', 1)], { witnesses: [seed('a', '', 'ours')] }],
    ['all Sentinels were replaced, and have failed over', true, [seed('x', 'yz', 'new', 3)]],
    [
        'a majority names another server at the same epoch',
        true,
        [seed('a', 'bc', 'new', 2), seed('b', 'ac', 'new', 2), seed('c', 'ab', 'ours', 2)],
    ],
    [
        'all Sentinels have restarted at a lower epoch',
        false,
        [seed('x', 'y', 'replica', 1), seed('y', 'x', 'replica', 1)],
    ],
    [
        'all Sentinels have restarted without peers at the same epoch',
        false,
        [seed('x', '', 'dead', 2), seed('y', '', 'dead', 2)],
    ],
    [
        'all Sentinels have restarted at the same epoch, and know that they name a replica',
        false,
        [seed('x', 'y', 'replica', 2), seed('y', 'x', 'replica', 2)].map((report) => ({
            ...report,
            namesReplica: true,
        })),
    ],
    ['only a stale member is reachable', false, [seed('c', 'AB', 'replica', 2)], { failedSeeds: 2 }],
    ['only a stranger is reachable', false, [seed('x', 'yz', 'other', 7)], { failedSeeds: 1 }],
    [
        'the seed leads to a stranger, and our group still answers',
        false,
        [seed('x', 'yz', 'other', 7), learned('b', 'ac', 'ours', 2)],
    ],
    [
        'strangers have two learned addresses',
        false,
        [seed('a', 'bc', 'ours', 2), learned('x', 'yz', 'other', 7), learned('y', 'xz', 'other', 7)],
    ],
];

const WAITS: Row<boolean>[] = [
    ['two of three seeds agree', false, [seed('a', 'bC', 'ours'), seed('b', 'aC', 'ours')], { pendingSeeds: 1 }],
    ['a slow seed could tie the vote', true, [seed('x', 'yz', 'other')], { pendingSeeds: 1, failedSeeds: 1 }],
    ['one of three seeds has ever been heard', true, [seed('x', 'yz', 'other')], { pendingSeeds: 2 }],
    ['the Sentinel that has answered is cut off', true, [seed('a', 'BC', 'old')]],
];

const POSTPONEMENTS: Row<boolean>[] = [
    [
        'our seeds were just reset, and a stranger has peers',
        true,
        [
            justReset('a', 'ours'),
            justReset('b', 'ours'),
            seed('x', 'yz', 'other'),
            learned('y', 'xz', 'other'),
            learned('z', 'xy', 'other'),
        ],
    ],
    ['a seed that was just reset could tie the vote', true, [justReset('a', 'ours'), seed('x', 'yz', 'other')]],
    [
        'three of five were reset after a failover that the others have missed',
        true,
        [...['a', 'b', 'c'].map((id) => justReset(id, 'new', 1)), seed('d', 'ABCe', 'old'), seed('e', 'ABCd', 'old')],
    ],
    [
        'the seed that was just reset will break a tie',
        true,
        [
            seed('x', 'yz', 'other'),
            seed('y', 'xz', 'other'),
            seed('a', 'b', 'ours'),
            seed('b', 'a', 'ours'),
            justReset('c', 'ours'),
        ],
    ],
    ['all seeds were just reset, and agree', false, [justReset('a', 'ours'), justReset('b', 'ours')]],
    ['the new seed is outnumbered', false, [justReset('x', 'other'), seed('a', 'bc', 'ours'), seed('b', 'ac', 'ours')]],
    [
        'the new seed agrees only with members that have missed a failover',
        false,
        [
            justReset('a', 'old'),
            seed('b', 'cDE', 'old'),
            seed('c', 'bDE', 'old'),
            seed('d', 'BCe', 'new', 1),
            seed('e', 'BCd', 'new', 1),
        ],
    ],
    ['the new Sentinel is no seed', false, [{ ...justReset('x', 'other'), isSeed: false }, seed('a', 'bc', 'ours')]],
    ['the other seed has long been without peers', false, [seed('x', '', 'other'), seed('a', 'bc', 'ours')]],
    ['only a learned Sentinel knows of the failover', false, [seed('a', 'BC', 'old'), learned('b', 'Ac', 'new', 1)]],
    [
        'the client returns to its last primary',
        false,
        [justReset('x', 'other'), seed('a', 'bc', 'ours', 2)],
        CONNECTED_BEFORE,
    ],
];

suite('The choice of a Sentinel-managed primary', () => {
    for (const [description, expected, reports, others] of CHOICES) {
        test(`is ${expected ?? 'none'} in either order of the seeds if ${description}`, () => {
            assert.strictEqual(choosePrimary(knowing(reports, others))?.host, expected);
            assert.strictEqual(choosePrimary(knowing(reports.toReversed(), others))?.host, expected);
        });
    }

    test('follows the order of the seeds in a tie, and moves on when a server fails', () => {
        const known = knowing([seed('a', 'bc', 'first'), seed('x', 'yz', 'second', 7)]);
        const choices = [undefined, at('first'), at('second')].map((failed) => choosePrimary(known, failed)?.host);
        assert.deepEqual(choices, ['first', 'second', 'first']);
    });

    test('gives one vote to a Sentinel with two addresses, even if its id is hidden', () => {
        const stranger = seed('x', 'yz', 'other');
        const reports = [seed('a', 'bc', 'ours'), stranger, reachedAt('alias', stranger)];
        assert.strictEqual(choosePrimary(knowing(reports))?.host, 'ours');
        assert.strictEqual(choosePrimary(knowing(reports.map(withoutId)))?.host, 'ours');
    });

    for (const [description, expected, reports, others] of WAITS) {
        test(`${expected ? 'waits' : 'does not wait'} for slow Sentinels if ${description}`, () => {
            assert.strictEqual(!isConclusive(knowing(reports, others)), expected);
        });
    }

    for (const [description, expected, reports, others] of POSTPONEMENTS) {
        test(`is ${expected ? 'postponed' : 'not postponed'} if ${description}`, () => {
            const known = knowing(reports, others);
            assert.strictEqual(isPremature(known, choosePrimary(known) ?? assert.fail()), expected);
        });
    }

    for (const [description, expected, reports, others] of DEPARTURES) {
        test(`${expected ? 'leaves' : 'stays with'} a working primary if ${description}`, () => {
            assert.strictEqual(
                mustLeave(knowing(reports, { ...CONNECTED_BEFORE, ...others }), at('ours'), true),
                expected,
            );
        });
    }

    test('leaves a working primary after an announced failover, unless that has replaced another server', () => {
        const known = knowing(CONNECTED_BEFORE.witnesses, CONNECTED_BEFORE);
        assert.isTrue(mustLeave(known, at('ours'), true, at('ours')));
        assert.isFalse(mustLeave(known, at('ours'), true, at('old')));
    });

    test('stays with a working primary if its epoch was set back, and a stale member now has the highest', () => {
        const reports = [seed('a', 'b', 'ours'), seed('b', 'a', 'ours'), seed('c', 'AB', 'old', 1)];
        const witnesses = updateWitnesses(knowing(reports, CONNECTED_BEFORE), at('ours'));
        assert.isFalse(mustLeave(knowing(reports, { witnesses }), at('ours'), true));
    });

    test('gives up a connection attempt as soon as another server wins the vote', () => {
        assert.isTrue(mustLeave(knowing([seed('x', '', 'new')], CONNECTED_BEFORE), at('ours'), false));
    });

    for (const [description, primary, reports, expected] of [
        ['the current reports that name the primary', 'ours', [seed('b', 'ac', 'ours'), seed('x', 'yz', 'other')], 'b'],
        ['the earlier reports if nobody names the primary', 'ours', [seed('x', 'yz', 'other')], 'a'],
        ['both while the Sentinels restart', 'ours', [seed('x', '', 'ours')], 'a,x'],
        ['no earlier report after a change of the primary', 'new', [seed('x', '', 'new')], 'x'],
    ] as const) {
        test(`recognizes its group by ${description}`, () => {
            const witnesses = updateWitnesses(knowing([...reports], CONNECTED_BEFORE), at(primary));
            assert.strictEqual(witnesses.map(({ id }) => id).join(), expected);
        });
    }

    for (const [description, reports, expected] of [
        [
            'only the peers of Sentinels that name the primary',
            [seed('a', 'bc', 'ours'), seed('x', 'yz', 'other')],
            'abc',
        ],
        ['no peer that is known to be dead', [seed('a', 'bC', 'ours')], 'ab'],
        ['up to ten peers of a Sentinel that is cut off', [seed('a', 'BCDEFGHIJKLM', 'ours')], 'abcdefghijk'],
    ] as const) {
        test(`asks ${description}`, () => {
            const hosts = sentinelsToAsk(reports, at('ours')).map(({ host }) => host);
            assert.strictEqual(hosts.join(''), expected);
        });
    }
});
