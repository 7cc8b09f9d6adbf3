import { setImmediate as nextIteration } from 'node:timers/promises';
import { assert } from 'chai';
import { Redis } from 'ioredis';
import type { ClientEvents } from '../../../src/connect/ioredis/clientEvents';
import type { Answer, SentinelConnection } from '../../../src/connect/ioredis/sentinel/SentinelConnection';
import { SentinelDriver } from '../../../src/connect/ioredis/sentinel/SentinelDriver';
import { afterTest } from '../../support/hooks';
import { stubTime } from '../../support/stubTime';

const IGNORED_EVENTS: ClientEvents = {
    onError: () => undefined,
    onPrimaryLost: () => undefined,
    onReady: () => undefined,
    onWarning: () => undefined,
};

/** Each Sentinel is one letter, which is both its id and its host. One without peers has just been reset. */
function answer(id: string, peers: string, primary: string): Answer {
    return {
        id,
        primary: { host: primary, port: 1 },
        namesReplica: false,
        epoch: 0,
        peers: peers.split('').map((host) => ({ id: host, hostPort: { host, port: 1 }, isConnected: true })),
        isDiscovering: peers === '',
    };
}

/** A real Sentinel counts as new for only 2.5 s, which a slow machine could miss. These seeds keep their answers. */
function driverFor(...answers: Answer[]): {
    driver: SentinelDriver;
    client: Redis;
    dialed: string[];
    silent: Set<string>;
} {
    const silent = new Set<string>();
    const dialed: string[] = [];
    const connect = ({ host }: { host: string }): SentinelConnection => {
        dialed.push(host);
        const connection: Partial<SentinelConnection> = {
            async ask() {
                if (silent.has(host)) await new Promise(() => undefined);
                return { ...(answers.find(({ id }) => id === host) ?? assert.fail('No Sentinel has this address.')) };
            },
            takesQuestions: true,
            ended: new Promise(() => undefined),
            onFailover: () => undefined,
            close: () => undefined,
        };
        return connection as SentinelConnection;
    };
    const seeds = answers.map(({ id = '' }) => ({ host: id, port: 1 }));
    const client = new Redis({ lazyConnect: true });
    const driver = new SentinelDriver(
        client,
        { seeds, learnsPeers: true, connectTimeoutMs: 5000, translate: (hostPort) => hostPort, connect },
        'test',
    );
    afterTest(() => driver.close());
    return { driver, client, dialed, silent };
}

suite('A Sentinel client that reconnects', () => {
    test('names the primary in its messages while an answer is on its way, and while only one Sentinel is silent', async () => {
        const { driver, silent } = driverFor(answer('a', 'b', 'ours'), answer('b', 'a', 'ours'));
        await driver.findPrimary();
        silent.add('b');
        const vote = driver.findPrimary();
        assert.strictEqual(driver.address, 'test (primary ours:1)');
        await nextIteration();
        assert.strictEqual(driver.address, 'test (primary ours:1)');
        await vote;
    });

    for (const [behavior, hasFailed, winner, dialCount] of [
        ['dials its seed again before it returns to a primary that has failed', true, 'old', 2],
        ['dials its seed again before it leaves a primary that has only disconnected it', false, 'new', 2],
        ['does not dial its seed again before it leaves a primary that has failed', true, 'new', 1],
    ] as const) {
        test(behavior, async () => {
            stubTime({ randomDelay: () => Infinity });
            const seed = answer('a', '', 'old');
            const { driver, client, dialed } = driverFor(seed);
            driver.start(60_000, IGNORED_EVENTS);
            await driver.findPrimary();
            client.emit('ready');
            if (hasFailed) client.emit('error', new Error('read ETIMEDOUT'));
            client.emit('close');
            Object.assign(seed, answer('a', '', winner));
            const { host, findAgain } = await driver.findPrimary();
            await findAgain?.();
            assert.strictEqual(host, winner);
            assert.lengthOf(dialed, dialCount);
        });
    }
});

suite('A Sentinel client whose seeds have just been reset', () => {
    test('neither follows a stranger nor asks its peers', async () => {
        const { driver, dialed } = driverFor(answer('a', '', 'ours'), answer('x', 'yz', 'other'));
        assert.match(await driver.findPrimary().then(({ host }) => host, String), /only just been started or reset/);
        assert.notInclude(dialed, 'y');
    });

    test('stops waiting for such a seed if it goes silent', async () => {
        let now = 0;
        stubTime({ monotonicNow: () => now });
        const answers = [answer('a', '', 'old'), answer('b', 'c', 'new')];
        const { driver, silent } = driverFor(...answers);
        await driver.findPrimary().then(() => assert.fail('The client has not waited.'), String);
        silent.add('a');
        now = 8000;
        assert.strictEqual((await driver.findPrimary()).host, 'new');
    });
});
