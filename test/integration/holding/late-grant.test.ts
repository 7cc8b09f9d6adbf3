import { assert } from 'chai';
import type { Lease, RedisLock } from '../../../src';
import { FINAL_REPLY_TIMEOUT_MS } from '../../../src/acquire/Acquisition';
import { RedisStore } from '../../../src/store/redis/RedisStore';
import { afterTest } from '../../support/hooks';
import { connectionSettings, openLock } from '../../support/locks';
import { queueKey } from '../../support/redisKeys';
import { RedisServer } from '../../support/RedisServer';
import { realTime, stubTime } from '../../support/stubTime';
import { TcpProxy } from '../../support/TcpProxy';
import { isInCurrentTest } from '../../support/testScope';
import { waitFor } from '../../support/waitFor';

/** So long that the real duration of a test does not matter. The tests advance the client's clock instead. */
const TTL_MS = 36_000_000;
const NOT_RENEWED = { ttl: TTL_MS, autoRenew: false };
const PATIENT = { 'options.command_timeout': 600_000 };

suite('A lock that arrives late', () => {
    let redis: RedisServer;
    let proxy: TcpProxy;
    let lock: RedisLock;
    let rival: RedisLock;
    let skippedMs: number;
    let renewals: Promise<boolean>[];
    /** Runs just before the client sends a renewal. */
    let onRenewal: (holderId: string) => unknown;

    setup(async () => {
        [skippedMs, renewals, onRenewal] = [0, [], () => undefined];
        stubTime({ monotonicNow: () => realTime.monotonicNow() + skippedMs });
        const renew = Reflect.get(RedisStore.prototype, 'renew');
        RedisStore.prototype.renew = function (...args) {
            if (!isInCurrentTest()) return renew.apply(this, args);
            onRenewal(args[1]);
            const renewal = renew.apply(this, args);
            renewals.push(renewal);
            return renewal;
        };
        afterTest(() => (RedisStore.prototype.renew = renew));
        redis = await RedisServer.start();
        proxy = await TcpProxy.start(redis.port);
        [lock, rival] = [await openLock({ ...proxy.settings, ...PATIENT }), await openLock(redis.settings)];
        // Uploads the scripts that grant a lock, so that a grant takes a single request.
        await rival.acquire(null, 'warm-up', { ...NOT_RENEWED, owner: 'job' });
        await rival.resume(null, 'warm-up', 'job', NOT_RENEWED);
        afterTest(() => proxy.heal());
    });

    /** Withholds the reply that grants "key" to a call, while this fraction of the TTL passes on both sides. */
    async function late<T>(fraction: number, call: () => Promise<T>, servers = [redis]): Promise<T> {
        proxy.partitionAfter(`\r\n${TTL_MS}\r\n`);
        const result = call();
        for (const { client } of servers) {
            await waitFor(async () => (await client.pttl('key')) > 0.9 * TTL_MS);
            await client.pexpire('key', Math.round((1 - fraction) * TTL_MS));
        }
        skippedMs += fraction * TTL_MS;
        proxy.heal();
        return result;
    }

    function acquire(): Promise<Lease> {
        return lock.acquire(null, 'key', NOT_RENEWED);
    }

    async function renewalsSettled(): Promise<void> {
        await Promise.allSettled(renewals);
        await realTime.yieldToEventLoop();
    }

    async function assertExpiresAfter(fraction: number, server = redis): Promise<void> {
        await renewalsSettled();
        assert.closeTo((await server.client.pttl('key')) / TTL_MS, fraction, 0.02);
    }

    const calls: Record<string, () => Promise<unknown>> = {
        acquire,
        tryAcquire: () => lock.tryAcquire(null, 'key', NOT_RENEWED),
        acquireLock: () => lock.acquireLock(null, 'key', TTL_MS, Infinity),
        tryAcquireLock: () => lock.tryAcquireLock(null, 'key', TTL_MS),
        'a semaphore': () => lock.acquire(null, 'key', { ...NOT_RENEWED, permits: 2 }),
        resume: async () => {
            await rival.acquire(null, 'key', { ...NOT_RENEWED, ttl: TTL_MS / 2, owner: 'job' });
            return lock.resume(null, 'key', 'job', NOT_RENEWED);
        },
    };
    for (const [name, call] of Object.entries(calls)) {
        test(`has its TTL restarted once, with ${name}`, async () => {
            await late(0.35, call);
            await assertExpiresAfter(1);
            assert.lengthOf(renewals, 1);
        });
    }

    test('has its TTL restarted under withLock, whose lease then lasts for that TTL', async () => {
        const work = async (lease: Lease): Promise<void> => {
            await assertExpiresAfter(1);
            assert.closeTo(lease.remaining() / TTL_MS, 1, 0.02);
        };
        await late(0.7, () => lock.withLock(null, 'key', NOT_RENEWED, work));
    });

    test('has its TTL restarted on all Redlock nodes, if the first node was slow', async () => {
        const others = [await RedisServer.start(), await RedisServer.start()];
        const settings = { ...PATIENT, 'options.topology': 'redlock', 'options.grace_period': 0 };
        const redlock = await openLock({ ...connectionSettings([proxy, ...others]), ...settings });
        await late(0.7, () => redlock.acquireLock(null, 'key', TTL_MS, Infinity), [redis, ...others]);
        for (const node of [redis, ...others]) await assertExpiresAfter(1, node);
    });

    test('has each key renewed once more, if concurrent nested calls got a late reply', async () => {
        const outer = await lock.acquire(null, ['a', 'b'], { ...NOT_RENEWED, ttl: TTL_MS / 2 });
        const nested = outer.keys.map((key) => lock.acquire(outer, key, NOT_RENEWED));
        skippedMs += 0.4 * TTL_MS;
        const leases = await Promise.all(nested);
        await renewalsSettled();
        for (const lease of leases) assert.closeTo(lease.remaining() / TTL_MS, 1, 0.02);
        assert.lengthOf(renewals, 4);
    });

    test('is not extended beyond maxHoldTime', async () => {
        await late(0.7, () => lock.acquire(null, 'key', { ...NOT_RENEWED, maxHoldTime: 1.25 * TTL_MS }));
        await assertExpiresAfter(0.54);
    });

    for (const [condition, fraction, options] of [
        ['less than a third of its TTL is spent', 0.3, {}],
        ['only renewDeadline shortens its lease', 0.1, { renewDeadline: TTL_MS / 2 }],
        ['it is renewed automatically', 0.7, { autoRenew: true }],
        ['maxHoldTime allows no extension', 0.7, { maxHoldTime: TTL_MS }],
    ] as const) {
        test(`costs no further request if ${condition}`, async () => {
            await late(fraction, () => lock.acquire(null, 'key', { ...NOT_RENEWED, ...options }));
            assert.isEmpty(renewals);
        });
    }

    // The server lacks the script of the renewal, so in these two tests the release overtakes the renewal.
    test('stays free if it is released at once', async () => {
        assert.isTrue(await late(0.7, async () => (await acquire()).release()));
        await renewalsSettled();
        assert.lengthOf(renewals, 1);
        assert.strictEqual(await redis.client.exists('key'), 0);
    });

    test('is retained only for minHoldTime if it is released at once', async () => {
        await late(0.7, () =>
            lock.withLock(null, 'key', { ...NOT_RENEWED, minHoldTime: TTL_MS / 10 }, () => undefined),
        );
        await renewalsSettled();
        await lock.close(null);
        assert.lengthOf(renewals, 1);
        await assertExpiresAfter(0.1);
    });

    test('is delivered although two round trips take longer than its TTL', async () => {
        const roundTrip = 280 / 500;
        const renewedIds: string[] = [];
        onRenewal = (holderId) => {
            renewedIds.push(holderId);
            skippedMs += roundTrip * TTL_MS;
        };
        const lease = await late(roundTrip, acquire);
        // A second attempt would get a prompt reply here, but under another holder id.
        assert.deepEqual(renewedIds, [lease.holderId]);
    });

    test('is delivered to a waiter whose timeout leaves no time for another round trip', async () => {
        const timeout = TTL_MS + 1;
        const timers = new Map<number, () => void>();
        stubTime({
            startTimer: (delay, action) => {
                timers.set(delay, action);
                // The waiter polls again only at its timeout.
                return realTime.startTimer(TTL_MS, action);
            },
        });
        await rival.acquire(null, 'key', { ...NOT_RENEWED, ttl: TTL_MS / 2 });
        const waiting = lock.tryAcquire(null, 'key', { ...NOT_RENEWED, timeout });
        await waitFor(() => redis.client.zcard(queueKey('key')), 1);
        await redis.client.del('key');
        onRenewal = () => {
            proxy.partition();
            timers.get(FINAL_REPLY_TIMEOUT_MS)?.();
        };
        const lease = await late(0.4, () => {
            timers.get(timeout)?.();
            return waiting;
        });
        assert.isTrue(lease?.isHeld());
        assert.lengthOf(renewals, 1);
    });

    test('is delivered although Redis then stalls, and keeps its deadline if the renewal fails', async () => {
        onRenewal = () => {
            proxy.partition();
            proxy.rejectScripts('ERR refused');
        };
        const lease = await late(0.4, acquire);
        assert.isFalse(await rival.tryAcquireLock(null, 'key', TTL_MS));
        proxy.heal();
        await assertExpiresAfter(0.6);
        assert.closeTo(lease.remaining() / TTL_MS, 0.6, 0.02);
        assert.lengthOf(renewals, 1);
    });
});
