import { EventEmitter } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { assert } from 'chai';
import { Context } from 'pip-services4-components-node';
import type { AcquireOptions, Lease, LockContext, RedisLock } from '../../../src';
import { allowLateReplies } from '../../support/allowLateReplies';
import { assertRejects } from '../../support/assertRejects';
import { blockEventLoop, Gate } from '../../support/eventLoop';
import { afterTest } from '../../support/hooks';
import { openLock } from '../../support/locks';
import { waitForWaiters } from '../../support/lockState';
import { RedisServer } from '../../support/RedisServer';
import { waitFor } from '../../support/waitFor';

const TTL_MS = 20_000;
const SHARED = { mode: 'shared' } as const;

/** Wraps a lease as middleware does when it adds values to a context. */
function wrap(lease: Lease): LockContext {
    return { get: (key: string) => lease.get(key) };
}

function unreachable(): never {
    assert.fail('the callback ran');
}

suite('Reentrancy', () => {
    let redis: RedisServer;
    let lock: RedisLock;
    let rival: RedisLock;

    setup(async () => {
        redis = await RedisServer.start();
        [lock, rival] = [await openLock(redis.settings), await openLock(redis.settings)];
    });

    async function isFree(key = 'key'): Promise<boolean> {
        return (await redis.client.exists(key)) === 0;
    }

    /** Asserts that the key stays locked for a given time, which only renewals make possible. */
    async function assertLockedFor(timeout: number): Promise<void> {
        await assertRejects(rival.acquire(null, 'key', { timeout }), 'LOCK_TIMEOUT');
    }

    /** Every acquiring method, called on `key`. Each resolves to a function that releases what the call acquired. */
    const methods: Record<string, (context: LockContext) => Promise<() => Promise<unknown>>> = {
        async acquire(context) {
            const lease = await lock.acquire(context, 'key', { timeout: 0 });
            return () => lease.release();
        },
        async tryAcquire(context) {
            const lease = (await lock.tryAcquire(context, 'key')) ?? assert.fail('tryAcquire returned null');
            return () => lease.release();
        },
        async withLock(context) {
            const [entered, finish] = [new Gate(), new Gate()];
            const call = lock.withLock(context, 'key', { timeout: 0 }, () => (entered.open(), finish.opened));
            await Promise.race([entered.opened, call]);
            return () => (finish.open(), call);
        },
        async acquireLock(context) {
            await lock.acquireLock(context, 'key', TTL_MS, 0);
            return () => lock.releaseLock(context, 'key');
        },
        async tryAcquireLock(context) {
            assert.isTrue(await lock.tryAcquireLock(context, 'key', TTL_MS));
            return () => lock.releaseLock(context, 'key');
        },
    };

    for (const [method, enter] of Object.entries(methods)) {
        suite(method, () => {
            test('re-enters with a lease, and its release keeps the outer lock', async () => {
                const outer = await lock.acquire(null, 'key');
                const release = await enter(outer);
                await release();
                assert.isFalse(outer.signal.aborted);
                assert.isTrue(await outer.release());
                assert.isTrue(await isFree());
            });

            test('re-enters with a wrapped lease, and keeps the lock after the outer release', async () => {
                const outer = await lock.acquire(null, 'key');
                const release = await enter(wrap(outer));
                await outer.release();
                assert.strictEqual(await redis.client.get('key'), outer.holderId);
                await release();
                assert.isTrue(await isFree());
            });

            test('re-enters synchronously, so an immediate outer release cannot free the key', async () => {
                const outer = await lock.acquire(null, 'key');
                const [release] = await Promise.all([enter(outer), outer.release()]);
                assert.strictEqual(await redis.client.get('key'), outer.holderId);
                await release();
            });

            test('throws LOCK_LOST if the lease has expired, even though the key is free', async () => {
                const outer = await lock.acquire(null, 'key', { ttl: 200, autoRenew: false });
                await waitFor(isFree);
                await assertRejects(enter(outer), 'LOCK_LOST');
                assert.isTrue(await isFree());
            });

            test('throws LOCK_LOST if the lease was lost, even after its release', async () => {
                const outer = await lock.acquire(null, 'key');
                await redis.client.del('key');
                await assertRejects(outer.renew(), 'LOCK_LOST');
                await assertRejects(enter(wrap(outer)), 'LOCK_LOST');
                await outer.release();
                await assertRejects(enter(outer), 'LOCK_LOST');
            });

            test('treats a cleanly released lease as an ordinary context', async () => {
                const released = await lock.withLock(null, 'key', (lease) => lease);
                const release = await enter(released);
                assert.notInclude([null, released.holderId], await redis.client.get('key'));
                await release();
            });

            test('rejects an upgrade from a shared lease', async () => {
                const reader = await lock.acquire(null, 'key', SHARED);
                assert.match((await assertRejects(enter(reader), 'BAD_ARGUMENT')).message, /upgrade/i);
            });
        });
    }

    suite('after a loss', () => {
        test('a callback that stalled past its TTL cannot write through a nested withLock', async () => {
            const writers: string[] = [];
            const stalled = lock.withLock(null, 'account', { ttl: 200 }, async (lease) => {
                blockEventLoop(350);
                await rival.withLock(null, 'account', () => writers.push('rival'));
                await lock.withLock(lease, 'account', () => writers.push('stale'));
            });
            await assertRejects(stalled, 'LOCK_LOST');
            assert.deepEqual(writers, ['rival']);
        });

        test('a call that includes one of the lost keys throws LOCK_LOST, through any intermediate lease', async () => {
            const outer = await lock.acquire(null, 'key');
            const middle = await lock.acquire(outer, 'middle');
            await redis.client.del('key');
            await assertRejects(outer.renew(), 'LOCK_LOST');
            await assertRejects(lock.acquire(middle, ['key', 'new']), 'LOCK_LOST');
            await middle.release();
            await assertRejects(lock.acquire(middle, 'key'), 'LOCK_LOST');
        });

        test('a loss that only the release discovered still prevents re-entry', async () => {
            const outer = await lock.acquire(null, 'key');
            await redis.client.del('key');
            assert.isFalse(await outer.release());
            await assertRejects(lock.acquire(outer, 'key'), 'LOCK_LOST');
        });

        test('a cleanly released lease is not lost by the expiry of a forgotten nested acquireLock', async () => {
            const outer = await lock.acquire(null, 'key', { ttl: 300 });
            await lock.acquireLock(outer, 'key', 300, 0);
            await outer.release();
            await waitFor(isFree);
            assert.notStrictEqual((await lock.acquire(outer, 'key')).holderId, outer.holderId);
        });

        test('a cleanly released lease is not lost by the late release of a nested acquireLock', async () => {
            const outer = await lock.acquire(null, 'key');
            await lock.acquireLock(outer, 'key', 1000);
            await outer.release();
            await redis.client.del('key');
            await lock.releaseLock(outer, 'key');
            assert.isNotNull(await lock.tryAcquire(outer, 'key'));
        });

        test('a lost lease is still a valid context for other keys', async () => {
            const outer = await lock.acquire(null, 'key', { ttl: 200, autoRenew: false });
            await waitFor(isFree);
            assert.isTrue(await (await lock.acquire(outer, 'unrelated')).release());
        });

        test('every handle is aborted, and a nested withLock throws LOCK_LOST', async () => {
            const outer = await lock.acquire(null, 'key');
            const nested = lock.withLock(outer, 'key', async ({ signal }) => {
                await redis.client.del('key');
                await assertRejects(outer.renew(), 'LOCK_LOST');
                for (const { reason } of [signal, outer.signal]) assert.propertyVal(reason, 'code', 'LOCK_LOST');
            });
            await assertRejects(nested, 'LOCK_LOST');
        });
    });

    suite('rejects with BAD_ARGUMENT', () => {
        const conflicts: readonly [string, outer: AcquireOptions, keys: string[], AcquireOptions, RegExp][] = [
            ['an upgrade from a permit to an exclusive lock', { permits: 2 }, ['key'], {}, /upgrade/i],
            ['an upgrade from a shared lock to a permit', SHARED, ['key'], { permits: 2 }, /upgrade/i],
            ['an upgrade from all permits to an exclusive lock', { permits: 2, weight: 2 }, ['key'], {}, /upgrade/i],
            ['a higher weight', { permits: 5, weight: 2 }, ['key'], { permits: 5, weight: 3 }, /^weight .*\(2\)/],
            ['a weight inside a call without one', { permits: 5 }, ['key'], { permits: 5, weight: 2 }, /^weight /],
            ['keys that only partly overlap the lease', {}, ['key', 'extra'], {}, /extra|overlap|some/],
            ['a different owner', { owner: 'job-1' }, ['key'], { owner: 'job-2' }, /owner/],
        ];
        for (const [description, outerOptions, keys, options, message] of conflicts) {
            test(description, async () => {
                const outer = await lock.acquire(null, 'key', outerOptions);
                for (const call of [
                    () => lock.acquire(outer, keys, options),
                    () => lock.tryAcquire(outer, keys, options),
                    () => lock.withLock(outer, keys, options, unreachable),
                ]) {
                    assert.match((await assertRejects(call(), 'BAD_ARGUMENT')).message, message);
                }
                assert.isTrue(await outer.release());
                assert.isEmpty(await redis.client.keys('*'));
            });
        }

        test('a campaign for a key that the context holds', async () => {
            const outer = await lock.acquire(null, 'key');
            const error: unknown = assert.throws(() => lock.campaign(outer, 'key', unreachable));
            assert.propertyVal(error, 'code', 'BAD_ARGUMENT');
        });
    });

    suite('a nested lease', () => {
        test("is a separate handle with the outer grant's holder id and fencing tokens", async () => {
            const outer = await lock.acquire(null, ['a', 'b']);
            const inner = await lock.acquire(outer, 'b');
            assert.notStrictEqual(inner, outer);
            assert.deepEqual(inner.keys, ['b']);
            assert.strictEqual(inner.holderId, outer.holderId);
            assert.strictEqual(inner.fencingToken, outer.fencingTokenFor('b'));
        });

        test('can re-enter the other keys of its grant', async () => {
            const outer = await lock.acquire(null, ['a', 'b']);
            const inner = await lock.acquire(outer, 'b');
            assert.strictEqual((await lock.tryAcquire(inner, 'a'))?.holderId, outer.holderId);
        });

        test("reads values from its own call's context", async () => {
            const outer = await lock.acquire(Context.fromTraceId('request'), 'key');
            const context = { get: (key: string) => (key === 'user' ? 'alice' : outer.get(key)) };
            const inner = await lock.acquire(context, 'key');
            assert.strictEqual(inner.get('trace_id'), 'request');
            assert.strictEqual(inner.get('user'), 'alice');
            assert.notExists(outer.get('user'));
        });

        test('carries every enclosing lock, in order, while the outer lease does not carry the inner ones', async () => {
            const outer = await lock.acquire(null, 'key');
            const middle = await lock.acquire(wrap(outer), 'middle');
            const inner = await lock.acquire(wrap(middle), 'key');
            assert.strictEqual(inner.holderId, outer.holderId);
            assert.strictEqual((await lock.tryAcquire(wrap(inner), 'middle'))?.holderId, middle.holderId);
            assert.isNull(await lock.tryAcquire(outer, 'middle'));
        });

        test('aborts only its own signal when it is released', async () => {
            const outer = await lock.acquire(null, 'key');
            const inner = await lock.acquire(outer, 'key');
            await inner.release();
            assert.deepEqual([inner.isHeld(), inner.signal.aborted], [false, true]);
            assert.deepEqual([outer.isHeld(), outer.signal.aborted], [true, false]);
        });

        test('cannot free the outer lock by being released twice', async () => {
            const inner = await lock.acquire(await lock.acquire(null, 'key'), 'key');
            await inner.release();
            await inner.release();
            assert.isFalse(await isFree());
        });

        test('still re-enters after its release, while the grant is held', async () => {
            const outer = await lock.acquire(null, 'key');
            const released = await lock.withLock(outer, 'key', (inner) => inner);
            assert.strictEqual((await lock.tryAcquire(released, 'key'))?.holderId, outer.holderId);
        });

        test('consumes no permit', async () => {
            const outer = await lock.acquire(null, 'key', { permits: 2 });
            await lock.acquire(outer, 'key', { permits: 2 });
            assert.isNotNull(await rival.tryAcquire(null, 'key', { permits: 2 }));
        });

        for (const [description, outerOptions, options] of [
            ['shared inside a shared lock', SHARED, SHARED],
            ['shared inside an exclusive lock', {}, SHARED],
            ['requested with the same owner', { owner: 'job-1' }, { owner: 'job-1' }],
            ['requested without the outer owner', { owner: 'job-1' }, {}],
        ] as const) {
            test(`may be ${description}`, async () => {
                const outer = await lock.acquire(null, 'key', outerOptions);
                assert.strictEqual((await lock.tryAcquire(outer, 'key', options))?.holderId, outer.holderId);
            });
        }
    });

    suite('options of a nested call', () => {
        test('ttl is inherited by default', async () => {
            const outer = await lock.acquire(null, 'key', { ttl: 5000 });
            const inner = await lock.acquire(outer, 'key');
            assert.strictEqual(inner.ttl, 5000);
            assert.isAtMost(await redis.client.pttl('key'), 5000);
        });

        test('a longer ttl extends the lock', async () => {
            const outer = await lock.acquire(null, 'key', { ttl: 5000, autoRenew: false });
            const inner = await lock.acquire(outer, 'key', { ttl: 600_000, autoRenew: false });
            assert.isAbove(inner.remaining(), 5000);
            assert.isAbove(await redis.client.pttl('key'), 5000);
        });

        test('minHoldTime keeps the key locked after the last release', async () => {
            await lock.withLock(null, 'key', (outer) => lock.withLock(outer, 'key', { minHoldTime: 600_000 }, () => 0));
            assert.isAbove(await redis.client.pttl('key'), 400_000);
        });

        test('minHoldTime is written to Redis immediately, in case the process dies', async () => {
            await lock.acquire(await lock.acquire(null, 'key'), 'key', { minHoldTime: 600_000 });
            assert.isAbove(await redis.client.pttl('key'), 400_000);
        });

        test('a shorter minHoldTime does not shorten the outer one', async () => {
            const outer = await lock.acquire(null, 'key', { minHoldTime: 600_000 });
            const inner = await lock.acquire(outer, 'key', { minHoldTime: 1 });
            await outer.release();
            await inner.release();
            assert.isAbove(await redis.client.pttl('key'), 400_000);
        });

        test('autoRenew renews a lock that the outer call does not renew', async () => {
            const outer = await lock.acquire(null, 'key', { ttl: 900, autoRenew: false });
            await lock.acquire(outer, 'key', { autoRenew: true });
            await assertLockedFor(1200);
        });

        test('autoRenew ends with the nested lease that requested it', async () => {
            const outer = await lock.acquire(null, 'key', { ttl: 600, autoRenew: false });
            await lock.withLock(outer, 'key', { autoRenew: true }, () => undefined);
            await waitFor(isFree);
        });
    });

    suite('renewal', () => {
        test('continues for a nested callback that outlives the outer one', async () => {
            const finish = new Gate();
            const { nested } = await lock.withLock(null, 'key', { ttl: 900 }, (outer) => ({
                nested: lock.withLock(outer, 'key', () => finish.opened),
            }));
            await assertLockedFor(1200);
            finish.open();
            await nested;
            assert.isTrue(await isFree());
        });

        test('is not postponed by frequent short explicit renewals', async () => {
            const lease = await lock.acquire(null, 'key', { ttl: 6000 });
            let previous = lease.remaining();
            await waitFor(async () => {
                await lease.renew(100);
                const [before, now] = [previous, (previous = lease.remaining())];
                assert.isAbove(now, 500);
                return now > before + 500;
            });
        });

        test('starts with an immediate renewal if the enclosing lease has little time left', async () => {
            const outer = await lock.acquire(null, 'key', { ttl: 3000, autoRenew: false });
            await waitFor(() => outer.remaining() < 1800);
            const deadline = performance.now() + outer.remaining();
            const nested = await lock.acquire(outer, 'key');
            assert.isAbove(performance.now() + nested.remaining(), deadline + 1000);
        });

        test('is not postponed by frequent nested calls', async () => {
            const outer = await lock.acquire(null, 'key', { ttl: 3000 });
            // The first renewal is due with about 2000 ms left, and ends the loop by raising `remaining`.
            for (let lowest = Infinity; outer.remaining() < lowest + 100;) {
                lowest = Math.min(lowest, outer.remaining());
                assert.isAbove(lowest, 300);
                await lock.withLock(outer, 'key', () => sleep(5));
                await lock.acquireLock(outer, 'key', 100, 0);
                await lock.releaseLock(outer, 'key');
            }
        });

        for (const autoRenew of [false, true]) {
            test(`stops when only a nested acquireLock is left, with auto_renew: ${autoRenew}`, async () => {
                lock = await openLock({ ...redis.settings, 'options.auto_renew': autoRenew });
                await lock.withLock(null, 'key', { ttl: 600 }, (outer) => lock.acquireLock(outer, 'key', 1500, 0));
                assert.isAbove(await redis.client.pttl('key'), 600, 'the nested ttl applies');
                await waitFor(isFree);
            });
        }

        test('restarts for a withLock that enters when only a nested acquireLock is left', async () => {
            const outer = await lock.acquire(null, 'key', { ttl: 900 });
            await lock.acquireLock(outer, 'key', 900, 0);
            await outer.release();
            await lock.withLock(outer, 'key', () => assertLockedFor(1200));
            await lock.releaseLock(outer, 'key');
            assert.isTrue(await isFree());
        });
    });

    test('surplus releaseLock calls inside withLock do not free the outer lock', async () => {
        await lock.withLock(null, 'key', async (outer) => {
            await lock.acquireLock(outer, 'key', 1000, 0);
            await lock.releaseLock(outer, 'key');
            await lock.releaseLock(outer, 'key');
            assert.isFalse(await isFree());
        });
    });

    suite('does not apply', () => {
        test('to listeners, task queues or calls that merely share the original context', async () => {
            const context = Context.fromTraceId('request');
            const events = new EventEmitter();
            const tasks: (() => Promise<void>)[] = [];
            const calls: Promise<void>[] = [];
            let active = 0;
            const criticalSection = async (): Promise<void> => {
                active += 1;
                await sleep(20);
                assert.strictEqual(active, 1);
                active -= 1;
            };
            const viaILock = async (): Promise<void> => {
                await lock.acquireLock(context, 'key', TTL_MS, TTL_MS);
                await criticalSection();
                await lock.releaseLock(context, 'key');
            };
            events.on('changed', () => calls.push(lock.withLock(context, 'key', criticalSection)));
            await lock.withLock(context, 'key', async () => {
                // This worker inherits the callback's async context, but runs tasks for unrelated callers.
                const worker = setInterval(() => calls.push(...tasks.splice(0).map((task) => task())), 5);
                afterTest(() => clearInterval(worker));
                events.emit('changed');
                calls.push(viaILock());
                await criticalSection();
            });
            tasks.push(() => lock.withLock(null, 'key', criticalSection), viaILock);
            await waitFor(() => calls.length, 4);
            await Promise.all(calls);
            assert.isTrue(await isFree());
        });

        test('to a lease from an earlier grant of the key', async () => {
            const released = await lock.withLock(null, 'key', (lease) => lease);
            await lock.acquire(null, 'key');
            assert.isNull(await lock.tryAcquire(released, 'key'));
        });

        test('to a lease from another client', async () => {
            assert.isNull(await rival.tryAcquire(await lock.acquire(null, 'key'), 'key'));
        });

        test('to a call that omits the lease, whose LOCK_TIMEOUT explains the self-deadlock', async () => {
            allowLateReplies();
            await lock.acquire(null, 'key');
            const hint = /pass .*lease as the context/i;
            assert.match((await assertRejects(lock.acquire(null, 'key', { timeout: 10 }))).message, hint);
            assert.notMatch((await assertRejects(rival.acquire(null, 'key', { timeout: 10 }))).message, hint);
        });
    });

    suite('with a context that forwards to its own lease', () => {
        let lease: Lease | undefined;
        let context: LockContext;

        setup(async () => {
            lease = undefined;
            let lookups = 0;
            context = {
                get: (key: string) => {
                    assert.isBelow(++lookups, 1000, 'the search does not end');
                    if (key === 'user') return 'alice';
                    return lease?.get(key === 'alias' ? 'user' : key);
                },
            };
            lease = await lock.acquire(context, 'key');
        });

        test('a call locks a second key, and re-enters the first', async () => {
            assert.isNotNull(await lock.tryAcquire(context, 'second'));
            assert.strictEqual((await lock.tryAcquire(context, 'key'))?.holderId, lease?.holderId);
        });

        test('lease.get ends the cycle, and still finds the values of the context', () => {
            assert.deepEqual(
                ['missing', 'alias', 'user'].map((key) => lease?.get(key)),
                [undefined, 'alice', 'alice'],
            );
        });
    });

    test('a context whose get rejects causes no unhandled rejection', async () => {
        const lease = await lock.acquire({ get: () => Promise.reject(new Error('no session')) }, 'key');
        assert.isTrue(await lease.release());
    });

    test('a context that inherits from a lease re-enters', async () => {
        const lease = await lock.acquire(null, 'key');
        assert.strictEqual((await lock.tryAcquire(Object.create(lease) as Lease, 'key'))?.holderId, lease.holderId);
    });

    suite('with a context that begins to throw', () => {
        test('close still ends the waiting calls', async () => {
            await rival.acquire(null, 'key');
            const context = { get: (): unknown => undefined };
            const calls = [context, null].map((caller) =>
                assertRejects(lock.acquire(caller, 'key', { timeout: Infinity }), 'CLOSED'),
            );
            await waitForWaiters(rival, 'key', 2);
            context.get = () => assert.fail('the request has ended');
            await lock.close(null);
            await Promise.all(calls);
        });

        test('its lease can still be released', async () => {
            const { proxy, revoke } = Proxy.revocable(new Context(), {});
            const lease = await lock.acquire(proxy, 'key');
            revoke();
            assert.isTrue(await lease.release());
        });

        test("another caller's releaseLock still works", async () => {
            allowLateReplies();
            const { proxy, revoke } = Proxy.revocable(new Context(), {});
            await lock.acquireLock(proxy, 'key', TTL_MS);
            revoke();
            await redis.client.del('key');
            await lock.acquireLock(Context.fromTraceId('other'), 'key', TTL_MS);
            await lock.releaseLock(Context.fromTraceId('other'), 'key');
            assert.isTrue(await isFree());
        });
    });
});
