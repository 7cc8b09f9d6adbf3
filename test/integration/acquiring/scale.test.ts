/*
 * The cost of large workloads, in scripts, commands and round trips. The cost of a cold
 * script cache is covered by the connection contract.
 */
import { getEventListeners } from 'node:events';
import { assert } from 'chai';
import { Redis } from 'ioredis';
import type { Lease, RedisLock } from '../../../src';
import { FINAL_REPLY_TIMEOUT_MS } from '../../../src/acquire/Acquisition';
import { ToolkitLeaseRegistry } from '../../../src/lock/toolkit/ToolkitLeaseRegistry';
import { createClientId } from '../../../src/store/holderId';
import { POLL_INTERVAL_MS, RESERVATION_TTL_MS } from '../../../src/store/LockStore';
import { MemoryStore } from '../../../src/store/memory/MemoryStore';
import { ACQUIRE, RELEASE, RENEW, SWEEP_INTERVAL_MS } from '../../../src/store/redis/scripts';
import { allowLateHandoffs } from '../../support/allowLateHandoffs';
import { assertRejects } from '../../support/assertRejects';
import { CPU_BOUND_TIMEOUT_MS } from '../../support/cpuBound';
import { blockEventLoop } from '../../support/eventLoop';
import { afterTest } from '../../support/hooks';
import { openLock } from '../../support/locks';
import { enqueuePassiveWaiter, type PassiveWaiter } from '../../support/passiveWaiter';
import { queueKey, standbyKey } from '../../support/redisKeys';
import { RedisServer } from '../../support/RedisServer';
import { realTime, stubTime } from '../../support/stubTime';
import { isInCurrentTest } from '../../support/testScope';
import { WaiterGroup } from '../../support/WaiterGroup';
import { waitFor } from '../../support/waitFor';

/** Long enough that no test sees a renewal, an expiry or a timeout. */
const LONG_MS = 3_600_000;
const WAIT_INDEFINITELY = { timeout: Infinity };

function times<T>(count: number, create: (index: number) => T): T[] {
    return Array.from({ length: count }, (_, index) => create(index));
}

/** Counts sequential round trips: a command that is sent after a reply has arrived is one deeper than that reply. */
function countRoundTrips(): () => number {
    // oxlint-disable-next-line typescript/unbound-method -- it is applied to the right receiver below
    const { sendCommand } = Redis.prototype;
    let completed = 0;
    Redis.prototype.sendCommand = function (command, ...rest) {
        const depth = completed + 1;
        const onReply = (): void => void (completed = Math.max(completed, depth));
        if (isInCurrentTest()) command.promise.then(onReply, onReply);
        return sendCommand.call(this, command, ...rest);
    };
    afterTest(() => (Redis.prototype.sendCommand = sendCommand));
    return () => completed;
}

/** Keeps polls and timeouts from firing on their own, so that a slow machine causes no additional requests. */
class ManualTimers {
    readonly #timers: { readonly delay: number; readonly action: () => void }[] = [];

    constructor() {
        stubTime({
            startTimer: (delay, action) => {
                // A call that gives up on its last poll rolls back twice.
                if (delay === FINAL_REPLY_TIMEOUT_MS) return realTime.startTimer(LONG_MS, action);
                if (delay < POLL_INTERVAL_MS) return realTime.startTimer(delay, action);
                this.#timers.push({ delay, action });
                return realTime.startTimer(LONG_MS, action);
            },
        });
    }

    /** Counts the timers that were started with a delay of at least one poll interval. */
    get count(): number {
        return this.#timers.length;
    }

