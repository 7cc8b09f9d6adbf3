import { connect } from 'node:net';
import { setImmediate as nextIteration, setTimeout as sleep } from 'node:timers/promises';
import { assert } from 'chai';
import { Redis } from 'ioredis';
import type { RedisLock } from '../../../src';
import { allowLateReplies } from '../../support/allowLateReplies';
import { assertRejects } from '../../support/assertRejects';
import { blockEventLoop } from '../../support/eventLoop';
import { afterTest } from '../../support/hooks';
import { openLock, type Settings } from '../../support/locks';
import { waitForWaiters } from '../../support/lockState';
import { recordClients } from '../../support/recordClients';
import { RedisServer } from '../../support/RedisServer';
import { WaiterGroup } from '../../support/WaiterGroup';
import { waitFor } from '../../support/waitFor';

const TTL_MS = 20_000;

suite('Outages', () => {
    let redis: RedisServer;
    let settings: Settings;
    let lock: RedisLock;

    setup(async () => {
        redis = await RedisServer.start();
        settings = { ...redis.settings, 'options.command_timeout': 500 };
        lock = await openLock(settings);
    });

    for (const [state, begin, end] of [
        ['down', () => redis.kill(), () => redis.restart()],
        ['paused', () => redis.pause(), () => redis.resume()],
    ] as const) {
        suite(`when the server is ${state}`, () => {
            setup(async () => {
                // Loads the scripts, so that a paused server can run the buffered requests when it resumes.
                await lock.withLock(null, 'warm-up', () => undefined);
                await begin();
            });

            test('calls fail promptly, and leave no lock behind after recovery', async () => {
                const startedAt = performance.now();
                const calls = [
                    lock.tryAcquireLock('trace', 'a', TTL_MS),
                    lock.acquireLock('trace', 'b', TTL_MS, 100),
                    lock.acquire('trace', ['c', 'd'], { timeout: 100 }),
                    lock.inspect('trace', 'e'),
                ];
                const errors = await Promise.all(calls.map((call) => assertRejects(call, 'CONNECTION_FAILED')));
                assert.isBelow(performance.now() - startedAt, 4000);
                for (const error of errors) assert.strictEqual(error.trace_id, 'trace');
                await end();
                await lock.withLock(null, 'warm-up', () => undefined);
                await waitFor(() => redis.client.dbsize(), 0);
                assert.isTrue(await lock.tryAcquireLock(null, 'a', TTL_MS));
            });

            test('a call with a long timeout succeeds after recovery', async () => {
                const waiter = lock.acquire(null, 'key', { timeout: 20_000 });
                await assertRejects(lock.inspect(null, 'key'), 'CONNECTION_FAILED');
                await end();
                assert.isTrue(await (await waiter).release());
            });
        });
    }

    test('a call to an unreachable host fails after connect_timeout', async () => {
        const server = await RedisServer.start(['--tcp-backlog', '1']);
        lock = await openLock({ ...server.settings, 'options.command_timeout': 200, 'options.connect_timeout': 1000 });
        server.pause();
        // Once the backlog is full, the kernel ignores new connection attempts.
        const sockets = Array.from({ length: 5 }, () => connect(server.port, server.host));
        afterTest(() => sockets.forEach((socket) => socket.destroy()));
        await assertRejects(lock.tryAcquire(null, 'key'), 'CONNECTION_FAILED');
        const startedAt = performance.now();
        await assertRejects(lock.tryAcquire(null, 'key'), 'CONNECTION_FAILED');
        assert.isBelow(performance.now() - startedAt, 7000);
    });

    test('a call waits for a reply no longer than its own timeout', async () => {
        lock = await openLock({ ...settings, 'options.command_timeout': 600_000 });
        redis.pause();
        await assertRejects(lock.acquire(null, 'key', { timeout: 100 }), 'CONNECTION_FAILED');
        redis.resume();
    });

    for (const [fault, injectFault] of [
        ['breaks', (client: Redis) => client.stream.destroy()],
        ['is re-established', (client: Redis) => client.disconnect(true)],
    ] as const) {
        test(`every call in a write batch settles if the connection ${fault} mid-batch`, async () => {
            const template = new Redis(redis.port, { lazyConnect: true });
            const clients = recordClients(template);
            lock = await openLock({ 'options.command_timeout': 500 }, template);
            const client = clients[0] ?? assert.fail();
            // Batch 0 is interrupted, batch 1 may overlap the reconnect, and batch 2 runs on the new connection.
            for (const batch of [0, 1, 2]) {
                const calls = Array.from({ length: 100 }, (_, index) => {
                    if (batch === 0 && index === 50) injectFault(client);
                    return lock.withLock(null, `${batch}:${index}`, () => undefined);
                });
                const failures = (await Promise.allSettled(calls)).filter(({ status }) => status === 'rejected');
                if (batch > 0) assert.isEmpty(failures);
                assert.strictEqual(client.stream.writableCorked, 0);
            }
            await waitFor(() => redis.client.dbsize(), 0);
        });
    }

    test('a waiter gets LOCK_TIMEOUT even if its final attempt is not answered in time', async () => {
        const rival = await openLock({ ...settings, 'options.command_timeout': 5000 });
        await lock.acquire(null, 'key');
        const waiter = assertRejects(rival.acquire(null, 'key', { timeout: 500 }), 'LOCK_TIMEOUT');
        await waitForWaiters(lock, 'key', 1);
        redis.pause();
        await waiter;
    });

    test("an unanswered release is retried, and does not free the next holder's lock", async () => {
        const lease = await lock.acquire(null, 'key', { ttl: 60_000 });
        await lock.tryAcquireLock(null, 'other', 60_000);
        redis.pause();
        await Promise.all([lease.release(), lock.releaseLock(null, 'other')]);
        redis.resume();
        const successor = await lock.acquire(null, 'key', { timeout: 20_000 });
        await waitFor(() => redis.client.exists('other'), 0);
        // Lets the remaining retries arrive.
        await sleep(500);
        assert.isTrue(await successor.release());
    });

    test('waiters keep waiting through a restart', async () => {
        const waiters = await WaiterGroup.enqueue([lock, await openLock(settings)], 'key', 20);
        await waiters.drain(() => redis.restart());
    });

    test('a reply that arrived while the event loop was blocked is not treated as a timeout', async () => {
        const call = lock.tryAcquireLock(null, 'key', TTL_MS);
        await nextIteration();
        blockEventLoop(1200);
        assert.isTrue(await call);
    });

    suite('when the server is at maxmemory', () => {
        const setMaxMemory = (bytes: number): Promise<unknown> => redis.client.config('SET', 'maxmemory', bytes);

        test('tryAcquire throws SERVER_REFUSED', async () => {
            await setMaxMemory(1);
            assert.match((await assertRejects(lock.tryAcquire(null, 'key'), 'SERVER_REFUSED')).message, /OOM/);
        });

        test('acquire retries with backoff, and reports the cause when it times out', async () => {
            allowLateReplies();
            await setMaxMemory(1);
            const call = lock.acquire(null, 'key', { timeout: 200 });
            assert.match((await assertRejects(call, 'SERVER_REFUSED')).message, /OOM/);
            assert.isBelow(await redis.scriptCalls(), 50);
        });

        test('acquire succeeds once memory is available again', async () => {
            await setMaxMemory(1);
            await redis.client.config('RESETSTAT');
            const waiter = lock.acquire(null, 'key', { timeout: Infinity });
            await waitFor(async () => (await redis.scriptCalls()) > 2);
            await setMaxMemory(0);
            assert.isTrue(await (await waiter).release());
        });

        test('a waiter can claim its reservation', async () => {
            const writer = await lock.acquire(null, 'key');
            const reader = lock.acquire(null, 'key', { mode: 'shared' });
            await waitForWaiters(lock, 'key', 1);
            await setMaxMemory(1);
            await writer.release();
            await reader;
            assert.notInclude(await redis.client.info('errorstats'), 'OOM');
        });

        test('existing locks can still be awaited, renewed, released and handed over', async () => {
            allowLateReplies();
            const waiters = await WaiterGroup.enqueue([lock], 'key', 5);
            const permit = await lock.acquire(null, 'semaphore', { permits: 2 });
            await setMaxMemory(1);
            await assertRejects(lock.acquire(null, 'key', { timeout: 50 }), 'LOCK_TIMEOUT');
            await permit.renew(60_000);
            await permit.release();
            await waiters.drain();
            assert.strictEqual(await redis.client.dbsize(), 0);
        });
    });
});
