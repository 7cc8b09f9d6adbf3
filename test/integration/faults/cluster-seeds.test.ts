import { assert } from 'chai';
import { Cluster } from 'ioredis';
import type { RedisLock } from '../../../src';
import { assertRejects } from '../../support/assertRejects';
import { openLock } from '../../support/locks';
import { recordClients } from '../../support/recordClients';
import { RedisServer } from '../../support/RedisServer';
import { TcpProxy } from '../../support/TcpProxy';
import { waitFor } from '../../support/waitFor';

const ALL_SLOTS = Array.from({ length: 16_384 }, (_, slot) => slot);
const CLUSTER = { 'options.topology': 'cluster' };
/** Its hash slot is not 0, which is the only slot of the seed. */
const KEY = 'key';
/** Nothing listens on this port. */
const CLOSED_PORT = 1;

/** Starts a node that serves these slots. Its Cluster is down whenever it knows of a slot without an owner. */
async function startNode(slots: readonly number[]): Promise<RedisServer> {
    const config = 'cluster-enabled yes\ncluster-node-timeout 60000\ncluster-announce-ip 127.0.0.1';
    const node = await RedisServer.start([], config);
    await node.client.cluster('ADDSLOTS', ...slots);
    return node;
}

function waitForState({ client }: RedisServer, state: 'ok' | 'fail'): Promise<void> {
    return waitFor(async () => (await client.cluster('INFO')).includes(`cluster_state:${state}`));
}

async function assertLocksOn({ client }: RedisServer, lock: RedisLock): Promise<void> {
    const { holderId } = await lock.acquire(null, KEY, { timeout: 60_000 });
    assert.strictEqual(await client.get(KEY), holderId);
}

suite('A Cluster whose only seed has died, while another node answers CLUSTERDOWN', () => {
    let seed: RedisServer;
    let survivor: RedisServer;
    let proxy: TcpProxy;

    setup(async () => {
        [seed, survivor] = await Promise.all([startNode([0]), startNode(ALL_SLOTS.slice(1))]);
        await seed.client.cluster('MEET', survivor.host, survivor.port);
        await Promise.all([waitForState(seed, 'ok'), waitForState(survivor, 'ok')]);
        proxy = await TcpProxy.start(seed.port);
    });

    /** Resolves when the client has found no working node, and has returned to the address of the seed. */
    async function killSeed(lock: RedisLock): Promise<void> {
        const id = await seed.client.cluster('MYID');
        await seed.stop();
        await survivor.client.cluster('FORGET', id);
        await waitForState(survivor, 'fail');
        const connections = proxy.connectionCount;
        await assertRejects(lock.tryAcquire(null, KEY), 'CONNECTION_FAILED');
        await waitFor(() => proxy.connectionCount > connections);
    }

    /** Resolves when the client has tried the seed, the survivor, and the seed again. */
    async function waitForFailedAttempts(): Promise<void> {
        await survivor.client.config('RESETSTAT');
        await waitFor(async () => (await survivor.client.info('commandstats')).includes('cmdstat_cluster'));
        const connections = proxy.connectionCount;
        await waitFor(() => proxy.connectionCount > connections);
    }

    test('is found again when the slots of the seed have been reassigned', async () => {
        const seeds = [proxy.port];
        const lock = await openLock({}, new Cluster(seeds, { lazyConnect: true }));
        await killSeed(lock);
        await waitForFailedAttempts();

        await survivor.client.cluster('ADDSLOTS', 0);

        await assertLocksOn(survivor, lock);
        assert.deepEqual(seeds, [proxy.port]);
    });

    test('is found again although a node without any slots has appeared at the address of the seed', async () => {
        const lock = await openLock({ ...proxy.settings, ...CLUSTER });
        const blank = await RedisServer.start([], 'cluster-enabled yes');
        await killSeed(lock);
        proxy.redirect(blank.port);
        await waitFor(async () => (await blank.client.info('commandstats')).includes('cmdstat_cluster'));

        await survivor.client.cluster('ADDSLOTS', 0);

        await assertLocksOn(survivor, lock);
    });

    test('is found again by a user who may not run CLUSTER INFO', async () => {
        const rules = ['on', '>secret', '~*', '&*', '+@all', '-cluster', '+cluster|slots'];
        for (const { client } of [seed, survivor]) await client.call('ACL', 'SETUSER', 'locks', ...rules);
        const credential = { 'credential.username': 'locks', 'credential.password': 'secret' };
        const lock = await openLock({ ...proxy.settings, ...CLUSTER, ...credential });
        await killSeed(lock);

        await survivor.client.cluster('ADDSLOTS', 0);

        await assertLocksOn(survivor, lock);
    });

    test('is left for the new Cluster to which the address of the seed leads later', async () => {
        const [lock, successor] = await Promise.all([
            openLock({ ...proxy.settings, ...CLUSTER }),
            startNode(ALL_SLOTS),
        ]);
        await killSeed(lock);
        await waitForFailedAttempts();

        proxy.redirect(successor.port);

        await assertLocksOn(successor, lock);
    });
});