    /** Fires the timers that were started with a delay in this range. */
    fire(minDelay: number, maxDelay = minDelay): void {
        for (const { action } of this.#timers.filter(({ delay }) => delay >= minDelay && delay <= maxDelay)) action();
    }
}

suite('Cost at scale', function () {
    this.timeout(CPU_BOUND_TIMEOUT_MS);

    let redis: RedisServer;
    let lock: RedisLock;

    setup(async () => {
        redis = await RedisServer.start();
        for (const { text } of [ACQUIRE, RELEASE, RENEW]) await redis.client.script('LOAD', text);
        lock = await openLock({ ...redis.settings, 'options.ttl': LONG_MS, 'options.command_timeout': 60_000 });
    });

    function queued(count: number, key = 'key'): Promise<void> {
        return waitFor(() => redis.client.zcard(queueKey(key)), count);
    }

    async function resetCounts(): Promise<void> {
        await redis.client.config('RESETSTAT');
    }

    /** Includes the calls that scripts make. */
    async function callsOf(command: string): Promise<number> {
        const stats = await redis.client.info('commandstats');
        return Number(new RegExp(`cmdstat_${command}:calls=(\\d+)`).exec(stats)?.[1] ?? 0);
    }

    function enqueuePassive(clientId: string, permits: number): Promise<PassiveWaiter> {
        return enqueuePassiveWaiter(redis.client, 'key', clientId, permits);
    }

    suite('multi-key locks', () => {
        const keys = times(1000, (index) => `key:${index}`);

        test('1,000 free keys take one round trip', async () => {
            const roundTrips = countRoundTrips();
            assert.isNotNull(await lock.tryAcquire(null, keys));
            assert.strictEqual(roundTrips(), 1);
        });

        test('1,000 keys take at most four scripts each if one of them is held', async () => {
            // On a slow machine, the call would otherwise run out of patience, and renew its keys before it returns.
            const [monotonic, wallClock] = [realTime.monotonicNow(), realTime.wallClockNow()];
            stubTime({ monotonicNow: () => monotonic, wallClockNow: () => wallClock });
            const blocker = await lock.acquire(null, 'key:500');
            await resetCounts();
            const acquiring = lock.acquire(null, keys, WAIT_INDEFINITELY);
            await queued(1, 'key:500');
            await blocker.release();
            await acquiring;
            assert.isAtMost(await redis.scriptCalls(), 4 * keys.length);
        });

        suite('re-entered once per key', () => {
            let outer: Lease;

            const reenter = (key: string, ttl: number): Promise<void> => lock.acquireLock(outer, key, ttl, 0);

            setup(async () => {
                outer = await lock.acquire(null, keys.slice(0, 100), { autoRenew: false });
                await resetCounts();
            });

            test('a fresh lock is not renewed', async () => {
                for (const key of outer.keys) await reenter(key, LONG_MS);
                assert.strictEqual(await redis.scriptCalls(), 0);
            });

            test('concurrent calls with a longer ttl share one extension', async () => {
                await Promise.all(outer.keys.map((key) => reenter(key, 2 * LONG_MS)));
                assert.strictEqual(await redis.scriptCalls(), outer.keys.length);
                assert.isAbove(await redis.client.pttl('key:99'), 1.9 * LONG_MS);
            });

            test('calls share a second extension if the one in flight is too short', async () => {
                await Promise.all(outer.keys.map((key, index) => reenter(key, (index === 0 ? 2 : 4) * LONG_MS)));
                assert.strictEqual(await redis.scriptCalls(), 2 * outer.keys.length);
                assert.isAbove(await redis.client.pttl('key:1'), 3.9 * LONG_MS);
            });

            test('a minHoldTime reaches Redis although an extension is in flight', async () => {
                const options = { minHoldTime: 4 * LONG_MS };
                await Promise.all([reenter('key:0', 2 * LONG_MS), lock.acquire(outer, 'key:1', options)]);
                assert.isAbove(await redis.client.pttl('key:1'), 3.9 * LONG_MS);
            });

            test('a call extends a lock that has less than 90% of its ttl left', async () => {
                stubTime({ wallClockNow: () => realTime.wallClockNow() + LONG_MS / 10 });
                await reenter('key:0', LONG_MS);
                assert.isAbove(outer.remaining(), 0.95 * LONG_MS);
            });
        });

        test('one of two tries wins after they have split the keys between them', async () => {
            // The requests interleave on the one connection: the second call gets "b", and then the first gets "c".
            const leases = await Promise.all([
                lock.tryAcquire(null, ['a', 'b', 'c']),
                lock.tryAcquire(null, ['b', 'c']),
            ]);
            assert.lengthOf(leases.filter(Boolean), 1);
        });
    });

    suite('wait queue', () => {
        let holder: Lease;
        let timers: ManualTimers;

        setup(async () => {
            // Subscribes the client. If its subscription came late, every waiter would poll once more.
            await (await WaiterGroup.enqueue([lock], 'warm-up', 1)).drain();
            holder = await lock.acquire(null, 'key');
            timers = new ManualTimers();
        });

        test('a grant takes at most four scripts with 1,000 waiters', async () => {
            await allowLateHandoffs(redis);
            await resetCounts();
            const waiters = times(1000, () => lock.withLock(null, 'key', WAIT_INDEFINITELY, () => undefined));
            await queued(1000);
            // Makes the first waiter claim a reservation, as it does after a long hold.
            await redis.client.del(standbyKey('key'));
            await holder.release();
            await Promise.all(waiters);
            // The claim is replaced by a poll that precedes the handoff, if there is time for one.
            assert.isAtMost(await redis.scriptCalls(), 4 * 1000 + 1);
        });

        test('a timeout takes four scripts, which read six strings, with 1,000 waiters', async () => {
            const timeout = LONG_MS;
            await resetCounts();
            const waiters = times(1000, () => assertRejects(lock.acquire(null, 'key', { timeout }), 'LOCK_TIMEOUT'));
            // Each waiter has a timeout, and is asleep until its next poll.
            await waitFor(() => timers.count >= 2 * 1000);
            timers.fire(timeout / 2, timeout);
            await Promise.all(waiters);
            await queued(0);
            assert.strictEqual(await redis.scriptCalls(), 4 * 1000);
            assert.isAtMost(await callsOf('get'), 6 * 1000);
            assert.isAtMost(await callsOf('zrangebyscore'), 3 * 1000);
        });

        test('waiters that were evicted during a pause of their process return without waiting for a poll', async () => {
            const options = { ...WAIT_INDEFINITELY, permits: 4 };
            const waiters = times(100, () => lock.withLock(null, 'key', options, () => undefined));
            await waitFor(() => timers.count >= 100);
            void holder.release();
            blockEventLoop(1.5 * RESERVATION_TTL_MS);
            await Promise.all(waiters);
            assert.strictEqual(await redis.client.dbsize(), 0);
        });

        test('an eviction notifies at most 1,000 waiters, so that their polls cannot cause the next one', async () => {
            const clientId = createClientId();
            await Promise.all(times(3000, () => enqueuePassive(clientId, 1)));
            const next = await enqueuePassive(createClientId(), 1);
            await holder.release();
            await waitFor(() => redis.client.exists('key'), 0);
            await resetCounts();
            assert.isNumber(await next.poll(), 'the reply should be a fencing token');
            assert.strictEqual(await callsOf('publish'), 1000);
        });

        test('waiters that share a signal add one listener to it, and are all aborted', async () => {
            const controller = new AbortController();
            const { signal } = controller;
            const waiters = times(100, () => lock.acquire(null, 'key', { ...WAIT_INDEFINITELY, signal }));
            await lock.withLock(null, 'another key', { signal }, () => undefined);
            assert.lengthOf(getEventListeners(signal, 'abort'), 1);
            controller.abort();
            await Promise.all(waiters.map((waiter) => assertRejects(waiter, 'LOCK_ABORTED')));
            assert.isEmpty(getEventListeners(signal, 'abort'));
        });

        for (const [description, permits] of [
            ['readers', Infinity],
            ['waiters for as many permits', 1000],
        ] as const) {
            test(`all of 1,000 ${description} are notified when a writer releases`, async () => {
                const waiters = await Promise.all(times(1000, () => enqueuePassive(createClientId(), permits)));
                await resetCounts();
                await holder.release();
                const replies = await Promise.all(waiters.map((waiter) => waiter.poll()));
                assert.lengthOf(replies.filter(Number.isInteger), 1000);
                assert.isAtLeast(await callsOf('publish'), 1000);
            });
        }

        test('64 paused readers ahead of 5,000 waiters are evicted in one pass over the queue', async () => {
            await Promise.all(times(64, () => enqueuePassive(createClientId(), Infinity)));
            const clientId = createClientId();
            const [firstWriter] = await Promise.all(times(5000, () => enqueuePassive(clientId, 1)));
            await holder.release();
            await waitFor(() => redis.client.exists('key'), 0);
            await resetCounts();
            assert.isNumber(await firstWriter?.poll(), 'the reply should be a fencing token');
            // The other one drops the records of their reservations.
            assert.strictEqual(await callsOf('zrange'), 2);
        });

        suite('behind 1,000 waiters of a paused client', () => {
            let leases: Lease[];

            setup(async () => {
                const clientId = createClientId();
                await Promise.all(times(1000, () => enqueuePassive(clientId, 1)));
                leases = [];
                const waiters = times(100, async () => leases.push(await lock.acquire(null, 'key', WAIT_INDEFINITELY)));
                // Closing the lock client rejects those that are still waiting.
                void Promise.allSettled(waiters);
                await waitFor(() => timers.count >= 100);
            });

            test('one poll interval is enough to acquire the lock once the reservation has expired', async () => {
                await holder.release();
                await waitFor(() => redis.client.exists('key'), 0);
                timers.fire(POLL_INTERVAL_MS);
                await waitFor(() => leases.length, 1);
            });

            test('only one of 100 waiters polls that often', async () => {
                await resetCounts();
                timers.fire(POLL_INTERVAL_MS);
                await waitFor(() => redis.scriptCalls());
                // This script is behind every poll on the connection.
                await holder.renew();
                assert.strictEqual(await redis.scriptCalls(), 2);
            });
        });
    });

    suite('waiters that have stopped polling', () => {
        /** Advances the timer of the sweep, which is the expiry of the queue. */
        const skipSweepInterval = (): Promise<unknown> => redis.client.pexpire(queueKey('key'), SWEEP_INTERVAL_MS);
        const queue = (): Promise<string[]> => redis.client.zrange(queueKey('key'), '0', '-1');

        test('are removed by the second sweep, while the others keep their order', async () => {
            await lock.acquire(null, 'key');
            const waiters = await Promise.all(times(10, () => enqueuePassive(createClientId(), 1)));
            const live = waiters.filter((_, index) => index % 3 === 1);
            for (const expected of [waiters, live, live]) {
                await skipSweepInterval();
                for (const waiter of live.toReversed()) await waiter.poll();
                assert.deepEqual(
                    await queue(),
                    expected.map(({ holderId }) => holderId),
                );
            }
        });

        test('are not removed by frequent polls between two sweeps', async () => {
            await lock.acquire(null, 'key');
            const [, live] = await Promise.all(times(2, () => enqueuePassive(createClientId(), 1)));
            await skipSweepInterval();
            for (let count = 0; count < 5; count++) await live?.poll();
            assert.lengthOf(await queue(), 2);
        });

        test('do not block readers after the second sweep', async () => {
            const tryRead = (): Promise<Lease | null> => lock.tryAcquire(null, 'key', { mode: 'shared' });
            await tryRead();
            await enqueuePassive(createClientId(), 1);
            await skipSweepInterval();
            assert.isNull(await tryRead());
            await skipSweepInterval();
            assert.isNotNull(await tryRead());
        });

        test('are swept at most 1,000 at a time', async () => {
            await lock.acquire(null, 'key');
            const waiters = await Promise.all(times(3000, () => enqueuePassive(createClientId(), 1)));
            for (let sweep = 0; sweep < 2; sweep++) {
                await skipSweepInterval();
                await waiters.at(-1)?.poll();
            }
            assert.lengthOf(await queue(), 2000);
        });
    });

    test('list inspects at most 1,000 locks at a time', async () => {
        const store = new MemoryStore();
        const memoryLock = await openLock({}, store);
        await Promise.all(times(2500, (index) => memoryLock.tryAcquireLock(null, `key:${index}`, LONG_MS)));
        const inspect = store.inspect.bind(store);
        let [pending, mostPending] = [0, 0];
        store.inspect = (key) => {
            mostPending = Math.max(mostPending, ++pending);
            return inspect(key).finally(() => pending--);
        };
        assert.lengthOf(await memoryLock.list(null, '*'), 2500);
        assert.isAtMost(mostPending, 1000);
    });

    test('calls in one tick are served in call order, whether or not they have a signal', async () => {
        const { signal } = new AbortController();
        const order: number[] = [];
        const calls = [{ signal }, {}, { signal }].map((options, index) =>
            lock.withLock(null, 'key', options, async () => {
                if (order.push(index) === 1) await queued(2);
            }),
        );
        await Promise.all(calls);
        assert.deepEqual(order, [0, 1, 2]);
    });

    test('recording an ILock hold checks at most two others, however many are unreleased', () => {
        const registry = new ToolkitLeaseRegistry();
        let checks = 0;
        const lease = { isHeld: () => ++checks > 0 } as Lease;
        for (let index = 0; index < 20_000; index++) registry.add(null, `event:${index}`, lease);
        checks = 0;
        registry.add(null, 'key', lease);
        assert.isAtMost(checks, 2);
    });

    test('recording a nested ILock hold does not check the earlier holds on its key', () => {
        const registry = new ToolkitLeaseRegistry();
        let checks = 0;
        const lease = { isHeld: () => ++checks > 0 } as Lease;
        for (let index = 0; index < 10_100; index++) registry.add(null, 'key', lease);
        checks = 0;
        registry.add(null, 'key', lease);
        assert.isAtMost(checks, 3);
    });

    test('a late releaseLock does not free the next lock, however many are unreleased', () => {
        const registry = new ToolkitLeaseRegistry();
        const [expired, live] = [{ isHeld: () => false } as Lease, { isHeld: () => true } as Lease];
        registry.add(null, 'key', expired);
        registry.add(null, 'key', live);
        for (let index = 0; index < 20_000; index++) registry.add(null, `event:${index}`, live);
        assert.strictEqual(registry.take(null, 'key')?.lease, expired);
    });
});
