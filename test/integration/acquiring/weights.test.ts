/* What only Redis can show about weighted permits. The other tests are in test/contract/weightContract.ts. */
import { assert } from 'chai';
import type { Lease, RedisLock } from '../../../src';
import { afterTest } from '../../support/hooks';
import { LockProcess } from '../../support/LockProcess';
import { openLock } from '../../support/locks';
import { waitForWaiters } from '../../support/lockState';
import { holdersKey } from '../../support/redisKeys';
import { RedisServer } from '../../support/RedisServer';

const HOUR = 3_600_000;

suite('Weighted permits in Redis', () => {
    let redis: RedisServer;
    let lock: RedisLock;
    /** Takes three of the ten permits, and so adds 2 to the total in the lock key. */
    let survivor: Lease;

    suiteSetup(async () => {
        redis = await RedisServer.startForSuite();
    });
    suiteTeardown(() => redis.stop());

    setup(async () => {
        await redis.client.flushall();
        lock = await openLock({ ...redis.settings, 'options.ttl': HOUR });
        survivor = await take(3);
    });

    function take(weight: number): Promise<Lease> {
        return lock.acquire(null, 'key', { permits: 10, weight });
    }

    async function assertTotal(extraPermits: number): Promise<void> {
        assert.strictEqual(await redis.client.get('key'), `__redis-lock__:shared+${extraPermits}`);
    }

    const FINDERS: Record<string, (expired: Lease) => Promise<unknown>> = {
        'a refused try': () => lock.tryAcquire(null, 'key', { permits: 10, weight: 8 }),
        'the renewal of another holder': () => survivor.renew(),
        'its own late renewal': (expired) => expired.renew().catch(() => undefined),
        'its own late release': (expired) => expired.release(),
    };
    for (const [description, find] of Object.entries(FINDERS)) {
        test(`the weight of an expired holder is given back once, if ${description} finds it`, async () => {
            const expired = await take(5);
            await redis.client.zadd(holdersKey('key'), 1, expired.holderId);
            await find(expired);
            await assertTotal(2);
            for (const findAgain of Object.values(FINDERS)) await findAgain(expired);
            await assertTotal(2);
        });
    }

    test('the holders of a deleted lock key neither take nor give back permits', async () => {
        await redis.client.del('key');
        await take(10);
        assert.isFalse(await survivor.release());
        await assertTotal(9);
    });

    test('lighter calls overtake a heavy waiter once it has been killed', async () => {
        const child = await LockProcess.start(redis.settings);
        void child.run(
            async (state) =>
                void (await state.lock.acquire(null, 'key', { permits: 10, weight: 8, timeout: Infinity })),
            null,
        );
        await waitForWaiters(lock, 'key', 1);
        assert.isNull(await lock.tryAcquire(null, 'key', { permits: 10 }));
        await child.kill();
        await lock.acquire(null, 'key', { permits: 10, weight: 2, timeout: 20_000 });
    });

    test('renewals, releases and claims work at maxmemory', async () => {
        const [expired, released] = [await take(2), await take(5)];
        const waiter = take(7);
        await waitForWaiters(lock, 'key', 1);
        await redis.client.zadd(holdersKey('key'), 1, expired.holderId);
        afterTest(() => redis.client.config('SET', 'maxmemory', 0));
        await redis.client.config('SET', 'maxmemory', 1);
        await survivor.renew();
        await released.release();
        await waiter;
        await assertTotal(8);
        assert.notInclude(await redis.client.info('errorstats'), 'OOM');
    });
});
