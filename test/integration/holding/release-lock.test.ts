import { setImmediate as nextIteration, setTimeout as sleep } from 'node:timers/promises';
import { assert } from 'chai';
import { Context } from 'pip-services4-components-node';
import type { LockContext, RedisLock } from '../../../src';
import { allowLateReplies } from '../../support/allowLateReplies';
import { assertRejects } from '../../support/assertRejects';
import { openLock } from '../../support/locks';
import { RedisServer } from '../../support/RedisServer';
import { captureProcessWarnings, openObservedLock, TelemetryRecorder } from '../../support/telemetry';

const TTL_MS = 20_000;
const SHORT_TTL_MS = 200;
const TIMEOUT_MS = 15_000;

/** Pairs of contexts that identify different callers of the same client. */
const DISTINCT_CALLERS: readonly [description: string, owner: () => LockContext, other: () => LockContext][] = [
    ['different trace ids', () => Context.fromTraceId('a'), () => Context.fromTraceId('b')],
    ['different strings', () => 'a', () => 'b'],
    ['different objects without a trace id', () => new Context(), () => new Context()],
    ['an object and no context', () => new Context(), () => null],
    ['different objects with the same trace id', requestContext, requestContext],
];

/** Creates a new object with the same trace id each time, as a retried HTTP request would. */
function requestContext(): LockContext {
    return Context.fromTraceId('request');
}

