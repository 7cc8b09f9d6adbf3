/* The messages are those of Redis 6.2, 7 and 8, Valkey, proxies and Node.js. integration/connecting has real ACL users. */
import { assert } from 'chai';
import * as failures from '../../../src/connect/failures';
import { isTransientError, reasonOf, serverError } from '../../../src/errors';

/** Each of these is also a word by which some failure is recognized. */
const HOSTILE_WORDS = [
    'api-key-service',
    'keys',
    'certificate',
    'altnames',
    'READONLY',
    'WRONGTYPE',
    'NOPERM-key',
    'NOAUTH',
    'WRONGPASS',
    'OOM',
    'ECONNRESET',
    'EPIPE',
    'ETIMEDOUT',
    'ENOTFOUND',
    'getaddrinfo',
    '255.255.255.255.example',
    "it's'READONLY'",
];

/** Unlike a user or a host, a key or a path can also contain spaces. */
const HOSTILE_PHRASES = [
    ...HOSTILE_WORDS,
    'the connection was closed',
    'no reply',
    'unknown command',
    'upstream failure',
    'max number of clients',
    'DB index',
    'while the cluster is down',
    "a' key READONLY 'b",
    'User x has no certificate',
    'connect ETIMEDOUT x',
];

const reply = (message: string): Error => Object.assign(new Error(message), { name: 'ReplyError' });

const ERRORS: readonly (readonly [title: string, names: readonly string[], create: (name: string) => Error])[] = [
    [
        'the user who may not run scripts',
        HOSTILE_WORDS,
        (user) => reply(`NOPERM User ${user} has no permissions to run the 'evalsha' command`),
    ],
    [
        'the user whose script may not run a command',
        HOSTILE_WORDS,
        (user) => reply(`ERR ACL failure in script: User ${user} has no permissions to run the 'time' command`),
    ],
    [
        'the user whom a Sentinel refuses',
        HOSTILE_WORDS,
        (user) =>
            new Error(
                'All sentinels are unreachable and retry is disabled. Last error: ' +
                    `NOPERM User ${user} has no permissions to run the 'sentinel' command`,
            ),
    ],
    [
        'a denied key',
        HOSTILE_PHRASES,
        (key) => reply(`NOPERM User locks has no permissions to access the '${key}' key`),
    ],
    [
        'a denied channel',
        HOSTILE_PHRASES,
        (channel) => reply(`NOPERM User locks has no permissions to access the '${channel}' channel`),
    ],
    [
        'the key of an unknown command',
        HOSTILE_PHRASES,
        (key) => reply(`ERR unknown command \`evalsha\`, with args beginning with: \`0a\`, \`1\`, \`${key}\`, `),
    ],
    [
        'the keys that a proxy finds in different slots',
        HOSTILE_PHRASES,
        (key) => reply(`CROSSSLOT Keys don't hash to the same slot (first-key='${key}', violating-key='b')`),
    ],
    ['the target of a redirection', HOSTILE_WORDS, (host) => reply(`MOVED 3999 ${host}:6379`)],
    [
        'the target of the last of too many redirections',
        HOSTILE_WORDS,
        (host) => failures.redirectionLimitError(reply(`ASK 3999 ${host}:6379`)),
    ],
    ['a host that DNS does not know', HOSTILE_WORDS, (host) => new Error(`getaddrinfo EAI_AGAIN ${host}`)],
    ['a missing socket', HOSTILE_PHRASES, (path) => new Error(`connect ENOENT /run/${path}/redis.sock`)],
    [
        'a host with several addresses',
        HOSTILE_WORDS,
        (host) => new AggregateError([`connect ECONNREFUSED ${host}:1`, 'connect ETIMEDOUT ::1:1'].map(reply)),
    ],
    [
        'a host that the certificate does not cover',
        HOSTILE_WORDS,
        (host) =>
            new Error(
                `Hostname/IP does not match certificate's altnames: Host: ${host}. is not in the cert's altnames`,
            ),
    ],
    ['the address of a server that has sent any other reply', HOSTILE_PHRASES, () => reply('ERR Something else')],
];

/** Returns the answer to every question that the package asks about an error. */
function answersFor(error: Error): unknown[] {
    const { failureKind, isConnectionClosed, isKeyForbidden, isKeyUnreadable, isReadOnlyReply } = failures;
    const { isBusyReply, isClusterDownReply, isUnexplainedDisconnect, wasRefusedUnexecuted } = failures;
    const questions = [failureKind, isConnectionClosed, isKeyForbidden, isKeyUnreadable, isReadOnlyReply];
    return [...questions, isBusyReply, isClusterDownReply, isUnexplainedDisconnect, wasRefusedUnexecuted].map(
        (question) => question(error),
    );
}

function verdictsOn(cause: Error, address: string): unknown[] {
    const classifications = (['opening', 'reopening', 'open'] as const).map((phase) => {
        const error = failures.classifyFailure(cause, address, phase);
        const reason = reasonOf(error);
        const hint = error.message.slice(error.message.lastIndexOf(reason) + reason.length);
        return { phase, code: error.code, isTransient: isTransientError(error), hint, answers: answersFor(error) };
    });
    return [answersFor(cause), ...classifications];
}

suite('The classification of an error does not depend on the name of', () => {
    for (const [title, names, create] of ERRORS) {
        test(title, () => {
            const expected = verdictsOn(create('plain'), '/plain');
            for (const name of names) assert.deepEqual(verdictsOn(create(name), `/${name}`), expected, name);
        });
    }

    test('the address in an error that quotes no reply', () => {
        const create = (address: string): Error => serverError('CONNECTION_FAILED', address, 'has just started.');
        for (const name of HOSTILE_PHRASES) {
            assert.deepEqual(answersFor(create(`/${name}`)), answersFor(create('/plain')), name);
        }
    });
});

suite('A denied key is recognized', () => {
    for (const message of [
        'NOPERM this user has no permissions to access one of the keys used as arguments',
        'NOPERM No permissions to access a key',
        "NOPERM User locks has no permissions to access the 'orders' key",
    ]) {
        test(`in "${message}"`, () => {
            assert.isTrue(failures.isKeyForbidden(failures.classifyFailure(reply(message), 'redis:6379', 'open')));
        });
    }
});
