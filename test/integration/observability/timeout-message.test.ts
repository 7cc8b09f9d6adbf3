import { setImmediate as nextIteration } from 'node:timers/promises';
import { assert } from 'chai';
import type { Lease, LockKeys, RedisLock } from '../../../src';
import { FINAL_REPLY_TIMEOUT_MS } from '../../../src/acquire/Acquisition';
import { MemoryStore } from '../../../src/store/memory/MemoryStore';
import { allowLateReplies } from '../../support/allowLateReplies';
import { assertRejects } from '../../support/assertRejects';
import { Gate, runMicrotasks } from '../../support/eventLoop';
import { openLock } from '../../support/locks';
import { waitForWaiters } from '../../support/lockState';
import { RedisServer } from '../../support/RedisServer';
import { realTime, stubTime } from '../../support/stubTime';
import { openObservedLock, TelemetryRecorder } from '../../support/telemetry';

/** Too long to pass during a test, and unlike the delay of any other timer. */
const TIMEOUT_MS = 3_600_001;

/** Returns a function that lets the timeout of the next call pass at once. */
function interceptTimeout(): () => void {
    // The call must get the reply to its last poll, however slow the machine is.
    allowLateReplies();
    let onTimeout: (() => void) | undefined;
    stubTime({
        startTimer: (delay, action) => {
            if (delay === TIMEOUT_MS) onTimeout = action;
            return realTime.startTimer(delay, action);
        },
    });
    return () => onTimeout?.();
}

for (const storeName of ['Redis', 'MemoryStore']) {
    suite(`The message of LOCK_TIMEOUT on ${storeName}`, () => {
        let lock: RedisLock;
        let recorder: TelemetryRecorder;

        setup(async () => {
            recorder = new TelemetryRecorder();
            if (storeName === 'Redis') lock = await openObservedLock(recorder, (await RedisServer.start()).settings);
            else lock = await openObservedLock(recorder, {}, new MemoryStore());
        });

        async function enqueue(count: number): Promise<Promise<Lease | null>[]> {
            const waiters = Array.from({ length: count }, () => lock.acquire(null, 'key').catch(() => null));
            await waitForWaiters(lock, 'key', count);
            return waiters;
        }

        /** Starts a call, runs `meanwhile` once it is queued for `key`, and only then lets its timeout pass. */
        async function timeOut(keys: LockKeys, meanwhile: () => Promise<unknown>): Promise<string> {
            const { waiters } = await lock.inspect(null, 'key');
            const fireTimeout = interceptTimeout();
            const failure = assertRejects(lock.acquire(null, keys, { timeout: TIMEOUT_MS }), 'LOCK_TIMEOUT');
            await waitForWaiters(lock, 'key', waiters + 1);
            await meanwhile();
            fireTimeout();
            return (await failure).message;
        }

        test('says that one holder kept the key, counts the waiters ahead, and suggests nesting', async () => {
            await lock.acquire(null, 'key');
            void (await enqueue(2));
            const message = await timeOut('key', async () => undefined);
            assert.include(message, 'One holder kept it for the whole wait. 2 waiters were still ahead of this call.');
            assert.match(message, /nested .* pass its lease.* lock the key only in the outer call/);
            assert.match(recorder.lines.join('\n'), /One holder kept it .* requested the lock \d+ ms ago/);
        });

        test('names minHoldTime beside nesting, for a key that this process has released', async () => {
            await lock.withLock(null, 'key', { minHoldTime: 600_000 }, () => undefined);
            assert.match(await timeOut('key', async () => undefined), /minHoldTime still keeps the key.* nested/);
        });

        test('says that the key changed hands, and suggests neither nesting nor a slow holder', async () => {
            const holder = await lock.acquire(null, 'key');
            const [next] = await enqueue(2);
            const message = await timeOut('key', () => Promise.all([holder.release(), next]));
            assert.include(message, 'It changed hands during the wait. 1 waiter was still ahead of this call.');
            assert.notInclude(message, 'nested');
            assert.match(recorder.lines.join('\n'), /changed hands .* The latest holder is/);
            assert.notInclude(recorder.lines.join('\n'), 'ms ago');
        });

        test('says that a key changed hands if a multi-key call had it at first', async () => {
            const holder = await lock.acquire(null, 'key');
            const message = await timeOut(['key', 'later key'], async () => {
                await lock.acquire(null, 'later key');
                await holder.release();
                await waitForWaiters(lock, 'later key', 1);
                await lock.acquire(null, 'key').then((lease) => lease.release());
            });
            assert.include(message, '"later key" (and 1 more key). It changed hands during the wait.');
        });

        test('is logged for a semaphore, with the permits and the weight of the call', async () => {
            await lock.acquire(null, 'key', { permits: 9, weight: 6 });
            await assertRejects(lock.acquire(null, 'key', { permits: 8, weight: 4, timeout: 0 }), 'LOCK_TIMEOUT');
            assert.lengthOf(recorder.linesMatching(/Timed out .*"key".* permits: 8 and weight: 4\.$/), 1);
        });

        test('is logged for a writer that has waited for readers', async () => {
            await lock.acquire(null, 'key', { mode: 'shared' });
            await timeOut('key', async () => undefined);
            assert.lengthOf(recorder.linesMatching(/Timed out .*"key".* ahead of this call at the end\.$/), 1);
        });

        test('is not logged for a call that maxWaiters rejects', async () => {
            await lock.acquire(null, 'key', { permits: 2, weight: 2 });
            void (await enqueue(1));
            await assertRejects(lock.acquire(null, 'key', { permits: 2, maxWaiters: 1 }), 'LOCK_TIMEOUT');
            assert.isEmpty(recorder.linesMatching(/Timed out/));
        });

        test('makes no claim about the holders of a shared lock', async () => {
            await lock.acquire(null, 'key', { mode: 'shared' });
            const message = await timeOut('key', async () => undefined);
            assert.include(message, 'It is held or awaited by other callers. No other waiter was ahead');
        });
    });
}