suite('releaseLock', () => {
    let redis: RedisServer;
    let lock: RedisLock;
    let warnings: string[];

    setup(async () => {
        allowLateReplies();
        redis = await RedisServer.start();
        lock = await openLock(redis.settings);
        warnings = captureProcessWarnings();
    });

    /** Calls releaseLock and reports whether the key is free afterwards. */
    async function releaseFrees(context: LockContext, key = 'key'): Promise<boolean> {
        await lock.releaseLock(context, key);
        return (await redis.client.exists(key)) === 0;
    }

    async function sharedContextWarnings(): Promise<string[]> {
        await nextIteration();
        return warnings.filter((warning) => /own context, or use withLock/.test(warning));
    }

    for (const [description, createOwner, createOther] of DISTINCT_CALLERS) {
        suite(`with ${description}`, () => {
            test("a refused caller cannot release the owner's locks", async () => {
                const [owner, timedOut, refused] = [createOwner(), createOther(), createOther()];
                await lock.tryAcquireLock(owner, 'key', TTL_MS);
                await lock.tryAcquireLock(owner, 'second', TTL_MS);
                await assertRejects(lock.acquireLock(timedOut, 'key', TTL_MS, 0), 'LOCK_TIMEOUT');
                assert.isFalse(await lock.tryAcquireLock(refused, 'key', TTL_MS));
                // A `finally` block also releases keys that the caller never got as far as requesting.
                for (const key of ['second', 'key']) {
                    assert.isFalse(await releaseFrees(timedOut, key));
                    assert.isFalse(await releaseFrees(refused, key));
                    assert.isTrue(await releaseFrees(owner, key));
                }
            });

            test("a late or repeated release does not free the next caller's lock", async () => {
                const [late, next] = [createOwner(), createOther()];
                await lock.tryAcquireLock(late, 'key', SHORT_TTL_MS);
                await lock.acquireLock(next, 'key', TTL_MS, TIMEOUT_MS);
                assert.isFalse(await releaseFrees(late));
                assert.isFalse(await releaseFrees(late));
                assert.isTrue(await releaseFrees(next));
            });
        });
    }

    test("a retried request that is still waiting cannot release the original request's lock", async () => {
        const [original, retried] = [requestContext(), requestContext()];
        await lock.acquireLock(original, 'key', TTL_MS);
        const waiter = assertRejects(lock.acquireLock(retried, 'key', TTL_MS, 50), 'LOCK_TIMEOUT');
        assert.isFalse(await releaseFrees(retried));
        await waiter;
    });

    test("a late release does not free the same context's newer lock, even after another caller's turn", async () => {
        await lock.acquireLock('a', 'key', SHORT_TTL_MS);
        await lock.acquireLock('b', 'key', TTL_MS, TIMEOUT_MS);
        assert.isTrue(await releaseFrees('b'));
        await lock.acquireLock('a', 'key', TTL_MS);
        assert.isFalse(await releaseFrees('a'));
        assert.isTrue(await releaseFrees('a'));
    });

    test('a late release through a new object with the same trace id takes the oldest hold', async () => {
        await lock.acquireLock(requestContext(), 'key', SHORT_TTL_MS);
        await lock.acquireLock(requestContext(), 'key', TTL_MS, TIMEOUT_MS);
        assert.isFalse(await releaseFrees(requestContext()));
        assert.isTrue(await releaseFrees(requestContext()));
    });

    test("another caller's forgotten release does not affect the next caller", async () => {
        await lock.acquireLock('a', 'key', SHORT_TTL_MS);
        await lock.acquireLock('b', 'key', TTL_MS, TIMEOUT_MS);
        assert.isTrue(await releaseFrees('b'));
    });

    for (const [description, contextOf, count] of [
        ['no context', () => null, 1],
        ['a constant string', () => 'service', 1],
        ['a new context for each call, with one trace id', requestContext, 1],
        ['a trace id per request', (request: number) => `request ${request}`, 0],
    ] as const) {
        test(`late releases with ${description} cause ${count} warnings about a shared context`, async () => {
            const requests = [0, 1, 2];
            for (const request of requests) await lock.acquireLock(contextOf(request), 'key', SHORT_TTL_MS, TIMEOUT_MS);
            for (const request of requests) await lock.releaseLock(contextOf(request), 'key');
            assert.lengthOf(await sharedContextWarnings(), count);
        });
    }

    suite('after a failed acquisition', () => {
        const oneObject = new Context();
        for (const [description, createContext] of [
            ['no context', () => null],
            ['a constant string', () => 'service'],
            ['one object', () => oneObject],
            ['a new context for each call, with one trace id', requestContext],
        ] as const) {
            test(`warns once, and names the key, if callers share ${description}`, async () => {
                for (const key of ['first', 'second']) {
                    await lock.acquireLock(createContext(), key, TTL_MS, TIMEOUT_MS);
                    await assertRejects(lock.acquireLock(createContext(), key, TTL_MS, 0), 'LOCK_TIMEOUT');
                    assert.isTrue(await releaseFrees(createContext(), key));
                }
                assert.match((await sharedContextWarnings()).join('\n'), /^Lock "first" .*$/);
            });

            test(`does not warn about ${description} if another process held the key`, async () => {
                const lease = await (await openLock(redis.settings)).acquire(createContext(), 'key');
                assert.isFalse(await lock.tryAcquireLock(createContext(), 'key', TTL_MS));
                assert.isFalse(await releaseFrees(createContext()));
                await lease.release();
                for (let turn = 0; turn < 2; turn++) {
                    assert.isTrue(await lock.tryAcquireLock(createContext(), 'key', TTL_MS));
                    assert.isTrue(await releaseFrees(createContext()));
                }
                assert.isEmpty(await sharedContextWarnings());
            });
        }

        for (const [description, createOwner, createOther] of DISTINCT_CALLERS) {
            test(`does not warn about a shared context if callers have ${description}`, async () => {
                const [owner, refused] = [createOwner(), createOther()];
                assert.isTrue(await lock.tryAcquireLock(owner, 'key', TTL_MS));
                assert.isFalse(await lock.tryAcquireLock(refused, 'key', TTL_MS));
                for (const context of [refused, owner]) await lock.releaseLock(context, 'key');
                assert.isEmpty(await sharedContextWarnings());
            });
        }

        test('does not warn again if a late release has caused the warning', async () => {
            await lock.acquireLock(null, 'key', SHORT_TTL_MS);
            await lock.acquireLock(null, 'key', TTL_MS, TIMEOUT_MS);
            assert.isFalse(await releaseFrees(null));
            assert.isFalse(await lock.tryAcquireLock(null, 'key', TTL_MS));
            assert.isTrue(await releaseFrees(null));
            assert.lengthOf(await sharedContextWarnings(), 1);
        });
    });

    test('does not free a lease that acquire returned', async () => {
        await lock.acquire('a', 'key');
        assert.isFalse(await releaseFrees('a'));
    });

    test('accepts a new context object with the same trace id', async () => {
        await lock.tryAcquireLock(requestContext(), 'key', TTL_MS);
        assert.isTrue(await releaseFrees(requestContext()));
    });

    test('resolves when there is nothing to release, even after close', async () => {
        await lock.releaseLock(null, 'key');
        await lock.close(null);
        await lock.releaseLock(null, 'key');
    });

    suite('without a context', () => {
        test("frees the lock after a failed second try, as the toolkit's lock fixture expects", async () => {
            assert.isTrue(await lock.tryAcquireLock(null, 'key', TTL_MS));
            assert.isFalse(await lock.tryAcquireLock(null, 'key', TTL_MS));
            assert.isTrue(await releaseFrees(null));
        });

        test('keeps 50 concurrent callers mutually exclusive', async () => {
            let active = 0;
            let acquisitions = 0;
            const caller = async (): Promise<void> => {
                while (acquisitions < 50) {
                    if (!(await lock.tryAcquireLock(null, 'key', TTL_MS))) continue;
                    active += 1;
                    acquisitions += 1;
                    await sleep(1);
                    assert.strictEqual(active, 1);
                    active -= 1;
                    await lock.releaseLock(null, 'key');
                }
            };
            await Promise.all(Array.from({ length: 50 }, caller));
        });

        test('matches releases to holds oldest first, so late releases free nothing', async () => {
            for (const ttl of [SHORT_TTL_MS, SHORT_TTL_MS, TTL_MS]) {
                await lock.acquireLock(null, 'key', ttl, TIMEOUT_MS);
            }
            assert.isFalse(await releaseFrees(undefined));
            assert.isFalse(await releaseFrees(undefined));
            assert.isTrue(await releaseFrees(undefined));
        });

        test('forgotten releases cost one TTL, once', async () => {
            for (let count = 0; count < 3; count++) await lock.acquireLock(null, 'key', SHORT_TTL_MS, TIMEOUT_MS);
            await lock.acquireLock(null, 'key', 2000, TIMEOUT_MS);
            assert.isFalse(await releaseFrees(null), 'this could be the late release of an expired hold');
            for (let round = 0; round < 3; round++) {
                await lock.acquireLock(null, 'key', TTL_MS, TIMEOUT_MS);
                assert.isTrue(await releaseFrees(null));
            }
        });
    });

    async function contextThatUsedKeys(count: number): Promise<LockContext> {
        const context = requestContext();
        for (let index = 0; index < count; index++) {
            await lock.acquireLock(context, `key${index}`, TTL_MS);
            assert.isTrue(await releaseFrees(context, `key${index}`));
        }
        return context;
    }

    test('a context that has requested more than 100 keys releases only its own locks', async () => {
        const recorder = new TelemetryRecorder();
        lock = await openObservedLock(recorder, redis.settings);
        const context = await contextThatUsedKeys(151);
        for (const key of ['key0', 'key150']) {
            await lock.acquireLock(requestContext(), key, TTL_MS);
            assert.isFalse(await releaseFrees(context, key));
        }
        assert.lengthOf(recorder.linesMatching(/held under a different context/), 2);
    });

    test('a context that has requested 100 keys still matches by trace id', async () => {
        const context = await contextThatUsedKeys(100);
        await lock.acquireLock(context, 'key0', TTL_MS);
        await lock.acquireLock(requestContext(), 'key', TTL_MS);
        assert.isTrue(await releaseFrees(context));
    });
});
