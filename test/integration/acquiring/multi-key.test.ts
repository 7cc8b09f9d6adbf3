import { setTimeout as sleep } from 'node:timers/promises';
import { assert } from 'chai';
import type { RedisLock } from '../../../src';
import { assertRejects } from '../../support/assertRejects';
import { openLock } from '../../support/locks';
import { waitForWaiters } from '../../support/lockState';
import { RedisServer } from '../../support/RedisServer';
import { waitFor } from '../../support/waitFor';

suite('Multi-key locks', () => {
    let redis: RedisServer;
    let lock: RedisLock;
    let rival: RedisLock;

    setup(async () => {
        redis = await RedisServer.start();
        [lock, rival] = [await openLock(redis.settings), await openLock(redis.settings)];
    });

    test('let go of their other keys while one stays busy', async () => {
        const blocker = await rival.acquire(null, 'b');
        const waiter = lock.acquire(null, ['b', 'a']);
        await waitForWaiters(rival, 'b', 1);
        await rival.withLock(null, 'a', { timeout: Infinity }, () => undefined);
        await waitForWaiters(rival, 'b', 1);
        assert.isTrue(await (await rival.tryAcquire(null, 'a'))?.release());
        await blocker.release();
        assert.isTrue(await (await waiter).release());
    });

    test('are served among single-key callers that keep every key busy', async () => {
        const keys = Array.from({ length: 10 }, (_, index) => `key:${index}`);
        let isServed = false;
        const callers = [...keys, ...keys, ...keys, ...keys].map(async (key) => {
            while (!isServed) await rival.withLock(null, key, () => sleep(1));
        });
        await lock.withLock(null, keys, () => (isServed = true));
        await Promise.all(callers);
    });

    test('do not deadlock with callers that nest the same keys in another order', async () => {
        const options = { timeout: Infinity };
        const nest = (): Promise<void> =>
            rival.withLock(null, 'order:1', options, (lease) =>
                rival.withLock(lease, 'account:1', options, () => sleep(1)),
            );
        const takeBoth = (): Promise<void> => lock.withLock(null, ['order:1', 'account:1'], options, () => sleep(1));
        const loop = async (call: () => Promise<void>): Promise<void> => {
            for (let round = 0; round < 5; round++) await call();
        };
        await Promise.all([nest, takeBoth, nest, takeBoth].map(loop));
        assert.isEmpty(await redis.client.keys('*'));
    });

    test('keep their place in the queue when they start over', async () => {
        const blocker = await rival.acquire(null, 'b');
        const older = lock.acquire('older', ['a', 'b']);
        await waitForWaiters(rival, 'b', 1);
        const younger = rival.acquire('younger', 'b');
        await rival.withLock(null, 'a', { timeout: Infinity }, () => waitForWaiters(rival, 'b', 2));
        const firstWaiter = async (): Promise<unknown> => (await rival.inspect(null, 'b')).firstWaiters[0]?.traceId;
        await waitFor(firstWaiter, 'older');
        await blocker.release();
        await (await older).release();
        await younger;
    });

    test('do not deadlock, whatever the order of their keys', async () => {
        const loop = async (client: RedisLock, keys: string[]): Promise<void> => {
            for (let round = 0; round < 30; round++) await client.withLock(null, keys, () => sleep(0));
        };
        await Promise.all([loop(lock, ['x', 'y', 'z']), loop(rival, ['z', 'y', 'x']), loop(rival, ['y', 'z'])]);
        assert.isEmpty(await redis.client.keys('*'));
    });

    test('roll back a partial acquisition without applying minHoldTime', async () => {
        await rival.acquire(null, 'b');
        assert.isNull(await lock.tryAcquire(null, ['a', 'b', 'c'], { minHoldTime: 60_000 }));
        await waitFor(() => redis.client.exists('a', 'c'), 0);
    });

    test('accept the same key twice', async () => {
        assert.deepEqual(await lock.withLock(null, ['a', 'a'], ({ keys }) => keys), ['a']);
    });

    test('release the remaining keys after one was lost', async () => {
        const lease = await lock.acquire(null, ['a', 'b']);
        await redis.client.del('a');
        await assertRejects(lease.renew(), 'LOCK_LOST');
        assert.isFalse(await lease.release());
        assert.isEmpty(await redis.client.keys('*'));
    });

    test('are lost as a whole when one key is lost', async () => {
        const lease = await lock.acquire(null, ['a', 'b'], { ttl: 600 });
        await redis.client.del('b');
        await waitFor(() => lease.signal.aborted);
        await waitFor(() => redis.client.exists('a'), 0);
    });
});
