import { once } from 'node:events';
import { assert } from 'chai';
import type { RedisLock } from '../../../src';
import { MemoryStore } from '../../../src/store/memory/MemoryStore';
import { assertRejects } from '../../support/assertRejects';
import { Gate } from '../../support/eventLoop';
import { openLock } from '../../support/locks';
import { waitForWaiters } from '../../support/lockState';
import { openObservedLock, TelemetryRecorder } from '../../support/telemetry';

function mustNotRun(): never {
    assert.fail('The callback has run.');
}

suite('tryWithLock', () => {
    let store: MemoryStore;
    let recorder: TelemetryRecorder;
    let lock: RedisLock;
    let rival: RedisLock;

    setup(async () => {
        store = new MemoryStore();
        recorder = new TelemetryRecorder();
        lock = await openObservedLock(recorder, {}, store);
        rival = await openLock({}, store);
    });

    test('runs the callback under a free lock, returns its result, and releases the lock', async () => {
        const outcome = await lock.tryWithLock(null, 'key', () => rival.tryAcquire(null, 'key'));
        assert.deepEqual(outcome, { acquired: true, result: null });
        assert.isNotNull(await rival.tryAcquire(null, 'key'));
    });

    test('skips the callback if the lock is taken, without waiting', async () => {
        await rival.acquire(null, 'key');
        assert.deepEqual(await lock.tryWithLock(null, 'key', mustNotRun), { acquired: false });
    });

    test('waits for as long as an explicit timeout allows', async () => {
        const lease = await rival.acquire(null, 'key');
        const call = lock.tryWithLock(null, 'key', { timeout: 60_000 }, () => 'done');
        await waitForWaiters(rival, 'key', 1);
        await lease.release();
        assert.deepEqual(await call, { acquired: true, result: 'done' });
    });

    test('reports a skip after a wait neither as a timeout nor as an error', async () => {
        await rival.acquire(null, 'key');
        assert.deepEqual(await lock.tryWithLock(null, 'key', { timeout: 10 }, mustNotRun), { acquired: false });
        assert.deepEqual(recorder.counts, ['redis_lock.acquire.exec_count']);
        assert.deepEqual(recorder.traces, ['redis_lock.acquire']);
        assert.isEmpty(recorder.warnings);
    });

    test('skips the callback if the queue is full', async () => {
        await rival.acquire(null, 'key');
        rival.acquire(null, 'key').catch(() => undefined);
        await waitForWaiters(rival, 'key', 1);
        const outcome = await lock.tryWithLock(null, 'key', { timeout: Infinity, maxWaiters: 1 }, mustNotRun);
        assert.deepEqual(outcome, { acquired: false });
    });

    test('throws the timeout of a call inside the callback, instead of reporting a skip', async () => {
        await rival.acquire(null, 'busy');
        const call = lock.tryWithLock(null, 'key', (lease) => lock.acquire(lease, 'busy', { timeout: 0 }));
        await assertRejects(call, 'LOCK_TIMEOUT');
        assert.isNotNull(await rival.tryAcquire(null, 'key'));
    });

    test('throws in an outage, instead of reporting a skip', async () => {
        store.startOutage();
        await assertRejects(lock.tryWithLock(null, 'key', mustNotRun), 'CONNECTION_FAILED');
    });

    test('throws LOCK_LOST if the lock was lost while the callback ran', async () => {
        await assertRejects(
            lock.tryWithLock(null, 'key', () => store.loseLock('key')),
            'LOCK_LOST',
        );
    });

    test('re-enters a lock that its context holds', async () => {
        const lease = await lock.acquire(null, 'key');
        const outcome = await lock.tryWithLock(lease, 'key', ({ holderId }) => holderId);
        assert.deepEqual(outcome, { acquired: true, result: lease.holderId });
        assert.isTrue(lease.isHeld());
    });

    test('skips a second run within minHoldTime', async () => {
        await lock.tryWithLock(null, 'key', { minHoldTime: 60_000 }, () => undefined);
        assert.deepEqual(await rival.tryWithLock(null, 'key', mustNotRun), { acquired: false });
    });

    test('keeps the lock during close until the callback has returned', async () => {
        const entered = new Gate();
        const call = lock.tryWithLock(null, 'key', async (lease) => {
            entered.open();
            await once(lease.signal, 'abort');
            return lease.isHeld();
        });
        await entered.opened;
        await lock.close(null);
        assert.deepEqual(await call, { acquired: true, result: true });
    });
});
