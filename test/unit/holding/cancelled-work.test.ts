import { setTimeout as sleep } from 'node:timers/promises';
import { assert } from 'chai';
import { isLockError, type Lease, type RedisLock } from '../../../src';
import { MemoryStore } from '../../../src/store/memory/MemoryStore';
import { assertRejects } from '../../support/assertRejects';
import { blockEventLoop } from '../../support/eventLoop';
import { openObservedLock, TelemetryRecorder } from '../../support/telemetry';

type Work = (lease: Lease) => Promise<unknown>;

function sleepUntilAborted({ signal }: { readonly signal: AbortSignal }): Promise<void> {
    return sleep(600_000, undefined, { signal });
}

function abortError(): Error {
    return new DOMException('The operation was aborted.', 'AbortError');
}

suite('Work that fails under withLock', () => {
    let store: MemoryStore;
    let recorder: TelemetryRecorder;
    let lock: RedisLock;

    setup(async () => {
        store = new MemoryStore();
        recorder = new TelemetryRecorder();
        lock = await openObservedLock(recorder, {}, store);
    });

    function runAfterLoss(work: Work): Promise<unknown> {
        return lock.withLock('trace', 'key', (lease) => {
            store.loseLock('key');
            return work(lease);
        });
    }

    const CANCELLED_WORK: Record<string, Work> = {
        'an AbortError of Node.js': sleepUntilAborted,
        "any error whose cause is the signal's reason": ({ signal }) =>
            Promise.reject(new Error('The query failed.', { cause: signal.reason })),
        'an AbortError without a cause': () => Promise.reject(abortError()),
        'the AbortError of got, whose cause is an empty object': () =>
            Promise.reject(Object.assign(new Error('Aborted.', { cause: {} }), { name: 'AbortError' })),
        'the CanceledError of axios': () => Promise.reject(Object.assign(new Error(), { name: 'CanceledError' })),
        'the LOCK_ABORTED of a nested call': (lease) => lock.acquire(lease, 'other', { signal: lease.signal }),
        'an AbortError, after releasing the lease itself': (lease) =>
            lease.release().then(() => sleepUntilAborted(lease)),
    };
    for (const [description, work] of Object.entries(CANCELLED_WORK)) {
        test(`is LOCK_LOST if the loss has made it throw ${description}`, async () => {
            const error = await assertRejects(runAfterLoss(work), 'LOCK_LOST');
            assert.isTrue(isLockError(error));
            assert.strictEqual(error.trace_id, 'trace');
            assert.include(recorder.traces, 'redis_lock.critical_section: LOCK_LOST');
        });
    }

    test('is LOCK_LOST if the loss has cancelled it through the signal of a nested lease', async () => {
        const call = lock.withLock(null, 'key', async (outer) => {
            const nested = await lock.acquire(outer, 'key');
            store.loseLock('key');
            await sleepUntilAborted(nested);
        });
        await assertRejects(call, 'LOCK_LOST');
    });

    test('is LOCK_LOST if the deadline has passed before any timer could fire', async () => {
        const call = lock.withLock(null, 'key', { ttl: 300 }, () => {
            blockEventLoop(300);
            throw abortError();
        });
        await assertRejects(call, 'LOCK_LOST');
    });

    test('keeps an unrelated error, although the lock was lost', async () => {
        const error = new Error('Sold out.');
        assert.strictEqual<unknown>(await assertRejects(runAfterLoss(() => Promise.reject(error))), error);
    });

    test('keeps the AbortError of another signal, although the lock was lost', async () => {
        for (const reason of ['The client has left.', new Error('The client has left.'), undefined]) {
            const call = runAfterLoss(() => sleepUntilAborted({ signal: AbortSignal.abort(reason) }));
            await assertRejects(call, 'ABORT_ERR');
        }
    });

    test("keeps the application's own error that wraps the LOCK_LOST of assertHeld", async () => {
        const call = runAfterLoss(async (lease) => {
            try {
                lease.assertHeld();
            } catch (cause) {
                throw Object.assign(new Error('The card was charged.', { cause }), { code: 'REFUND_NEEDED' });
            }
        });
        await assertRejects(call, 'REFUND_NEEDED');
    });

    test('keeps an AbortError if the lock was not lost', async () => {
        const error = abortError();
        const call = lock.withLock(null, 'key', () => Promise.reject(error));
        assert.strictEqual<unknown>(await assertRejects(call), error);
    });

    test('keeps the AbortError of its own release', async () => {
        const call = lock.withLock(null, 'key', (lease) => lease.release().then(() => sleepUntilAborted(lease)));
        await assertRejects(call, 'ABORT_ERR');
    });

    test('keeps the AbortError that closing the component has caused', async () => {
        const call = lock.withLock(null, 'key', (lease) => {
            void lock.close(null);
            return sleepUntilAborted(lease);
        });
        await assertRejects(call, 'ABORT_ERR');
    });
});
