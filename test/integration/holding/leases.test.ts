import { setTimeout as sleep } from 'node:timers/promises';
import { inspect } from 'node:util';
import { assert } from 'chai';
import type { Lease, RedisLock } from '../../../src';
import { ACQUIRE } from '../../../src/store/redis/scripts';
import { allowLateReplies } from '../../support/allowLateReplies';
import { assertRejects } from '../../support/assertRejects';
import { LockProcess } from '../../support/LockProcess';
import { openLock } from '../../support/locks';
import { waitForWaiters } from '../../support/lockState';
import { holdersKey, queueKey } from '../../support/redisKeys';
import { RedisServer } from '../../support/RedisServer';
import { waitFor } from '../../support/waitFor';

suite('Leases', () => {
    let redis: RedisServer;
    let lock: RedisLock;
    let rival: RedisLock;

    setup(async () => {
        redis = await RedisServer.start();
        [lock, rival] = [await openLock(redis.settings), await openLock(redis.settings)];
    });

    test('`await using` releases a lease at the end of its block', async () => {
        {
            await using lease = await lock.acquire(null, 'key');
            assert.strictEqual(await redis.client.get('key'), lease.holderId);
        }
        assert.isEmpty(await redis.client.keys('*'));
    });

    test('a released lease is no longer held', async () => {
        const lease = await lock.acquire(null, 'key');
        await lease.release();
        assert.isFalse(lease.isHeld());
        assert.strictEqual(lease.remaining(), 0);
        assert.throws(() => lease.assertHeld(), /key.* released/);
    });

    test('a clean release aborts the signal with LOCK_ABORTED, not LOCK_LOST', async () => {
        const lease = await lock.acquire(null, 'key');
        const { signal } = lease;
        await lease.release();
        assert.propertyVal(signal.reason, 'code', 'LOCK_ABORTED');
    });

    test('a signal that is first read after the release is already aborted', async () => {
        const lease = await lock.acquire(null, 'key');
        await lease.release();
        assert.propertyVal(lease.signal.reason, 'code', 'LOCK_ABORTED');
    });

    test('a lease without autoRenew expires at its deadline', async () => {
        const lease = await lock.acquire(null, 'key', { ttl: 300, autoRenew: false });
        assert.isAtMost(lease.remaining(), 300);
        const successor = await rival.acquire(null, 'key');
        assert.isFalse(lease.isHeld());
        await waitFor(() => lease.signal.aborted);
        assert.isFalse(await lease.release());
        assert.isTrue(await successor.release());
    });

    test('a delayed duplicate of the acquire request does not shorten a lease', async () => {
        const lease = await lock.acquire(null, 'key', { ttl: 60_000, autoRenew: false });
        await redis.client.eval(ACQUIRE.text, 3, 'key', queueKey('key'), holdersKey('key'), lease.holderId, 100);
        assert.isAbove(await redis.client.pttl('key'), 40_000);
    });

    test('a TTL may exceed the maximum delay of a Node.js timer', async () => {
        const monthMs = 31 * 24 * 3_600_000;
        const lease = await lock.acquire(null, 'key', { ttl: monthMs, minHoldTime: monthMs + 0.5 });
        const { signal } = lease;
        // A timer that overflows fires after 1 ms.
        await sleep(20);
        assert.isFalse(signal.aborted);
        assert.isAbove(lease.remaining(), 0.9 * monthMs);
        assert.isAbove(await redis.client.pttl('key'), 0.9 * monthMs);
    });

    test('remaining() allows for 1% of clock drift', async () => {
        const lease = await lock.acquire(null, 'key', { ttl: 100_000_000 });
        assert.isBelow(lease.remaining(), 99_000_000);
    });

    test('forceRelease finds a lease by its exact owner', async () => {
        const owner = `作业 ${'七'.repeat(97)}`;
        const lease = await lock.acquire(null, 'key', { owner });
        assert.isFalse(await rival.forceRelease(null, 'key', { owner: '作业' }));
        assert.isTrue(await rival.forceRelease(null, 'key', { owner }));
        assert.isFalse(await lease.release());
    });

    test('fencing tokens increase across expiry, handoff, SCRIPT FLUSH, FLUSHALL and a restart', async () => {
        const tokens: number[] = [];
        const acquire = async (autoRenew = false): Promise<Lease> => {
            const lease = await lock.acquire(null, 'key', { ttl: 200, autoRenew });
            tokens.push(lease.fencingToken);
            return lease;
        };
        await acquire();
        const renewed = await acquire(true);
        const waiter = acquire();
        await waitForWaiters(rival, 'key', 1);
        await renewed.release();
        await waiter;
        await redis.client.script('FLUSH');
        await acquire();
        await redis.client.flushall();
        await acquire();
        await redis.restart();
        await acquire();
        for (const [index, token] of tokens.entries()) assert.isAbove(token, tokens[index - 1] ?? 0);
        assert.isTrue(tokens.every(Number.isSafeInteger));
    });

    test('logging a lease or its client is brief and shows no password', async () => {
        await redis.client.config('SET', 'requirepass', 's3cret');
        const authenticated = await openLock({ ...redis.settings, 'credential.password': 's3cret' });
        const lease = await authenticated.acquire(null, 'key');
        for (const value of [authenticated, lease, { lease, lock: authenticated }]) {
            for (const output of [JSON.stringify(value), inspect(value, { depth: 20, showHidden: true })]) {
                assert.notInclude(output, 's3cret');
                assert.isBelow(output.length, 1500);
            }
        }
        assert.include(JSON.stringify(lease), 'key');
    });

    suite('minHoldTime', () => {
        test('counts from the grant, so a longer job frees the key immediately', async () => {
            const lease = await lock.acquire(null, 'key', { minHoldTime: 200 });
            await sleep(250);
            await lease.release();
            assert.strictEqual(await redis.client.exists('key'), 0);
        });

        test('still applies when the client is closed', async () => {
            await lock.acquire(null, 'key', { minHoldTime: 60_000 });
            await lock.close(null);
            assert.isAbove(await redis.client.pttl('key'), 30_000);
        });

        test('still applies when the process is killed', async () => {
            const child = await LockProcess.start(redis.settings);
            await child.run(async (state) => {
                await state.lock.acquire(null, 'key', { minHoldTime: 60_000, ttl: 600 });
            }, null);
            await child.kill();
            assert.isAbove(await redis.client.pttl('key'), 30_000);
        });
    });

    suite('withLock', () => {
        const failure = new Error('the callback failed');

        test("returns the callback's result and releases the lock", async () => {
            assert.strictEqual(await lock.withLock(null, 'key', () => 42), 42);
            assert.strictEqual(await redis.client.exists('key'), 0);
        });

        test('lets the callback release the lock early', async () => {
            assert.isTrue(await lock.withLock(null, 'key', (lease) => lease.release()));
        });

        test("rethrows the callback's error and releases the lock", async () => {
            const call = lock.withLock(null, 'key', () => Promise.reject(failure));
            assert.strictEqual<unknown>(await assertRejects(call), failure);
            assert.strictEqual(await redis.client.exists('key'), 0);
        });

        test("prefers the callback's error over LOCK_LOST", async () => {
            const call = lock.withLock(null, 'key', async () => {
                await redis.client.del('key');
                throw failure;
            });
            assert.strictEqual<unknown>(await assertRejects(call), failure);
        });

        test('throws LOCK_LOST if the lock was lost during a callback that succeeded', async () => {
            const call = lock.withLock(null, 'key', () => redis.client.set('key', 'another client'));
            await assertRejects(call, 'LOCK_LOST');
            assert.strictEqual(await redis.client.get('key'), 'another client');
        });

        test('does not run the callback if the wait times out', async () => {
            allowLateReplies();
            await rival.acquire(null, 'key');
            const call = lock.withLock(null, 'key', { timeout: 50 }, () => assert.fail('the callback ran'));
            await assertRejects(call, 'LOCK_TIMEOUT');
        });
    });
});
