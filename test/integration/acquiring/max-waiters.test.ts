import { assert } from 'chai';
import type { AcquireOptions, RedisLock } from '../../../src';
import { scriptKeysFor } from '../../../src/store/redis/auxiliaryKeys';
import { assertRejects } from '../../support/assertRejects';
import { createLock, openLock } from '../../support/locks';
import { waitForWaiters } from '../../support/lockState';
import { enqueuePassiveWaiter } from '../../support/passiveWaiter';
import { RedisServer } from '../../support/RedisServer';
import { TcpProxy } from '../../support/TcpProxy';
import { openObservedLock, TelemetryRecorder } from '../../support/telemetry';
import { WaiterGroup } from '../../support/WaiterGroup';
import { waitFor } from '../../support/waitFor';

suite('maxWaiters', () => {
    let redis: RedisServer;
    let lock: RedisLock;
    /** Its `options.max_waiters` is 1. */
    let bounded: RedisLock;
    let recorder: TelemetryRecorder;

    setup(async () => {
        redis = await RedisServer.start();
        recorder = new TelemetryRecorder();
        lock = await openLock(redis.settings);
        bounded = await openObservedLock(recorder, { ...redis.settings, 'options.max_waiters': 1 });
    });

    test('admits exactly that many calls of a burst', async () => {
        const holder = await lock.acquire(null, 'key');
        let refusals = 0;
        const calls = Array.from({ length: 40 }, () =>
            lock.withLock(null, 'key', { maxWaiters: 5 }, () => undefined).catch(() => (refusals += 1)),
        );
        await waitFor(() => refusals, 35);
        await holder.release();
        await Promise.all(calls);
        assert.strictEqual(refusals, 35);
        assert.isEmpty(await redis.client.keys('*'));
    });

    test('bounds the queue of a further key, however many bursts pass through the first', async () => {
        const holder = await lock.acquire(null, 'sku');
        const calls: Promise<unknown>[] = [];
        let refusals = 0;
        for (let burst = 0; burst < 3; burst++) {
            for (let index = 0; index < 5; index++) {
                const call = lock.withLock(null, ['account', 'sku'], { maxWaiters: 5 }, () => undefined);
                calls.push(call.catch(() => (refusals += 1)));
            }
            await waitForWaiters(lock, 'sku', 5);
            await waitFor(() => refusals, 5 * burst);
        }
        await holder.release();
        await Promise.all(calls);
        assert.strictEqual(refusals, 10);
    });

    test('applies to acquireLock through options.max_waiters, which the error names', async () => {
        const waiters = await WaiterGroup.enqueue([lock], 'key', 1);
        const error = await assertRejects(bounded.acquireLock(null, 'key', 1000, Infinity), 'LOCK_TIMEOUT');
        assert.include(error.message, 'maxWaiters is 1 (from options.max_waiters)');
        assert.deepEqual(error.details.getAsObject(), { key: 'key', maxWaiters: '1' });
        await waiters.drain();
    });

    test('has its own counter, and is neither logged nor traced as a failure', async () => {
        const waiters = await WaiterGroup.enqueue([lock], 'key', 1);
        recorder.lines.length = 0;
        await assertRejects(bounded.acquire(null, 'key'), 'LOCK_TIMEOUT');
        assert.isNull(await bounded.tryAcquire(null, 'key', { timeout: Infinity }));
        const counts = ['queue_full', 'timeout', 'exec_errors'].map((name) => recorder.metric(`acquire.${name}`));
        assert.deepEqual(counts, [2, 0, 0]);
        assert.isEmpty(recorder.lines);
        assert.deepEqual(recorder.traces, ['redis_lock.acquire', 'redis_lock.acquire']);
        await waiters.drain();
    });

    test('is lifted by Infinity, and ignored by campaign', async () => {
        const waiters = await WaiterGroup.enqueue([lock], 'key', 1);
        const unbounded = bounded.withLock(null, 'key', { maxWaiters: Infinity }, () => undefined);
        await waitForWaiters(lock, 'key', 2);
        const election = bounded.campaign(null, 'key', () => undefined);
        await waitForWaiters(lock, 'key', 3);
        await Promise.all([waiters.drain(), unbounded]);
        await waitFor(() => election.isLeader);
    });

    test('does not count a waiter for which the lock is reserved', async () => {
        const holder = await lock.acquire(null, 'key');
        const { holderId } = await enqueuePassiveWaiter(redis.client, 'key', 'host:1:0123456789abcdef', 1);
        // A reservation that does not expire during the test.
        await redis.client.zadd(scriptKeysFor('key')[1], -(Date.now() + 3_600_000), holderId);
        const admitted = bounded.acquire(null, 'key');
        await waitForWaiters(lock, 'key', 1);
        await holder.release();
        await admitted;
    });

    test('never refuses a waiter that Redis has lost, and that returns behind too many others', async () => {
        const holder = await lock.acquire(null, 'key');
        const proxy = await TcpProxy.start(redis.port);
        const remote = await openLock(proxy.settings);
        const ahead = await enqueuePassiveWaiter(redis.client, 'key', 'host:1:0123456789abcdef', 1);
        const admitted = remote.acquire(null, 'key', { maxWaiters: 2 });
        await waitForWaiters(lock, 'key', 2);
        // Its reply to that request precedes this one.
        await remote.inspect(null, 'key');
        const [, queueKey] = scriptKeysFor('key');
        await redis.client.multi().del(queueKey).zadd(queueKey, 2, ahead.holderId, 3, 'older').exec();
        proxy.disconnect();
        await waitForWaiters(lock, 'key', 3);
        await redis.client.zrem(queueKey, ahead.holderId, 'older');
        await holder.release();
        await admitted;
    });

    test('must be a positive integer or Infinity', async () => {
        for (const maxWaiters of [0, -1, 1.5, NaN, -Infinity, '5', null]) {
            const error = await assertRejects(lock.acquire(null, 'key', { maxWaiters } as AcquireOptions));
            assert.include(error, { code: 'BAD_ARGUMENT' });
            assert.match(error.message, /^maxWaiters must be a positive integer/);
        }
        for (const value of [-1, 1.5, 'many']) {
            assert.throws(() => createLock({ 'options.max_waiters': value }), /^options\.max_waiters must be/);
        }
    });

    test('is rejected by campaign and resume', async () => {
        const options: AcquireOptions = { maxWaiters: 5 };
        assert.throws(() => lock.campaign(null, 'key', options, () => undefined), /^maxWaiters is not supported/);
        await assertRejects(lock.resume(null, 'key', 'owner', options), 'BAD_ARGUMENT');
    });
});
