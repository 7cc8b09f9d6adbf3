/*
 * A cache library's `clear()`, an eviction or an operator can delete the string key of a lock, and leave the sorted set
 * of its shared holders behind.
 */
import { assert } from 'chai';
import type { AcquireOptions, Lease, RedisLock } from '../../../src';
import { allowLateReplies } from '../../support/allowLateReplies';
import { assertRejects } from '../../support/assertRejects';
import { afterTest } from '../../support/hooks';
import { openLock } from '../../support/locks';
import { holderIds, waitForWaiters } from '../../support/lockState';
import { holdersKey } from '../../support/redisKeys';
import { RedisServer } from '../../support/RedisServer';

/** Longer than any test, so that no scheduled renewal or expiry can explain a result. */
const HOUR = 3_600_000;

const SHARED = { mode: 'shared' } as const;
const TWO_PERMITS = { permits: 2 } as const;

suite('After the string key of a shared lock or semaphore has been deleted', () => {
    let redis: RedisServer;
    let lock: RedisLock;

    suiteSetup(async () => {
        redis = await RedisServer.startForSuite();
    });
    suiteTeardown(() => redis.stop());

    setup(async () => {
        await redis.client.flushall();
        lock = await openLock({ ...redis.settings, 'options.ttl': HOUR });
    });

    async function acquireAndDelete(options: AcquireOptions): Promise<[Lease, Lease]> {
        const first = await lock.acquire(null, 'key', options);
        const second = await lock.acquire(null, 'key', options);
        await redis.client.del('key');
        return [first, second];
    }

    async function assertLost(leases: readonly Lease[]): Promise<void> {
        for (const lease of leases) await assertRejects(lease.renew(), 'LOCK_LOST');
    }

    test('the former holders lose their permits at their next renewal, although a newcomer has one', async () => {
        const formerHolders = await acquireAndDelete(TWO_PERMITS);
        const newcomer = await lock.acquire(null, 'key', TWO_PERMITS);
        await assertLost(formerHolders);
        assert.isTrue(await newcomer.release());
    });

    test('the former holders take no permits, and inspect does not list them', async () => {
        await acquireAndDelete(TWO_PERMITS);
        assert.isEmpty(await holderIds(lock, 'key'));
        const newcomers = [
            await lock.tryAcquire(null, 'key', TWO_PERMITS),
            await lock.tryAcquire(null, 'key', TWO_PERMITS),
        ];
        assert.sameMembers<string | undefined>(
            await holderIds(lock, 'key'),
            newcomers.map((lease) => lease?.holderId),
        );
    });

    test('the release of a former holder reports the loss, and leaves the newcomer its lock', async () => {
        const [formerHolder] = await acquireAndDelete(SHARED);
        const newcomer = await lock.acquire(null, 'key', SHARED);
        assert.isFalse(await formerHolder.release());
        assert.isTrue(await newcomer.release());
        assert.isEmpty(await redis.client.keys('*'));
    });

    const WRITERS: Record<string, () => Promise<unknown>> = {
        'an exclusive lock': () => lock.withLock(null, 'key', () => undefined),
        'a SET NX lock': () => redis.client.multi().set('key', 'another library', 'PX', HOUR, 'NX').del('key').exec(),
    };
    for (const [writer, write] of Object.entries(WRITERS)) {
        test(`a reader that has overlapped with ${writer} is told so, although a new reader has the lock`, async () => {
            const formerReaders = await acquireAndDelete(SHARED);
            await write();
            await lock.acquire(null, 'key', SHARED);
            await assertLost(formerReaders);
        });
    }

    test('a release that passes the lock to a waiting reader revives nobody, and works at maxmemory', async () => {
        const formerReaders = await acquireAndDelete(SHARED);
        const writer = await lock.acquire(null, 'key');
        const waiting = lock.acquire(null, 'key', SHARED);
        await waitForWaiters(lock, 'key', 1);
        afterTest(() => redis.client.config('SET', 'maxmemory', 0));
        await redis.client.config('SET', 'maxmemory', 1);
        await writer.release();
        await waiting;
        await assertLost(formerReaders);
    });

    test('a waiter for a permit does not poll continuously because a former holder has expired', async () => {
        allowLateReplies();
        const [formerHolder] = await acquireAndDelete(TWO_PERMITS);
        await redis.client.zadd(holdersKey('key'), 1, formerHolder.holderId);
        await lock.acquire(null, 'key');
        await redis.client.config('RESETSTAT');
        await assertRejects(lock.acquire(null, 'key', { ...TWO_PERMITS, timeout: 300 }), 'LOCK_TIMEOUT');
        assert.isBelow(await redis.scriptCalls(), 10);
    });
});
