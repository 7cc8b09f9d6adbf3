import { assert } from 'chai';
import type { Lease, RedisLock } from '../../../src';
import { RedisStore } from '../../../src/store/redis/RedisStore';
import { Gate } from '../../support/eventLoop';
import { afterTest } from '../../support/hooks';
import { connectionSettings, openLock } from '../../support/locks';
import { queueKey } from '../../support/redisKeys';
import { RedisServer } from '../../support/RedisServer';
import { realTime, stubTime } from '../../support/stubTime';
import { waitFor } from '../../support/waitFor';

const HOUR = 3_600_000;
const OPTIONS = { 'options.topology': 'redlock', 'options.grace_period': 0, 'options.command_timeout': HOUR };
const TTL_MS = 10 * HOUR;

/** How far one node's clock is ahead of the first node's, and another's is behind. No test takes this long. */
const SKEW_MS = HOUR;

/** The nodes' clocks run slower than the client's, within the 1% that the lock allows for. */
const NODE_CLOCK_RATE = 0.992;

suite('Fencing tokens of Redlock nodes whose clocks differ', () => {
    let first: RedisServer;
    let ahead: RedisServer;
    let behind: RedisServer;
    let lock: RedisLock;
    /** The clients' long sleeps end as soon as `wakeUp` resolves, and advance the clocks by `sleptMs` instead. */
    let wakeUp: Promise<void>;
    let sleptMs: number;

    suiteSetup(async () => {
        const start = (): Promise<RedisServer> => RedisServer.startForSuite();
        [first, ahead, behind] = await Promise.all([start(), start(), start()]);
    });
    suiteTeardown(() => Promise.all([first, ahead, behind].map((node) => node.stop())));

    setup(async () => {
        for (const { client } of [first, ahead, behind]) await client.flushall();
        [wakeUp, sleptMs] = [Promise.resolve(), 0];
        stubTime({
            monotonicNow: () => realTime.monotonicNow() + sleptMs,
            sleep: (delay, signal) =>
                delay < 60_000 ? realTime.sleep(delay, signal) : wakeUp.then(() => void (sleptMs += delay)),
        });
        skewClocks();
        lock = await open();
        // The holder's majority must include the node that is ahead.
        await behind.client.set('key', 'another program');
    });

    function open(): Promise<RedisLock> {
        return openLock({ ...connectionSettings([first, ahead, behind]), ...OPTIONS, 'options.ttl': TTL_MS });
    }

    /** A test cannot set a server's clock, so this shifts the clock reading with which a node grants a key. */
    function skewClocks(): void {
        // oxlint-disable-next-line typescript/unbound-method -- it is applied to the right receiver below
        const { acquire } = RedisStore.prototype;
        RedisStore.prototype.acquire = async function (...args) {
            const reply = await acquire.apply(this, args);
            if (reply.status !== 'granted') return reply;
            const isOn = ({ port }: RedisServer): boolean => this.address.endsWith(`:${port}`);
            const skewMs = isOn(ahead) ? SKEW_MS : isOn(behind) ? -SKEW_MS : 0;
            const shiftMs = skewMs + sleptMs * NODE_CLOCK_RATE;
            return { ...reply, fencingToken: reply.fencingToken + Math.round(shiftMs * 1000) };
        };
        afterTest(() => (RedisStore.prototype.acquire = acquire));
    }

    /** Acquires the key after waiting in the queue of one node. */
    async function acquireAfterWaitingOn({ client }: RedisServer): Promise<Lease> {
        await client.set('key', 'another program');
        const lease = lock.acquire(null, 'key');
        await waitFor(() => client.exists(queueKey('key')));
        await client.del('key');
        return lease;
    }

    for (const [holder, acquire] of [
        ['a holder that got the lock at once', () => lock.acquire(null, 'key')],
        ['a holder that waited for the coordinator', () => acquireAfterWaitingOn(first)],
        ['a holder that had to collect its votes', () => acquireAfterWaitingOn(ahead)],
        ['a reader', () => lock.acquire(null, 'key', { mode: 'shared' })],
    ] as const) {
        test(`the successor of ${holder} gets a greater token without the node that is ahead`, async () => {
            const lease = await acquire();
            await lease.release();
            assert.isAbove(await nextToken(), lease.fencingToken);
        });
    }

    test('the successor gets a greater token although the holder has acquired another lock meanwhile', async () => {
        const lease = await lock.acquire(null, 'key');
        await behind.client.set('other', 'another program');
        await lock.acquire(null, 'other', { autoRenew: false });
        await lease.release();
        assert.isAbove(await nextToken(), lease.fencingToken);
    });

    test('the key stays locked while the release is delayed', async () => {
        const lease = await lock.acquire(null, 'key');
        const delay = new Gate();
        wakeUp = delay.opened;
        const released = lease.release();
        const successor = await lock.tryAcquire(null, 'key').finally(delay.open);
        assert.isNull(successor);
        await released;
    });

    test('a release is delayed by no more than the TTL', async () => {
        await lock.withLock(null, 'key', { ttl: SKEW_MS / 2 }, () => undefined);
        assert.isAtMost(sleptMs, SKEW_MS / 2);
    });

    test('a multi-key try gives its keys back without a delay, because no caller has seen their tokens', async () => {
        await first.client.set('taken', 'another program');
        assert.isNull(await lock.tryAcquire(null, ['key', 'taken']));
        assert.strictEqual(sleptMs, 0);
    });

    /** Returns the token of another client, whose majority lacks the node that is ahead. */
    async function nextToken(): Promise<number> {
        await ahead.client.set('key', 'another program');
        await behind.client.del('key');
        const successor = await open();
        return (await successor.acquire(null, 'key', { autoRenew: false })).fencingToken;
    }
});
