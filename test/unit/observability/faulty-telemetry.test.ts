import { assert } from 'chai';
import type { RedisLock } from '../../../src';
import { MemoryStore } from '../../../src/store/memory/MemoryStore';
import { assertRejects } from '../../support/assertRejects';
import { isLocked } from '../../support/lockState';
import { captureProcessWarnings, openObservedLock, TelemetryRecorder } from '../../support/telemetry';
import { waitFor } from '../../support/waitFor';

function fail(): never {
    throw new Error('telemetry failed');
}

const FAULTS: readonly [description: string, overrides: object][] = [
    ['the logger throws', { debug: fail, info: fail, warn: fail, error: fail }],
    ['the counters throw', { increment: fail, incrementOne: fail, last: fail, stats: fail, beginTiming: fail }],
    ['ending a timing throws', { beginTiming: () => ({ endTiming: fail }) }],
    ['the tracer throws', { beginTrace: fail }],
    ['ending a trace throws', { beginTrace: () => ({ endTrace: fail, endFailure: fail }) }],
];

for (const [description, overrides] of FAULTS) {
    suite(`When ${description}`, () => {
        let lock: RedisLock;

        setup(async () => {
            captureProcessWarnings();
            lock = await openObservedLock(Object.assign(new TelemetryRecorder(), overrides), {}, new MemoryStore());
        });

        test('a lock is still acquired and released', async () => {
            assert.isTrue(await lock.withLock(null, 'key', () => isLocked(lock, 'key')));
            assert.isFalse(await isLocked(lock, 'key'));
        });

        test('a timeout is still reported as LOCK_TIMEOUT', async () => {
            await lock.acquireLock('a', 'key', 20_000);
            await assertRejects(lock.acquireLock('b', 'key', 20_000, 0), 'LOCK_TIMEOUT');
        });

        test('a loss is still signalled', async () => {
            const lease = await lock.acquire(null, 'key', { ttl: 300 });
            await lock.forceRelease(null, 'key', { holderId: lease.holderId });
            await waitFor(() => lease.signal.aborted);
            assert.propertyVal(lease.signal.reason, 'code', 'LOCK_LOST');
        });
    });
}
