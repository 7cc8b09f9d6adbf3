import { once } from 'node:events';
import { assert } from 'chai';
import type { RedisLock } from '../../../src';
import { MemoryStore } from '../../../src/store/memory/MemoryStore';
import { openObservedLock, TelemetryRecorder } from '../../support/telemetry';
import { waitFor } from '../../support/waitFor';

suite('The warning of close about running callbacks', () => {
    let recorder: TelemetryRecorder;
    let lock: RedisLock;

    setup(async () => {
        recorder = new TelemetryRecorder();
        lock = await openObservedLock(recorder, { 'options.command_timeout': 100 }, new MemoryStore());
    });

    test('names each lock whose callback outlasts the wait, once', async () => {
        let started = 0;
        const endlessWork = (): Promise<void> => new Promise(() => (started += 1));
        void lock.withLock('job', 'nested', (lease) => lock.withLock(lease, 'nested', endlessWork));
        void lock.tryWithLock('job', ['a', 'b'], { autoRenew: false }, endlessWork);
        lock.campaign('job', 'leader', endlessWork);
        await waitFor(() => started, 3);
        await Promise.all([lock.close(null), lock.close(null)]);
        assert.sameMembers(
            recorder.warnings.map((line) => /^job: Closing while a callback .* lock (".*")/.exec(line)?.[1]),
            ['"nested"', '"a", "b"', '"leader"'],
        );
    });

    test('is not logged for a callback that stops in time, or for locks without a callback', async () => {
        await lock.acquire(null, 'lease');
        await lock.acquireLock(null, 'toolkit', 600_000);
        await lock.withLock(null, 'callback', async ({ signal }) => {
            const aborted = once(signal, 'abort');
            void lock.close(null);
            await aborted;
        });
        await lock.close(null);
        assert.isEmpty(recorder.warnings);
    });
});
