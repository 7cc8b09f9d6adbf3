import { assert } from 'chai';
import type { AcquireOptions, Lease, RedisLock } from '../../src';
import { assertRejects } from '../support/assertRejects';
import { holderIds, waitForWaiters } from '../support/lockState';
import { waitFor } from '../support/waitFor';

const PERMITS = 10;

/** Longer than any test, so that no expiry or timeout can explain a result. */
const HOUR = 3_600_000;

/** The options of a call that takes this many of the ten permits. */
function taking(weight: number, options: AcquireOptions = {}): AcquireOptions {
    return { permits: PERMITS, weight, ttl: HOUR, ...options };
}

/**
 * Defines the tests of weighted permits, which every backend with semaphores must pass.
 *
 * @param clients returns two open clients of the current test
 */
export function weightContract(clients: () => [RedisLock, RedisLock]): void {
    let lock: RedisLock;
    let rival: RedisLock;

    setup(() => {
        [lock, rival] = clients();
    });

    /** Asserts that exactly this many permits are free, by trying to take one more, and then that many. */
    async function assertFree(count: number, key = 'key', permits = PERMITS): Promise<void> {
        const take = (weight: number): Promise<Lease | null> => rival.tryAcquire(null, key, { permits, weight });
        if (count < permits) assert.isNull(await take(count + 1), `more than ${count} permits are free`);
        if (count > 0) assert.isTrue(await (await take(count))?.release(), `fewer than ${count} permits are free`);
    }

    /** Starts one call for each of the options, and waits until all are queued in this order. */
    async function enqueue(...calls: readonly AcquireOptions[]): Promise<Promise<Lease>[]> {
        const leases: Promise<Lease>[] = [];
        for (const options of calls) {
            const lease = rival.acquire(null, 'key', options);
            // A call that is still waiting at the end of its test is rejected.
            lease.catch(() => undefined);
            leases.push(lease);
            await waitForWaiters(lock, 'key', leases.length);
        }
        return leases;
    }

    test('takes that many permits beside calls without a weight, and a release gives them back once', async () => {
        await lock.acquire(null, 'key', { permits: PERMITS });
        await lock.acquire(null, 'key', taking(2));
        const lease = await lock.acquire(null, 'key', taking(4));
        await assertFree(3);
        assert.isTrue(await lease.release());
        assert.isFalse(await rival.forceRelease(null, 'key', { holderId: lease.holderId }));
        await assertFree(7);
    });

    test('inspect and list report the permits that each holder and waiter has passed', async () => {
        await lock.acquire(null, 'key', taking(8));
        await lock.acquire(null, 'key', taking(8, { permits: 20 }));
        await lock.acquire(null, 'key', { mode: 'shared', ttl: HOUR });
        void (await enqueue(taking(1, { permits: 5 }), {}));
        for (const info of [await lock.inspect(null, 'key'), (await lock.list(null, 'key'))[0]]) {
            assert.isDefined(info);
            assert.sameMembers(
                info.holders.map((holder) => !holder.foreign && holder.permits),
                [PERMITS, 20, Infinity],
            );
            assert.deepEqual(
                info.firstWaiters.map(({ permits }) => permits),
                [5, 1],
            );
        }
    });

    test('lighter calls do not overtake a heavy waiter, and follow it for as long as they fit', async () => {
        const first = await lock.acquire(null, 'key', taking(6));
        const waiters = await enqueue(taking(5), taking(3), taking(4), taking(1));
        assert.isNull(await lock.tryAcquire(null, 'key', taking(1)));
        await first.release();
        await Promise.all(waiters.slice(0, 2));
        const { holders, firstWaiters } = await lock.inspect(null, 'key');
        assert.sameMembers(
            holders.map((holder) => !holder.foreign && holder.weight),
            [5, 3],
        );
        assert.deepEqual(
            firstWaiters.map(({ weight }) => weight),
            [4, 1],
        );
    });

    test('a heavy waiter that gives up lets the lighter ones in', async () => {
        await lock.acquire(null, 'key', taking(6));
        const controller = new AbortController();
        const [, ...lighter] = await enqueue(taking(5, { signal: controller.signal }), taking(2), taking(1));
        controller.abort();
        await Promise.all(lighter);
        await assertFree(1);
    });

    test('a waiter that gets its permits, and then renews them, has taken them once', async () => {
        const first = await lock.acquire(null, 'key', taking(8));
        const [waiter] = await enqueue(taking(4));
        await first.release();
        const lease = await waiter;
        await assertFree(6);
        await lease?.renew();
        await assertFree(6);
    });

    test('an expiry gives the weight back once, although a late release follows', async () => {
        await lock.acquire(null, 'key', taking(3));
        const expired = await lock.acquire(null, 'key', taking(5, { ttl: 300, autoRenew: false }));
        await rival.acquire(null, 'key', taking(4));
        assert.isFalse(await rival.forceRelease(null, 'key', { holderId: expired.holderId }));
        await assertFree(3);
    });

    test('minHoldTime keeps the whole weight', async () => {
        const lease = await lock.acquire(null, 'key', taking(4, { minHoldTime: HOUR }));
        await lease.release();
        await assertFree(6);
    });

    test('forceRelease gives back the weight of one holder, once', async () => {
        await lock.acquire(null, 'key', taking(3));
        const lease = await lock.acquire(null, 'key', taking(5, { owner: 'job' }));
        assert.isTrue(await rival.forceRelease(null, 'key', { owner: 'job' }));
        assert.isFalse(await lease.release());
        await assertFree(7);
    });

    test('applies to each key of a multi-key call, which takes nothing if one key lacks the room', async () => {
        await lock.acquire(null, ['b', 'c'], taking(6));
        assert.isNull(await lock.tryAcquire(null, ['a', 'b'], taking(5)));
        await waitFor(async () => (await holderIds(lock, 'a')).length, 0);
        for (const key of ['b', 'c']) await assertFree(4, key);
    });

    test('a leader keeps its weight', async () => {
        const election = lock.campaign(null, 'key', taking(7), () => () => undefined);
        await waitFor(() => election.isLeader);
        await assertFree(3);
    });

    test('a call that takes all permits is a semaphore holder, which cannot be resumed or renewed by owner', async () => {
        await lock.acquire(null, 'key', taking(PERMITS, { owner: 'job' }));
        await assertFree(0);
        const [info] = await rival.list(null, '*');
        assert.include(info?.holders[0], { mode: 'semaphore', weight: PERMITS });
        assert.isNull(await rival.resume(null, 'key', 'job'));
        assert.isFalse(await rival.renew(null, 'key', 'job', HOUR));
    });

    test('the only permit of a lock is an exclusive lock', async () => {
        await lock.acquire(null, 'key', { permits: 1, weight: 1 });
        assert.include((await rival.inspect(null, 'key')).holders[0], { mode: 'exclusive', weight: 1 });
    });

    test('nested calls take nothing and give nothing back, and may ask for the weight of the outermost', async () => {
        const outer = await lock.acquire(null, 'key', taking(4));
        await lock.withLock(outer, 'key', { permits: PERMITS }, async (middle) => {
            await lock.withLock(middle, 'key', taking(4), () => assertFree(6));
            await assertRejects(lock.acquire(middle, 'key', taking(5)), 'BAD_ARGUMENT');
        });
        await assertFree(6);
    });

    test('an enclosing exclusive lock covers any weight', async () => {
        const outer = await lock.acquire(null, 'key');
        assert.strictEqual((await lock.acquire(outer, 'key', taking(PERMITS))).holderId, outer.holderId);
    });

    test('an owner or trace id that imitates a weight is not one', async () => {
        const owner = 'x;weight=9;';
        await lock.acquire(owner, 'key', { permits: PERMITS, owner });
        await lock.acquire(owner, 'key', taking(2, { owner }));
        await assertFree(7);
    });

    test('counts exactly up to the largest safe integer', async () => {
        const permits = Number.MAX_SAFE_INTEGER;
        const heavy = await lock.acquire(null, 'key', { permits, weight: permits - 3 });
        await lock.acquire(null, 'key', { permits, weight: 2 });
        assert.isNull(await rival.tryAcquire(null, 'key', { permits, weight: permits }));
        await assertFree(1, 'key', permits);
        await heavy.release();
        await assertFree(permits - 2, 'key', permits);
    });
}
