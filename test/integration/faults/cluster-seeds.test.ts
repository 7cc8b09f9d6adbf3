import { assert } from 'chai';
import { Cluster } from 'ioredis';
import type { Redis } from 'ioredis';
import type { RedisLock } from '../../../src';
import { assertRejects } from '../../support/assertRejects';
import { APPEND, openConnection } from '../../support/connections';
import { afterTest } from '../../support/hooks';
import { openLock } from '../../support/locks';
import { recordClients } from '../../support/recordClients';
import { RedisServer } from '../../support/RedisServer';
import { TcpProxy } from '../../support/TcpProxy';
import { waitFor } from '../../support/waitFor';

const ALL_SLOTS = Array.from({ length: 16_384 }, (_, slot) => slot);
/** Keeps a client on a busy machine from forgetting a node whose slot map arrives late. */
const PATIENT = { 'options.connect_timeout': 120_000 };
const CLUSTER = { 'options.topology': 'cluster', ...PATIENT };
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
        const lock = await openLock(PATIENT, new Cluster(seeds, { lazyConnect: true }));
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

    test('is left for a new Cluster that is found through SRV records and a custom dnsLookup', async () => {
        const original = new Cluster([{ host: 'service.invalid' }], {
            lazyConnect: true,
            useSRVRecords: true,
            resolveSrv: (_hostname, callback) =>
                setImmediate(callback, null, [{ name: 'node.invalid', port: proxy.port, priority: 1, weight: 1 }]),
            dnsLookup: (_hostname, callback) => callback(null, proxy.host),
        });
        const [lock, successor] = await Promise.all([openLock(PATIENT, original), startNode(ALL_SLOTS)]);
        await killSeed(lock);
        await waitForFailedAttempts();

        proxy.redirect(successor.port);

        await assertLocksOn(successor, lock);
    });

    /** Opens a lock that knows the survivor by this host, and returns it with the Cluster client that it uses. */
    async function openRecordedLock(host: string): Promise<[RedisLock, Cluster]> {
        const natMap = { [`${survivor.host}:${survivor.port}`]: { host, port: survivor.port } };
        const original = new Cluster([proxy.port], {
            lazyConnect: true,
            natMap,
            dnsLookup: (_hostname, callback) => callback(null, survivor.host),
        });
        const clients = recordClients(original);
        const lock = await openLock(PATIENT, original);
        return [lock, clients[0] ?? assert.fail()];
    }

    /** Resolves when the client has had time to try both the seed and the survivor's address, or has connected. */
    async function waitForRoundOfAttempts(client: Cluster): Promise<void> {
        let attempts = 0;
        client.on('connecting', () => (attempts += 1));
        await waitFor(() => attempts > 2 || client.status === 'ready');
    }

    for (const host of ['127.0.0.1', 'localhost']) {
        test(`is not confused with another Cluster that later gets the address of that node on ${host}`, async () => {
            const [[lock, client], successor] = await Promise.all([openRecordedLock(host), startNode(ALL_SLOTS)]);
            await killSeed(lock);
            await survivor.kill();
            await waitForRoundOfAttempts(client);

            // The server restarts without its data, as the only node of another Cluster.
            await survivor.restart();
            await survivor.client.cluster('ADDSLOTS', ...ALL_SLOTS);
            await waitForState(survivor, 'ok');
            await waitForRoundOfAttempts(client);
            proxy.redirect(successor.port);

            await assertLocksOn(successor, lock);
        });
    }

    test('is found again although that node has answered with errors in the meantime', async () => {
        const [lock, client] = await openRecordedLock(survivor.host);
        await killSeed(lock);
        await survivor.client.call('ACL', 'SETUSER', 'default', '-cluster');
        await waitForRoundOfAttempts(client);

        await survivor.client.call('ACL', 'SETUSER', 'default', '+cluster');
        await survivor.client.cluster('ADDSLOTS', 0);

        await waitFor(() => client.status, 'ready');
        await assertLocksOn(survivor, lock);
    });
});

suite('A Cluster whose seeds have died, while two other nodes answer CLUSTERDOWN', () => {
    let seed: RedisServer;
    let first: RedisServer;
    let second: RedisServer;
    let proxy: TcpProxy;
    let ids: Map<RedisServer, string>;

    setup(async () => {
        [seed, first, second] = await Promise.all([
            startNode([0]),
            startNode(ALL_SLOTS.slice(1, 8192)),
            startNode(ALL_SLOTS.slice(8192)),
        ]);
        for (const { host, port } of [first, second]) await seed.client.cluster('MEET', host, port);
        await Promise.all([seed, first, second].map((node) => waitForState(node, 'ok')));
        ids = new Map();
        for (const node of [seed, first, second]) ids.set(node, await node.client.cluster('MYID'));
        proxy = await TcpProxy.start(seed.port);
    });

    /** Resolves when the client has found no working node, and has returned to the address of the seed. */
    async function killSeed(request: (key: string) => Promise<unknown>): Promise<void> {
        // The two nodes keep the dead seed in their slot map, so the client prefers it to them once they are down.
        await seed.stop();
        await Promise.all([first.client.cluster('DELSLOTS', 1), second.client.cluster('DELSLOTS', 8192)]);
        await Promise.all([waitForState(first, 'fail'), waitForState(second, 'fail')]);
        const connections = proxy.connectionCount;
        // These keys are on different nodes.
        await Promise.all(['a', 'b'].map((key) => assertRejects(request(key), 'CONNECTION_FAILED')));
        await waitFor(() => proxy.connectionCount > connections);
    }

    async function assignAllSlots(survivor: RedisServer): Promise<void> {
        for (const [node, id] of ids) if (node !== survivor) await survivor.client.cluster('FORGET', id);
        await survivor.client.cluster('FLUSHSLOTS');
        await survivor.client.cluster('ADDSLOTS', ...ALL_SLOTS);
    }

    // With one seed, each attempt starts from only one of the two nodes. They must take turns for the client to find
    // the second.
    test('is found again if only the second of those nodes survives', async () => {
        const lock = await openLock({ ...proxy.settings, ...CLUSTER });
        await killSeed((key) => lock.tryAcquire(null, key));

        await first.stop();
        await assignAllSlots(second);

        await assertLocksOn(second, lock);
    });

    // With two seeds, an attempt starts from both nodes.
    test('is found again if one of those nodes dies during an attempt, while the other has a subscriber', async () => {
        const otherProxy = await TcpProxy.start(seed.port);
        const original = new Cluster([proxy.port, otherProxy.port], { lazyConnect: true });
        const clients = recordClients(original);
        const { connection } = await openConnection({ ...PATIENT, 'options.command_timeout': 60_000 }, original);
        const client = clients[0] ?? assert.fail();
        await killSeed((key) => connection.run(APPEND, [key], ['refused']));

        // An attempt now asks the second node before the first, and a subscriber chooses the first.
        const { random } = Math;
        Math.random = () => 0;
        afterTest(() => (Math.random = random));
        await new Promise<void>((resolve) => {
            client.on('+node', function pauseSecond({ options }: Redis) {
                if (options.port !== second.port) return;
                client.off('+node', pauseSecond);
                second.pause();
                resolve();
            });
        });
        // Subscribing makes the client ask the first node for its state. The reply to PING follows that answer.
        void connection.subscribe('channel', () => undefined);
        const node = client.nodes().find(({ options }) => options.port === first.port);
        await Promise.allSettled([node?.ping()]);
        await second.stop();
        await assignAllSlots(first);

        await waitFor(() => client.status, 'ready');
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
