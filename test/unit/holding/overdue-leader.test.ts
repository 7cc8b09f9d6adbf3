import { assert } from 'chai';
import type { CampaignOptions, Election, Lease, RedisLock } from '../../../src';
import { MemoryStore } from '../../../src/store/memory/MemoryStore';
import { afterTest } from '../../support/hooks';
import { openObservedLock, TelemetryRecorder } from '../../support/telemetry';
import { waitFor } from '../../support/waitFor';

const TTL_MS = 300;
const OVERDUE = /^error trace: The leader callback for "key" has outlasted its term/;

suite('A leader callback that outlasts its term', () => {
    let recorder: TelemetryRecorder;
    let lock: RedisLock;
    let election: Election;
    let terms: Lease[];
    let finish: () => void;

    setup(async () => {
        recorder = new TelemetryRecorder();
        lock = await openObservedLock(recorder, { 'options.command_timeout': 100 }, new MemoryStore());
        terms = [];
    });

    /** Resolves in the first term, whose callback or cleanup hangs until `finish`. */
    async function lead(options: CampaignOptions = {}, hangsIn = 'callback'): Promise<Lease> {
        const finished = new Promise<void>((resolve) => (finish = resolve));
        afterTest(finish);
        election = lock.campaign('trace', 'key', { ttl: TTL_MS, ...options }, (lease) => {
            terms.push(lease);
            return hangsIn === 'cleanup' ? () => finished : finished;
        });
        await waitFor(() => terms.length, 1);
        assert.isTrue(election.isHealthy);
        return terms[0] ?? assert.fail();
    }

    async function assertOverdueUntilFinished(): Promise<void> {
        await waitFor(() => recorder.metric('election.overdue'), 1);
        assert.isFalse(election.isHealthy);
        assert.lengthOf(terms, 1);
        finish();
        await waitFor(() => recorder.metric('election.overdue'), 0);
        assert.isTrue(election.isHealthy);
        assert.lengthOf(recorder.linesMatching(OVERDUE), 1);
    }

    for (const hangsIn of ['callback', 'cleanup']) {
        test(`is reported after a loss, and delays the next term, if it hangs in the ${hangsIn}`, async () => {
            const { holderId } = await lead({}, hangsIn);
            await lock.forceRelease(null, 'key', { holderId });
            await assertOverdueUntilFinished();
            await waitFor(() => terms.length > 1);
        });
    }

    test('does not fail the readiness check', async () => {
        await lead({ maxHoldTime: TTL_MS });
        await waitFor(() => election.isHealthy, false);
        await lock.checkHealth(null);
    });

    test('is reported after maxHoldTime', async () => {
        await lead({ maxHoldTime: TTL_MS });
        await assertOverdueUntilFinished();
    });

    test('is reported after the signal has aborted', async () => {
        const controller = new AbortController();
        await lead({ signal: controller.signal });
        controller.abort();
        await assertOverdueUntilFinished();
    });

    test('is reported after the lease has been released', async () => {
        const lease = await lead();
        await lease.release();
        await assertOverdueUntilFinished();
    });

    test('is reported after close', async () => {
        await lead();
        await lock.close(null);
        await assertOverdueUntilFinished();
    });

    test('is reported one TTL after a resignation and keeps the lock, unless it has returned by then', async () => {
        const prompt = lock.campaign(null, 'prompt', { ttl: TTL_MS }, () => undefined);
        lock.campaign(null, 'failing', { ttl: TTL_MS }, () => Promise.reject(new Error('failed')));
        await waitFor(() => prompt.isLeader);
        await prompt.resign();
        const startedAt = performance.now();
        const lease = await lead({ ttl: 4 * TTL_MS });
        void election.resign();
        await waitFor(() => recorder.metric('election.overdue'), 1);
        assert.isTrue(lease.isHeld());
        await assertOverdueUntilFinished();
        assert.isAbove(performance.now() - startedAt, 3 * TTL_MS);
        assert.lengthOf(recorder.linesMatching(/outlasted/), 1);
    });
});
