import { setTimeout as sleep } from 'node:timers/promises';
import { assert } from 'chai';
import type { RedisLock } from '../../../src';
import { allowLateHandoffs } from '../../support/allowLateHandoffs';
import { allowLateReplies } from '../../support/allowLateReplies';
import { assertPollsEvery } from '../../support/assertPollsEvery';
import { assertRejects } from '../../support/assertRejects';
import { LockProcess } from '../../support/LockProcess';
import { openLock } from '../../support/locks';
import { queueKey, standbyKey } from '../../support/redisKeys';
import { RedisServer } from '../../support/RedisServer';
import { captureProcessWarnings } from '../../support/telemetry';
import { WaiterGroup } from '../../support/WaiterGroup';
import { waitFor } from '../../support/waitFor';

suite('Wait queue', () => {
    let redis: RedisServer;
    let lock: RedisLock;
    let rival: RedisLock;

    setup(async () => {
        redis = await RedisServer.start();
        [lock, rival] = [await openLock(redis.settings), await openLock(redis.settings)];
    });

    /** Reads the queue directly, because `inspect` would count as a script call. */
    function queued(count: number): Promise<void> {
        return waitFor(() => redis.client.zcard(queueKey('key')), count);
    }

    test('an uncontended lock costs two script calls', async () => {
        await lock.withLock(null, 'key', () => undefined);
        await redis.client.config('RESETSTAT');
        for (let round = 0; round < 10; round++) await lock.withLock(null, 'key', () => undefined);
        assert.strictEqual(await redis.scriptCalls(), 20);
    });

    test('a waiter costs four script calls, plus one for every 2 s of waiting', async () => {
        await allowLateHandoffs(redis);
        // Subscribes both clients.
        await (await WaiterGroup.enqueue([lock, rival], 'warm-up', 2)).drain();
        const lease = await lock.acquire(null, 'key');
        await redis.client.config('RESETSTAT');
        const startedAt = performance.now();
        const waiters = Array.from({ length: 50 }, (_, index) =>
            (index % 2 === 0 ? lock : rival).withLock(null, 'key', () => sleep(1)),
        );
        await queued(50);
        // Long enough to expose polling.
        await sleep(500);
        // Makes the first waiter claim a reservation, as it does after a long hold.
        await redis.client.del(standbyKey('key'));
        await lease.release();
        await Promise.all(waiters);
        const periodicChecks = Math.floor((performance.now() - startedAt) / 2000);
        assert.isAtMost(await redis.scriptCalls(), (4 + periodicChecks) * 50 + 1);
    });

    for (const interval of [10, 230]) {
        test(`the first waiter polls a foreign lock every retry_timeout of ${interval} ms`, async () => {
            await redis.client.set('key', 'another client');
            const polling = await openLock({ ...redis.settings, 'options.retry_timeout': interval });
            const waiter = polling.withLock(null, 'key', () => undefined);
            await assertPollsEvery(interval);
            await redis.client.del('key');
            await waiter;
        });
    }

    test('waiters that time out or abort leave the queue, and the next one is served', async () => {
        allowLateReplies();
        const lease = await lock.acquire(null, 'key');
        const controller = new AbortController();
        const aborted = assertRejects(lock.acquire(null, 'key', { signal: controller.signal }), 'LOCK_ABORTED');
        await queued(1);
        const waiter = rival.acquire(null, 'key');
        await queued(2);
        await assertRejects(lock.acquire(null, 'key', { timeout: 300 }), 'LOCK_TIMEOUT');
        controller.abort(new Error('custom reason'));
        await aborted;
        await queued(1);
        await lease.release();
        assert.isTrue(await (await waiter).release());
        assert.isEmpty(await redis.client.keys('*'));
    });

    test('a try cannot overtake a waiter, even if the lock key was deleted', async () => {
        await lock.acquire(null, 'key');
        const waiter = rival.acquire(null, 'key');
        await queued(1);
        await redis.client.del('key');
        assert.isNull(await rival.tryAcquire(null, 'key'));
        await (await waiter).release();
        assert.isEmpty(await redis.client.keys('*'), 'the try must not stay in the queue');
    });

    test('50 waiters can share one signal without a MaxListenersExceededWarning', async () => {
        const warnings = captureProcessWarnings();
        await lock.acquire(null, 'key');
        const controller = new AbortController();
        const waiters = Array.from({ length: 50 }, () => lock.acquire(null, 'key', { signal: controller.signal }));
        await queued(50);
        controller.abort();
        await Promise.all(waiters.map((waiter) => assertRejects(waiter, 'LOCK_ABORTED')));
        assert.isEmpty(warnings);
    });

    test('the remaining waiters are served while half of 400 abort', async () => {
        const lease = await lock.acquire(null, 'key');
        let served = 0;
        const waiters = Array.from({ length: 400 }, async (_, index) => {
            const signal = index % 2 === 0 ? AbortSignal.timeout(index) : undefined;
            await (index % 3 === 0 ? lock : rival)
                .withLock(null, 'key', { signal, timeout: 60_000 }, () => void (served += 1))
                .catch((error: unknown) => assert.propertyVal(error, 'code', 'LOCK_ABORTED'));
        });
        // Starts the handoffs halfway through the aborts.
        await sleep(200);
        await lease.release();
        await Promise.all(waiters);
        assert.isAtLeast(served, 200);
        await waitFor(() => redis.client.dbsize(), 0);
    });

    test('200 waiters of a killed process are skipped without delay', async () => {
        const child = await LockProcess.start(redis.settings);
        const lease = await lock.acquire(null, 'key');
        await child.run(async (state) => {
            for (let index = 0; index < 200; index++) void state.lock.acquire(null, 'key', { timeout: 60_000 });
        }, null);
        await queued(200);
        const waiter = lock.acquire(null, 'key', { timeout: 60_000 });
        await queued(201);
        await child.kill();
        // Redis regards the process as alive until it drops the subscription.
        await waitFor(async () => (await redis.client.pubsub('CHANNELS')).length, 1);
        await lease.release();
        const startedAt = performance.now();
        await waiter;
        assert.isBelow(performance.now() - startedAt, 1500, 'no reservation should have had to expire');
    });

    test('a paused waiter is skipped, and regains its position when it resumes', async () => {
        const child = await LockProcess.start(redis.settings);
        const lease = await lock.acquire(null, 'key');
        const first = child.run((state) => state.lock.withLock(null, 'key', ({ fencingToken }) => fencingToken), null);
        await queued(1);
        const second = lock.acquire(null, 'key');
        await queued(2);
        const third = rival.acquire(null, 'key');
        await queued(3);
        child.pause();
        // A waiter that pauses while it stands by is granted the lock, and blocks it like a paused holder.
        await waitFor(() => redis.client.exists(standbyKey('key')), 0);
        const startedAt = performance.now();
        await lease.release();
        const secondLease = await second;
        assert.isBelow(performance.now() - startedAt, 8000);
        child.resume();
        await queued(2);
        await secondLease.release();
        assert.isBelow(await first, (await third).fencingToken);
    });

    test('waiters are served in order after the holder is killed', async () => {
        const child = await LockProcess.start(redis.settings);
        await child.run(async (state) => void (await state.lock.acquire(null, 'key', { ttl: 1000 })), null);
        const order: number[] = [];
        // Also covers a timeout beyond the maximum delay of a Node.js timer.
        const options = { timeout: Number.MAX_SAFE_INTEGER };
        const waiters = [0, 1, 2, 3].map((index) => lock.withLock(null, 'key', options, () => void order.push(index)));
        await queued(4);
        await child.kill();
        await Promise.all(waiters);
        assert.deepEqual(order, [0, 1, 2, 3]);
    });

    test('waiters keep their order when the script cache is flushed', async () => {
        const waiters = await WaiterGroup.enqueue([lock, rival], 'key', 20);
        await waiters.drain(() => redis.client.script('FLUSH'));
        waiters.assertFifo();
    });

    for (const [fault, injectFault] of [
        ['the queue is deleted', () => redis.client.del(queueKey('key'))],
        ['the command connections are dropped', () => redis.client.call('CLIENT', 'KILL', 'TYPE', 'normal')],
        ['the subscriptions are dropped', () => redis.client.call('CLIENT', 'KILL', 'TYPE', 'pubsub')],
    ] as const) {
        test(`waiters are still served one at a time when ${fault}`, async () => {
            const waiters = await WaiterGroup.enqueue([lock, rival], 'key', 20);
            await waiters.drain(injectFault);
        });
    }
});
