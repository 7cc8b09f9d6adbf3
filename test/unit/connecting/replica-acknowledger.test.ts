/* The interleavings that a test cannot arrange on real servers. integration/faults/failover has the other cases. */
import { setImmediate as nextIteration } from 'node:timers/promises';
import { assert } from 'chai';
import { ConfigParams } from 'pip-services4-components-node';
import { readSettings } from '../../../src/config/settings';
import type { Driver, Primary } from '../../../src/connect/ioredis/Driver';
import { ReplicaAcknowledger } from '../../../src/connect/ReplicaAcknowledger';
import { assertRejects } from '../../support/assertRejects';
import { Gate } from '../../support/eventLoop';
import { waitFor } from '../../support/waitFor';

const REPLICAS = 2;

suite('ReplicaAcknowledger', () => {
    let acknowledger: ReplicaAcknowledger;
    let primary: Primary;
    let stats: string;
    let onWait: () => Promise<number>;
    /** The writes and WAIT commands so far. */
    let sent: string[];
    let socket: object;

    setup(() => {
        [sent, stats, socket] = [[], '', {}];
        onWait = async () => REPLICAS;
        primary = {
            address: 'primary',
            socket: () => socket,
            call: async (command) => (command === 'wait' ? (sent.push('wait'), onWait()) : stats),
        };
        const config = ConfigParams.fromTuples('options.replicas', REPLICAS, 'options.command_timeout', 3_600_000);
        const driver = { primaryOf: () => primary } as unknown as Driver;
        acknowledger = new ReplicaAcknowledger(driver, readSettings(config), { onWarning() {} });
    });

    /** @param meanwhile happens while the first attempt is in flight */
    function write(meanwhile?: () => unknown): Promise<unknown> {
        const request = async (): Promise<void> => {
            if (sent.push('write') === 1) meanwhile?.();
        };
        return acknowledger.run('key', request, () => true);
    }

    test('repeats a write if its key has moved to another primary meanwhile', async () => {
        const successorSocket = {};
        await write(() => (primary = { ...primary, socket: () => successorSocket }));
        assert.deepEqual(sent, ['write', 'write', 'wait']);
    });

    test('repeats a write if the client has reconnected between the write and WAIT', async () => {
        // WAIT is sent in a later iteration of the event loop.
        await write(() => nextIteration().then(() => (socket = {})));
        assert.deepEqual(sent, ['write', 'wait', 'write', 'wait']);
    });

    test('repeats a write if the connection has broken during WAIT', async () => {
        onWait = () => {
            onWait = async () => REPLICAS;
            return Promise.reject(new Error('Connection is closed.'));
        };
        await write();
        assert.deepEqual(sent, ['write', 'wait', 'write', 'wait']);
    });

    test('does not confirm a write with a WAIT that was sent before it', async () => {
        const reply = new Gate();
        onWait = () => reply.opened.then(() => REPLICAS);
        const first = write();
        await waitFor(() => sent.includes('wait'));
        const second = write();
        await nextIteration();
        reply.open();
        await Promise.all([first, second]);
        assert.deepEqual(sent, ['write', 'wait', 'write', 'wait']);
    });

    for (const [server, replicationInput, fullSyncs, partialSyncs] of [
        ['a primary that was never a replica', 0, 1, 0],
        ['a promoted replica with a full and a partial synchronization', 100, 1, 1],
    ] as const) {
        test(`requires both replicas of ${server}`, async () => {
            stats = `total_net_repl_input_bytes:${replicationInput}\r\nsync_full:${fullSyncs}\r\nsync_partial_ok:${partialSyncs}`;
            onWait = async () => 1;
            assert.include((await assertRejects(write(), 'CONNECTION_FAILED')).message, 'only 1 of 2 replicas');
        });
    }
});
