import { setImmediate as nextIteration } from 'node:timers/promises';
import { assert } from 'chai';
import type { RedisLock } from '../../../src';
import { allowLateReplies } from '../../support/allowLateReplies';
import { assertRejects } from '../../support/assertRejects';
import { openLock } from '../../support/locks';
import { waitForWaiters } from '../../support/lockState';
import { RedisServer } from '../../support/RedisServer';
import { waitFor } from '../../support/waitFor';

const TTL_MS = 20_000;
const FOREIGN_TOKEN = 'c0ffee'.repeat(20);

suite('Interoperability with SET NX locks', () => {
    let redis: RedisServer;
    let lock: RedisLock;

    setup(async () => {
        redis = await RedisServer.start();
        lock = await openLock(redis.settings);
    });

    // These two functions send the same commands as the toolkit's Redis lock in every language.
    async function foreignAcquire(ttl = TTL_MS): Promise<boolean> {
        return (await redis.client.set('key', FOREIGN_TOKEN, 'PX', ttl, 'NX')) === 'OK';
    }

    async function foreignRelease(): Promise<void> {
        await redis.client.watch('key');
        if ((await redis.client.get('key')) === FOREIGN_TOKEN) await redis.client.multi().del('key').exec();
        else await redis.client.unwatch();
    }

    test('a foreign lock excludes exclusive and shared callers', async () => {
        await foreignAcquire();
        assert.isFalse(await lock.tryAcquireLock(null, 'key', TTL_MS));
        assert.isNull(await lock.tryAcquire(null, 'key', { mode: 'shared' }));
    });

    test('LOCK_TIMEOUT does not reveal the foreign token', async () => {
        allowLateReplies();
        await foreignAcquire();
        const error = await assertRejects(lock.acquireLock(null, 'key', TTL_MS, 50), 'LOCK_TIMEOUT');
        assert.notInclude(JSON.stringify(error), 'c0ffee');
    });

    test('inspect reports a foreign holder and its expiry', async () => {
        await foreignAcquire();
        const { expiresIn, holders } = await lock.inspect(null, 'key');
        assert.deepEqual(holders, [{ foreign: true }]);
        assert.isTrue(expiresIn > 1000 && expiresIn <= TTL_MS, `expires in ${expiresIn} ms`);
    });

    test('inspect reports Infinity for a foreign lock without an expiry', async () => {
        await redis.client.set('key', FOREIGN_TOKEN);
        assert.strictEqual((await lock.inspect(null, 'key')).expiresIn, Infinity);
    });

    test('our lock is an expiring string under the plain key, so it excludes a foreign client', async () => {
        await lock.tryAcquireLock(null, 'key', TTL_MS);
        assert.isFalse(await foreignAcquire());
        await foreignRelease();
        assert.isFalse(await foreignAcquire());
        assert.isAbove(await redis.client.pttl('key'), 1000);
        await lock.releaseLock(null, 'key');
        assert.isTrue(await foreignAcquire());
    });

    test('forceRelease with the exact token removes a foreign lock and serves its waiter', async () => {
        await redis.client.set('key', FOREIGN_TOKEN);
        const waiter = lock.acquire(null, 'key');
        await waitForWaiters(lock, 'key', 1);
        assert.isTrue(await lock.forceRelease(null, 'key', { foreignValue: FOREIGN_TOKEN }));
        await waiter;
    });

    test('our late release does not free a newer foreign lock', async () => {
        await lock.tryAcquireLock(null, 'key', 200);
        await waitFor(() => foreignAcquire());
        await lock.releaseLock(null, 'key');
        assert.strictEqual(await redis.client.get('key'), FOREIGN_TOKEN);
    });

    test('a late foreign release does not free our newer lock', async () => {
        await foreignAcquire(200);
        const lease = await lock.acquire(null, 'key');
        await foreignRelease();
        assert.isTrue(await lease.release());
    });

    test('waiters are served after a foreign release, which sends no notification', async () => {
        await redis.client.set('key', FOREIGN_TOKEN);
        const waiters = Array.from({ length: 5 }, () => lock.withLock(null, 'key', () => undefined));
        await waitForWaiters(lock, 'key', 5);
        await foreignRelease();
        await Promise.all(waiters);
    });

    test('mutual exclusion holds while both kinds of client compete', async () => {
        let active = 0;
        const criticalSection = async (): Promise<void> => {
            active += 1;
            await nextIteration();
            assert.strictEqual(active, 1);
            active -= 1;
        };
        const foreignLoop = async (): Promise<void> => {
            for (let round = 0; round < 5; round++) {
                await waitFor(() => foreignAcquire());
                await criticalSection();
                await foreignRelease();
            }
        };
        const calls = Array.from({ length: 20 }, () => lock.withLock(null, 'key', criticalSection));
        await Promise.all([...calls, foreignLoop()]);
    });

    test('a key of another type is left intact and reported as SERVER_REFUSED', async () => {
        await redis.client.rpush('key', 'a', 'b');
        for (const call of [
            () => lock.tryAcquireLock(null, 'key', TTL_MS),
            () => lock.acquire(null, 'key'),
            () => lock.inspect(null, 'key'),
            () => lock.forceRelease(null, 'key', { owner: 'owner' }),
        ]) {
            assert.include((await assertRejects(call(), 'SERVER_REFUSED')).message, 'wrong kind of value');
        }
        assert.strictEqual(await redis.client.llen('key'), 2);
    });
});