suite('The message of LOCK_TIMEOUT if Redis stops answering', () => {
    for (const [description, keys, options] of [
        ['an exclusive holder', 'key', {}],
        ['shared holders', 'key', { mode: 'shared' }],
        ['one of several keys', ['key', 'later key'], {}],
    ] as const) {
        test(`says so in the error and the log, and claims nothing about ${description}`, async () => {
            const redis = await RedisServer.start();
            const recorder = new TelemetryRecorder();
            const lock = await openObservedLock(recorder, { ...redis.settings, 'options.command_timeout': TIMEOUT_MS });
            await lock.acquire(null, 'key', options);
            let onTimeout: (() => void) | undefined;
            stubTime({
                startTimer: (delay, action) => {
                    if (delay === TIMEOUT_MS + 1) onTimeout = action;
                    return realTime.startTimer(delay, action);
                },
            });
            const failure = assertRejects(lock.acquire(null, keys, { timeout: TIMEOUT_MS + 1 }), 'LOCK_TIMEOUT');
            await waitForWaiters(lock, 'key', 1);
            redis.pause();
            onTimeout?.();
            const { message } = await failure;
            redis.resume();
            for (const text of [message, recorder.linesMatching(/Timed out/).join()]) {
                assert.include(text, 'Redis did not answer the last poll');
                assert.notMatch(text, /holder|held|waiter|pid/);
            }
        });
    }
});

suite('The timeout of a call that is requesting its keys one at a time', () => {
    let store: MemoryStore;
    let lock: RedisLock;
    let recorder: TelemetryRecorder;

    setup(async () => {
        [store, recorder] = [new MemoryStore(), new TelemetryRecorder()];
        lock = await openObservedLock(recorder, {}, store);
        await lock.acquire(null, 'c');
    });

    /** Asks for a, b and c. The timeout passes during the poll for `timeoutKey`, and the poll for b gets no reply. */
    function timeOutAt(timeoutKey: string): Promise<Lease> {
        const actions = new Map<number, () => void>();
        stubTime({
            startTimer: (delay, action) => {
                actions.set(delay, action);
                return realTime.startTimer(TIMEOUT_MS, action);
            },
        });
        const reply = new Gate();
        const acquire = store.acquire.bind(store);
        store.acquire = async (key, holderId, ttl, ticket) => {
            if (ticket === undefined) return acquire(key, holderId, ttl);
            if (key === timeoutKey) actions.get(TIMEOUT_MS)?.();
            if (key === 'b') {
                actions.get(FINAL_REPLY_TIMEOUT_MS)?.();
                await reply.opened;
            }
            return acquire(key, holderId, ttl, ticket);
        };
        return lock.acquire(null, ['a', 'b', 'c'], { timeout: TIMEOUT_MS }).finally(() => reply.open());
    }

    test('does not blame a store that is still granting keys', async () => {
        const { message } = await assertRejects(timeOutAt('a'), 'LOCK_TIMEOUT');
        for (const text of [message, recorder.linesMatching(/Timed out/).join()]) {
            assert.include(text, 'a round trip for each key');
            assert.notInclude(text, 'did not answer');
        }
    });

    test('does not blame that store either if the call has queued without a first attempt', async () => {
        lock.acquire(null, 'c').catch(() => undefined);
        await waitForWaiters(lock, 'c', 1);
        assert.include((await assertRejects(timeOutAt('a'), 'CONNECTION_FAILED')).message, 'a round trip for each key');
    });

    test('blames a store that has granted no key since the timeout', async () => {
        assert.include((await assertRejects(timeOutAt('b'), 'LOCK_TIMEOUT')).message, 'did not answer the last poll');
    });
});

suite('The message of LOCK_TIMEOUT if the event loop is blocked', () => {
    test('does not blame Redis for a reply that has arrived, but has not been read', async () => {
        const lock = await openLock({}, new MemoryStore());
        await lock.acquire(null, 'key');
        const actions = new Map<number, () => void>();
        stubTime({
            startTimer: (delay, action) => {
                actions.set(delay, action);
                return realTime.startTimer(TIMEOUT_MS, action);
            },
        });
        const failure = assertRejects(lock.acquire(null, 'key', { timeout: TIMEOUT_MS }), 'LOCK_TIMEOUT');
        await waitForWaiters(lock, 'key', 1);
        await nextIteration();
        // A memory store refuses a poll in the next iteration of the event loop. Both timers fire before that.
        actions.get(TIMEOUT_MS)?.();
        await runMicrotasks(100);
        actions.get(FINAL_REPLY_TIMEOUT_MS)?.();
        assert.include((await failure).message, 'One holder kept it');
    });
});
