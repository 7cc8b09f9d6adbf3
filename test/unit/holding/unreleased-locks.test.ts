import { assert } from 'chai';
import type { RedisLock } from '../../../src';
import { MemoryStore } from '../../../src/store/memory/MemoryStore';
import { CPU_BOUND_TIMEOUT_MS } from '../../support/cpuBound';
import { realTime, stubTime } from '../../support/stubTime';
import { openObservedLock, TelemetryRecorder } from '../../support/telemetry';

const TTL_MS = 3_600_000;

suite('Locks of tryAcquireLock that are never released', function () {
    this.timeout(CPU_BOUND_TIMEOUT_MS);

    let recorder: TelemetryRecorder;
    let lock: RedisLock;

    setup(async () => {
        recorder = new TelemetryRecorder();
        lock = await openObservedLock({ warn: recorder.warn.bind(recorder) }, {}, new MemoryStore());
    });

    async function mark(prefix: string, count: number): Promise<void> {
        for (let index = 0; index < count; index++) await lock.tryAcquireLock(null, `${prefix}:${index}`, TTL_MS);
    }

    test('cause one warning once more than 10,000 are held, and can still be released', async () => {
        await mark('released', 1);
        await lock.releaseLock(null, 'released:0');
        await mark('first', 10_000);
        assert.isEmpty(recorder.warnings);
        await mark('second', 1);
        assert.match(recorder.warnings.join(), /More than 10000 locks .* tryAcquire, .*"Suppress duplicates"/);
        await mark('third', 200);
        assert.lengthOf(recorder.warnings, 1);
        await lock.releaseLock(null, 'first:0');
        assert.isTrue(await lock.tryAcquireLock(null, 'first:0', TTL_MS));
    });

    test('do not count towards the warning once they have expired', async () => {
        await mark('expired', 6000);
        stubTime({ wallClockNow: () => realTime.wallClockNow() + TTL_MS });
        await mark('held', 10_000);
        assert.isEmpty(recorder.warnings);
        await mark('further', 1);
        assert.lengthOf(recorder.warnings, 1);
    });
});
