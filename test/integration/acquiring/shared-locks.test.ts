import { assert } from 'chai';
import type { Lease, RedisLock } from '../../../src';
import { allowLateReplies } from '../../support/allowLateReplies';
import { assertRejects } from '../../support/assertRejects';
import { LockProcess } from '../../support/LockProcess';
import { openLock } from '../../support/locks';
import { holderIds, waitForWaiters } from '../../support/lockState';
import { acquiredKey, holdersKey } from '../../support/redisKeys';
import { RedisServer } from '../../support/RedisServer';
import { waitFor } from '../../support/waitFor';

const SHARED = { mode: 'shared' } as const;

suite('Shared locks and semaphores', () => {
    let redis: RedisServer;
    let lock: RedisLock;
    let rival: RedisLock;

    setup(async () => {
        redis = await RedisServer.start();
        [lock, rival] = [await openLock(redis.settings), await openLock(redis.settings)];
    });

    test('exclude SET NX locks', async () => {
        await lock.acquire(null, 'key', SHARED);
        assert.isNull(await redis.client.set('key', 'another client', 'PX', 1000, 'NX'));
    });

    test('leave no keys behind after the last release', async () => {
        const leases = [await lock.acquire(null, 'key', SHARED), await rival.acquire(null, 'key', { permits: 3 })];
        for (const lease of leases) assert.isTrue(await lease.release());
        assert.isEmpty(await redis.client.keys('*'));
    });

    for (const [name, options] of Object.entries({ permit: { permits: 3 }, 'shared lock': SHARED })) {
        test(`acquiring and releasing a free ${name} runs at most 25 commands in Redis`, async () => {
            const acquire = (): Promise<Lease> => lock.acquire(null, 'key', { ...options, ttl: 3_600_000 });
            // Keep another holder on the key, and make Redis load both scripts.
            await acquire();
            await (await acquire()).release();
            await redis.client.config('RESETSTAT');
            await (await acquire()).release();
            const stats = await redis.client.info('commandstats');
            const calls = [...stats.matchAll(/^cmdstat_(?!config|ping).*?:calls=(\d+)/gm)];
            const total = calls.reduce((sum, [, count]) => sum + Number(count), 0);
            assert.isAbove(total, 0);
            assert.isAtMost(total, 25);
        });
    }

    test("a killed holder's permit expires while the other permits are renewed", async () => {
        const child = await LockProcess.start(redis.settings);
        const survivor = await lock.acquire(null, 'key', { permits: 2, ttl: 900 });
        await child.run(async (state) => void (await state.lock.acquire(null, 'key', { permits: 2, ttl: 900 })), null);
        const waiter = rival.acquire(null, 'key', { permits: 2 });
        await waitForWaiters(rival, 'key', 1);
        await child.kill();
        const successor = await waiter;
        assert.sameMembers(await holderIds(rival, 'key'), [survivor.holderId, successor.holderId]);
        assert.isTrue(await survivor.release());
    });

    test('readers overtake a waiting writer only once it has been killed', async () => {
        const child = await LockProcess.start(redis.settings);
        await lock.acquire(null, 'key', SHARED);
        void child.run(async (state) => void (await state.lock.acquire(null, 'key', { timeout: 60_000 })), null);
        await waitForWaiters(rival, 'key', 1);
        assert.isNull(await rival.tryAcquire(null, 'key', SHARED));
        await child.kill();
        await rival.acquire(null, 'key', SHARED);
    });

    test("an expired reader loses its lease without affecting the other readers'", async () => {
        allowLateReplies();
        const renewed = await lock.acquire(null, 'key', SHARED);
        const expiring = await lock.acquire(null, 'key', { ...SHARED, ttl: 300, autoRenew: false });
        await waitFor(() => expiring.signal.aborted);
        assert.isFalse(await expiring.release());
        await assertRejects(rival.acquire(null, 'key', { timeout: 50 }), 'LOCK_TIMEOUT');
        assert.isTrue(await renewed.release());
    });

    test('do not pile up the records of holders that expire beside a long-lived one', async () => {
        const acquireAfter = async (makeRoom: () => Promise<unknown>): Promise<Lease> => {
            const lease = rival.acquire(null, 'key', { permits: 2, autoRenew: false });
            await waitForWaiters(lock, 'key', 1);
            await makeRoom();
            return lease;
        };
        const writer = await lock.acquire(null, 'key');
        await acquireAfter(() => writer.release());
        let latest = await rival.acquire(null, 'key', { permits: 2, autoRenew: false });
        for (let round = 0; round < 5; round++) {
            latest = await acquireAfter(async () => {
                await redis.client.zadd(holdersKey('key'), 1, latest.holderId);
                // It makes the waiter notice the expiry.
                assert.isNull(await lock.tryAcquire(null, 'key', { permits: 2 }));
            });
        }
        assert.isAtMost(await redis.client.zcard(acquiredKey('key')), 4);
    });

    test('admit no new reader if the set of holders was deleted', async () => {
        await lock.acquire(null, 'key', SHARED);
        await redis.client.del(holdersKey('key'));
        assert.isNull(await rival.tryAcquire(null, 'key', SHARED));
    });

    suite('after the forced release of an exclusive lock that minHoldTime had retained', () => {
        let formerHolderId: string;

        setup(async () => {
            const options = { owner: 'job', minHoldTime: 3_600_000 };
            formerHolderId = await lock.withLock(null, 'key', options, (lease) => lease.holderId);
            assert.isTrue(await rival.forceRelease(null, 'key', { owner: 'job' }));
        });

        test('are not freed by another release of that lock', async () => {
            await rival.acquire(null, 'key', SHARED);
            const wasReleased = await lock.forceRelease(null, 'key', { holderId: formerHolderId });
            assert.isNull(await lock.tryAcquire(null, 'key'));
            assert.isFalse(wasReleased);
        });

        test('have all their permits', async () => {
            for (const client of [lock, rival]) assert.isNotNull(await client.tryAcquire(null, 'key', { permits: 2 }));
        });

        test('leave no keys behind', async () => {
            await rival.withLock(null, 'key', SHARED, () => undefined);
            assert.isEmpty(await redis.client.keys('*'));
        });
    });

    test('are lost by every holder when Redis loses its data', async () => {
        const options = { ...SHARED, ttl: 600 };
        const leases = await Promise.all([lock, rival].map((client) => client.acquire(null, 'key', options)));
        await redis.client.flushall();
        await waitFor(() => leases.every((lease) => lease.signal.aborted));
        assert.isNotNull(await lock.tryAcquire(null, 'key'));
    });

    test('permits with minHoldTime act as a rate limit', async () => {
        const options = { permits: 2, minHoldTime: 100 };
        // A fencing token is the time of its grant, in microseconds.
        const grantTimesUs: number[] = [];
        const loop = async (client: RedisLock): Promise<void> => {
            for (let round = 0; round < 15; round++) {
                await client.withLock(null, 'api', options, ({ fencingToken }) => grantTimesUs.push(fencingToken));
            }
        };
        await Promise.all([lock, rival, lock].map(loop));
        grantTimesUs.sort((a, b) => a - b);
        for (const [index, timeUs] of grantTimesUs.slice(options.permits).entries()) {
            assert.isAtLeast(timeUs - (grantTimesUs[index] ?? 0), 1000 * (options.minHoldTime - 1));
        }
        assert.isBelow((grantTimesUs.at(-1) ?? 0) - (grantTimesUs[0] ?? 0), 15_000_000);
    });
});
