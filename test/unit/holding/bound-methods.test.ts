import { EventEmitter } from 'node:events';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { assert } from 'chai';
import type { Lease, RedisLock } from '../../../src';
import { serverError } from '../../../src/errors';
import { MemoryStore } from '../../../src/store/memory/MemoryStore';
import { assertRejects } from '../../support/assertRejects';
import { openObservedLock, TelemetryRecorder } from '../../support/telemetry';
import { waitFor } from '../../support/waitFor';

// The root hooks fail any test that causes an unhandled rejection.
suite('A method that is used without its object', () => {
    let store: MemoryStore;
    let recorder: TelemetryRecorder;
    let lock: RedisLock;
    let lease: Lease;

    setup(async () => {
        store = new MemoryStore();
        recorder = new TelemetryRecorder();
        lock = await openObservedLock(recorder, {}, store);
        lease = await lock.acquire('trace', 'key');
    });

    test('release frees the lock, whatever argument it is given', async () => {
        assert.isTrue(await Promise.resolve('a result').then(lease.release));
        assert.isNotNull(await lock.tryAcquire(null, 'key'));
    });

    test('asyncDispose frees the lock', async () => {
        const { [Symbol.asyncDispose]: dispose } = lease;
        await dispose();
        assert.isNotNull(await lock.tryAcquire(null, 'key'));
    });

    test('renew extends the lease', async () => {
        const { renew, remaining } = lease;
        await renew(600_000);
        assert.isAbove(remaining(), lease.ttl);
    });

    test('isHeld and assertHeld follow the state of the lease', () => {
        const { isHeld, assertHeld } = lease;
        assert.isTrue(isHeld());
        store.loseLock('key');
        assert.isFalse(isHeld());
        assert.throws(assertHeld, /was lost/);
    });

    test('get and fencingTokenFor return the values of the lease', () => {
        const { get, fencingTokenFor } = lease;
        assert.deepEqual([get('trace_id'), fencingTokenFor('key')], ['trace', lease.fencingToken]);
    });

    test('is the same function each time, so that it can be removed as a listener', async () => {
        const other = await lock.acquire(null, 'other');
        const names = ['release', 'renew', 'isHeld', 'assertHeld', 'remaining', 'get', 'fencingTokenFor'] as const;
        for (const name of [...names, Symbol.asyncDispose] as const) {
            const method = lease[name];
            assert.strictEqual(lease[name], method);
            assert.notStrictEqual(other[name], method);
        }
    });

    test('a refused release is logged once if its result is ignored, and still rejects if it is awaited', async () => {
        store.release = () => Promise.reject(serverError('SERVER_REFUSED', 'redis:6379', 'rejected the request.'));
        const response = new EventEmitter();
        for (const event of ['finish', 'close']) response.on(event, lease.release as () => void).emit(event);
        await waitFor(() => recorder.warnings.length);
        await nextIteration();
        assert.lengthOf(recorder.linesMatching(/^warn trace: Cannot release lock "key".*rejected the request/), 1);
        await assertRejects(lease.release(), 'SERVER_REFUSED');
    });

    test('a failed renewal can be ignored, and still rejects if it is awaited', async () => {
        store.loseLock('key');
        const renewal = lease.renew();
        await nextIteration();
        await assertRejects(renewal, 'LOCK_LOST');
    });

    test('resign ends the election', async () => {
        const election = lock.campaign(null, 'leader', () => undefined);
        const { resign } = election;
        await waitFor(() => election.isLeader);
        await resign();
        assert.isNotNull(await lock.tryAcquire(null, 'leader'));
    });
});
