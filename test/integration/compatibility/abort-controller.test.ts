import { once } from 'node:events';
import { assert } from 'chai';
import type { Lease } from '../../../src';
import { assertRejects } from '../../support/assertRejects';
import { testInOwnProcess } from '../../support/ownProcess';
import { RedisServer } from '../../support/RedisServer';
import { openObservedLock, TelemetryRecorder } from '../../support/telemetry';
import { waitFor } from '../../support/waitFor';

function testWithPolyfill(title: string, body: () => Promise<void>): void {
    testInOwnProcess(title, body, require.resolve('./installAbortController'));
}

/** Lets two candidates lose the key twice, and waits until one of them leads again. */
async function loseTwoTerms(afterTerm?: (lease: Lease) => void): Promise<TelemetryRecorder> {
    const server = await RedisServer.start();
    const telemetry = new TelemetryRecorder();
    const terms: Lease[] = [];
    const lock = await openObservedLock(telemetry, server.settings);
    const lead = async (lease: Lease): Promise<void> => {
        terms.push(lease);
        await once(lease.signal, 'abort');
        afterTerm?.(lease);
    };
    const elections = [lock.campaign(null, 'key', lead), lock.campaign(null, 'key', lead)];
    for (const index of [0, 1]) {
        await waitFor(() => terms[index]);
        await server.client.del('key');
        await assertRejects((terms[index] as Lease).renew(), 'LOCK_LOST');
    }
    await waitFor(() => elections.filter(({ isLeader }) => isLeader).length, 1);
    return telemetry;
}

suite('With the polyfill abort-controller as the global class', () => {
    testWithPolyfill('a leader that has lost its key logs the loss, and campaigns again', async () => {
        const telemetry = await loseTwoTerms();
        assert.lengthOf(telemetry.linesMatching(/^warn .*Lost the leadership/), 2);
        assert.isEmpty(telemetry.linesMatching(/Resigned/));
    });

    testWithPolyfill('a leader callback that stops with LOCK_LOST has not failed', async () => {
        const telemetry = await loseTwoTerms((lease) => lease.assertHeld());
        assert.isEmpty(telemetry.linesMatching(/leader callback .* failed/));
    });

    testWithPolyfill('any other error after the end of a term is reported', async () => {
        const telemetry = await loseTwoTerms(() => {
            throw new Error('The cleanup broke');
        });
        assert.lengthOf(telemetry.linesMatching(/The cleanup broke/), 2);
    });
});
