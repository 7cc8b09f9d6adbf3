import { assert } from 'chai';
import type { RedisLock } from '../../../src';
import { allowLateReplies } from '../../support/allowLateReplies';
import { assertRejects } from '../../support/assertRejects';
import { openLock } from '../../support/locks';
import { waitForWaiters } from '../../support/lockState';
import { RedisServer } from '../../support/RedisServer';

suite('tryAcquire with a timeout', () => {
    let redis: RedisServer;
    let lock: RedisLock;

    setup(async () => {
        redis = await RedisServer.start();
        await redis.client.set('busy', 'another client');
        lock = await openLock({ ...redis.settings, 'options.command_timeout': 500 });
    });

    test('returns null after the timeout, and leaves the queue', async () => {
        allowLateReplies();
        const startedAt = performance.now();
        assert.isNull(await lock.tryAcquire(null, 'busy', { timeout: 200 }));
        // A timer can fire up to 1 ms early.
        assert.isAtLeast(performance.now() - startedAt, 199);
        await waitForWaiters(lock, 'busy', 0);
    });

    test('throws LOCK_ABORTED when its signal aborts', async () => {
        const controller = new AbortController();
        const call = lock.tryAcquire(null, 'busy', { timeout: 60_000, signal: controller.signal });
        await waitForWaiters(lock, 'busy', 1);
        controller.abort();
        await assertRejects(call, 'LOCK_ABORTED');
    });

    test('throws CLOSED when the client is closed', async () => {
        const rejected = assertRejects(lock.tryAcquire(null, 'busy', { timeout: 60_000 }), 'CLOSED');
        await waitForWaiters(lock, 'busy', 1);
        await lock.close(null);
        await rejected;
    });

    test('throws CONNECTION_FAILED if Redis is down for the whole wait', async () => {
        await redis.kill();
        await assertRejects(lock.tryAcquire(null, 'key', { timeout: 200 }), 'CONNECTION_FAILED');
    });

    test('throws SERVER_REFUSED if Redis rejects writes for the whole wait', async () => {
        allowLateReplies();
        await redis.client.config('SET', 'maxmemory', '1');
        await assertRejects(lock.tryAcquire(null, 'key', { timeout: 200 }), 'SERVER_REFUSED');
    });
});
