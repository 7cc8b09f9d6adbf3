import { setImmediate as nextTurn } from 'node:timers/promises';
import { assert } from 'chai';
import type { HostPort } from '../../../src/config/Endpoint';
import type { ClientEvents } from '../../../src/connect/ioredis/clientEvents';
import { ClusterDriver } from '../../../src/connect/ioredis/cluster/ClusterDriver';
import { Dialer } from '../../../src/connect/ioredis/cluster/Dialer';
import { hashSlotOf } from '../../../src/connect/ioredis/cluster/hashSlots';
import { RoutingTable } from '../../../src/connect/ioredis/cluster/RoutingTable';
import { SlotMap } from '../../../src/connect/ioredis/cluster/SlotMap';
import { monotonicNow } from '../../../src/util/time';
import { afterTest } from '../../support/hooks';
import { FakeNetwork, PORT, replyError, SILENCE, slotsReply, type FakeNode } from './FakeNetwork';

const KEY = 'key';
const SLOT = hashSlotOf(KEY);
/** A test that waits for this timeout fails. */
const NEVER_MS = 3_600_000;
const SLOTS = 'cluster slots';
const IGNORED_EVENTS: ClientEvents = {
    onError: () => undefined,
    onPrimaryLost: () => undefined,
    onReady: () => undefined,
    onWarning: () => undefined,
};

const hostPortOf = ({ host }: FakeNode): HostPort => ({ host, port: PORT });

suite('The target of a MOVED reply', () => {
    let network: FakeNetwork;
    let owner: FakeNode;
    let target: FakeNode;
    let dialer: Dialer;

    setup(() => {
        network = new FakeNetwork();
        [owner, target] = [network.addNode(), network.addNode()];
        owner.replies[SLOTS] = slotsReply([owner]);
        target.replies[SLOTS] = SILENCE;
        dialer = new Dialer([hostPortOf(owner)], NEVER_MS, network.createClient);
    });

    // Without the event, RedisConnection would assume that the request was never sent, and so cannot have taken a lock.
    test('if unreachable, passes a waiting request to a connected node only after onReady', async () => {
        const driver = new ClusterDriver(dialer, 'seeds');
        const scriptCountsWhenReady: number[] = [];
        driver.start(NEVER_MS, { ...IGNORED_EVENTS, onReady: () => scriptCountsWhenReady.push(owner.countOf('eval')) });
        afterTest(() => driver.close());
        const run = (): Promise<unknown> => driver.eval({ text: '' }, [KEY], []).catch(() => 'failed');
        await run();
        const deliverMap = owner.withhold(SLOTS);
        owner.replies['eval'] = replyError(`MOVED ${SLOT} ${target.address}`);
        target.kill();
        assert.strictEqual(await run(), 'failed');
        // From now on, a connection attempt hangs. An attempt that has already been refused ends in the next turn.
        target.acceptsConnections = true;
        await nextTurn();
        assert.isFalse(driver.isReadyFor(KEY));

        const scriptCount = owner.countOf('eval');
        owner.replies['eval'] = owner.host;
        const call = run();
        // The map is unchanged and the owner is still connected, so neither of them causes the event.
        deliverMap();

        assert.strictEqual(await call, owner.host);
        assert.include(scriptCountsWhenReady, scriptCount);
    });

    test('is forgotten when the Cluster is replaced, even if the reply is newer than the map', () => {
        const replacement = network.addNode();
        const events = {
            ...IGNORED_EVENTS,
            onRefreshed: () => undefined,
            onClusterReplaced: () => undefined,
            refreshCredentials: () => Promise.resolve(),
        };
        const routingTable = new RoutingTable(dialer, events);
        afterTest(() => routingTable.close());
        const mapOf = (node: FakeNode): SlotMap =>
            SlotMap.parse(slotsReply([node]), dialer.locatorFor(hostPortOf(node)));
        const askedAt = monotonicNow() - 1;
        routingTable.onMapFound(mapOf(owner), askedAt);
        routingTable.noteMoved(SLOT, routingTable.findOrAddNode(hostPortOf(target)));

        routingTable.onMapFound(mapOf(replacement), askedAt);

        assert.strictEqual(routingTable.ownerOf(SLOT)?.address, replacement.address);
    });
});