suite('A Cluster whose only seed has died, while two other nodes answer CLUSTERDOWN', () => {
    // Each attempt starts from only one of the two nodes, so they must take turns for the client to find the second.
    test('is found again if only the second of those nodes survives', async () => {
        const [seed, lost, survivor] = await Promise.all([
            startNode([0]),
            startNode(ALL_SLOTS.slice(1, 8192)),
            startNode(ALL_SLOTS.slice(8192)),
        ]);
        for (const { host, port } of [lost, survivor]) await seed.client.cluster('MEET', host, port);
        await Promise.all([seed, lost, survivor].map((node) => waitForState(node, 'ok')));
        const deadIds = await Promise.all([seed, lost].map(({ client }) => client.cluster('MYID')));
        const proxy = await TcpProxy.start(seed.port);
        const lock = await openLock({ ...proxy.settings, ...CLUSTER });

        // The two nodes keep the dead seed in their slot map, so the client prefers it to them once they are down.
        await seed.stop();
        await Promise.all([lost.client.cluster('DELSLOTS', 1), survivor.client.cluster('DELSLOTS', 8192)]);
        await Promise.all([waitForState(lost, 'fail'), waitForState(survivor, 'fail')]);
        const connections = proxy.connectionCount;
        // These keys are on different nodes.
        await Promise.all(['a', 'b'].map((key) => assertRejects(lock.tryAcquire(null, key), 'CONNECTION_FAILED')));
        await waitFor(() => proxy.connectionCount > connections);

        await lost.stop();
        for (const id of deadIds) await survivor.client.cluster('FORGET', id);
        await survivor.client.cluster('FLUSHSLOTS');
        await survivor.client.cluster('ADDSLOTS', ...ALL_SLOTS);

        await assertLocksOn(survivor, lock);
    });
});

suite('A Cluster client that returns to its seeds because no node gives it the slot map', () => {
    for (const redirection of ['MOVED', 'ASK']) {
        test(`reconnects although a request gets the reply ${redirection} while it disconnects`, async () => {
            const [source, target] = await Promise.all([startNode(ALL_SLOTS.slice(1)), startNode([0])]);
            await source.client.cluster('MEET', target.host, target.port);
            await Promise.all([waitForState(source, 'ok'), waitForState(target, 'ok')]);
            const proxy = await TcpProxy.start(source.port);
            const natMap = { [`${source.host}:${source.port}`]: { host: proxy.host, port: proxy.port } };
            const original = new Cluster([target.port], { lazyConnect: true, natMap });
            const clients = recordClients(original);
            const lock = await openLock({ 'options.command_timeout': 3_600_000 }, original);
            const client = clients[0] ?? assert.fail();
            await lock.checkHealth(null);

            // The source redirects a request to the target, and the proxy withholds that reply.
            const [slot, sourceId, targetId] = await Promise.all([
                source.client.cluster('KEYSLOT', KEY),
                source.client.cluster('MYID'),
                target.client.cluster('MYID'),
            ]);
            const finishMigration = async (): Promise<void> => {
                for (const node of [target, source]) await node.client.cluster('SETSLOT', slot, 'NODE', targetId);
            };
            await target.client.cluster('SETSLOT', slot, 'IMPORTING', sourceId);
            await source.client.cluster('SETSLOT', slot, 'MIGRATING', targetId);
            if (redirection === 'MOVED') await finishMigration();
            await source.client.config('RESETSTAT');
            proxy.partitionAfter(`{${KEY}}:redirected`);
            let isSettled = false;
            void Promise.allSettled([lock.tryAcquire(null, `{${KEY}}:redirected`)]).then(() => (isSettled = true));
            await waitFor(async () => (await source.client.info('errorstats')).includes(`errorstat_${redirection}`));
            await finishMigration();

            // The client loses the target, and cannot read the slot map, because new connections to the source fail.
            proxy.partition(({ targetPort }) => targetPort === source.port);
            proxy.redirect(CLOSED_PORT);
            const disconnecting = new Promise((resolve) => client.once('disconnecting', resolve));
            await target.client.client('KILL', 'TYPE', 'NORMAL');
            await disconnecting;
            proxy.redirect(source.port);
            proxy.heal();

            await waitFor(() => isSettled);
            await assertLocksOn(target, lock);
        });
    }
});
