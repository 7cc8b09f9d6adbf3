import { assert } from 'chai';
import { readSettings } from '../../../src/config/settings';
import { ClusterDriver } from '../../../src/connect/ioredis/cluster/ClusterDriver';
import { Dialer } from '../../../src/connect/ioredis/cluster/Dialer';
import { hashSlotOf } from '../../../src/connect/ioredis/cluster/hashSlots';
import { RedisConnection } from '../../../src/connect/RedisConnection';
import { APPEND } from '../../support/connections';
import { afterTest } from '../../support/hooks';
import { toConfig } from '../../support/locks';
import { realTime, stubTime } from '../../support/stubTime';
import { waitFor } from '../../support/waitFor';
import { FakeNetwork, PORT, replyError, SILENCE, slotsReply } from './FakeNetwork';

const TIMEOUT_MS = 3_600_000;

suite('A resent Cluster request', () => {
    test('keeps its call pending past command_timeout, because a late MOVED still makes it run', async () => {
        let now = 0;
        stubTime({ monotonicNow: () => now });
        const network = new FakeNetwork();
        const [owner, successor] = [network.addNode(), network.addNode()];
        for (const { replies } of network.nodes) replies['cluster slots'] = slotsReply([owner, successor]);
        const dialer = new Dialer([{ host: owner.host, port: PORT }], TIMEOUT_MS, network.createClient);
        const config = toConfig({ 'options.topology': 'cluster', 'options.command_timeout': TIMEOUT_MS });
        const connection = new RedisConnection(new ClusterDriver(dialer, 'seeds'), readSettings(config));
        afterTest(() => connection.close());
        const run = (): Promise<unknown> => connection.run(APPEND, ['key'], []);
        await connection.open(run, {
            onConnectionLost: () => undefined,
            onConnectionRestored: () => undefined,
            onWarning: () => undefined,
        });

        owner.replies['eval'] = SILENCE;
        const call = run().catch(() => 'failed');
        await waitFor(() => owner.countOf('eval'), 2);
        owner.replies['eval'] = replyError(`MOVED ${hashSlotOf('key')} ${successor.address}`);
        const deliver = owner.withhold('eval');
        now = TIMEOUT_MS - 1;
        owner.breakConnections();
        await waitFor(() => owner.countOf('eval'), 3);
        // A time limit on the resent request would have started earlier than this one, and so would end first.
        await realTime.waitAtMost(SILENCE, 20);
        deliver();

        assert.strictEqual(await call, successor.host);
    });
});
