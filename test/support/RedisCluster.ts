import { connectionSettings, type Settings } from './locks';
import { debugCommandConfig, RedisServer } from './RedisServer';
import { waitFor } from './waitFor';

const SLOTS = 16_384;

/** The long node timeout prevents spontaneous failovers on a busy machine; tests trigger failovers explicitly. */
const CONFIG = `
    cluster-enabled yes
    cluster-node-timeout 60000
    cluster-require-full-coverage no
    repl-diskless-sync-delay 0`;

/** A Redis Cluster of three primaries and one spare node without slots. The suite must stop it. */
export class RedisCluster {
    private constructor(readonly servers: readonly RedisServer[]) {}

    static async startForSuite(): Promise<RedisCluster> {
        const config = `${CONFIG}\n${debugCommandConfig()}`;
        const servers = await Promise.all([1, 2, 3, 4].map(() => RedisServer.startForSuite([], config)));
        const slots = Array.from({ length: SLOTS }, (_, slot) => slot);
        for (const [index, { client }] of servers.slice(0, 3).entries()) {
            await client.cluster('SET-CONFIG-EPOCH', index + 1);
            await client.cluster('ADDSLOTS', ...slots.splice(0, Math.ceil(SLOTS / 3)));
        }
        const cluster = new RedisCluster(servers);
        await cluster.#meet();
        return cluster;
    }

    /** Settings that connect a lock client to this cluster. */
    get settings(): Settings {
        return { ...connectionSettings(this.servers), 'options.topology': 'cluster' };
    }

    /** Finds the primary that serves a key. */
    async primaryOf(key: string): Promise<RedisServer> {
        let primary: RedisServer | undefined;
        // During a failover, each node can redirect the request at the moment at which it is asked.
        await waitFor(async () => {
            for (primary of this.servers) {
                if (typeof (await primary.client.exists(key).catch(() => 'MOVED')) === 'number') return true;
            }
            return false;
        });
        return primary as RedisServer;
    }

    /** Turns the spare node into a replica, and waits until every node has seen the change. */
    async replicate(primary: RedisServer): Promise<RedisServer> {
        const replica = this.servers.at(-1) as RedisServer;
        await replica.client.cluster('REPLICATE', await primary.client.cluster('MYID'));
        await waitFor(async () => {
            const views = await Promise.all(this.servers.map(({ client }) => client.cluster('NODES')));
            return views.every((view) => String(view).includes('slave'));
        });
        return replica;
    }

    /**
     * Migrates a key's slot to another primary.
     *
     * @param midway runs after the key has moved, while the slot's other keys are still on the source node
     */
    async move(key: string, to: RedisServer, midway: () => Promise<void>): Promise<void> {
        const { client } = await this.primaryOf(key);
        const [slot, fromId, toId] = await Promise.all([
            client.cluster('KEYSLOT', key),
            client.cluster('MYID'),
            to.client.cluster('MYID'),
        ]);
        await to.client.cluster('SETSLOT', slot, 'IMPORTING', fromId);
        await client.cluster('SETSLOT', slot, 'MIGRATING', toId);
        await client.migrate(to.host, to.port, key, 0, 5000);
        await midway();
        for (const other of await client.cluster('GETKEYSINSLOT', slot, 100)) {
            await client.migrate(to.host, to.port, other, 0, 5000);
        }
        for (const server of [to, ...this.servers]) {
            const [role] = await server.client.role();
            if (role === 'master') await server.client.cluster('SETSLOT', slot, 'NODE', toId);
        }
    }

    async stop(): Promise<void> {
        await Promise.all(this.servers.map((server) => server.stop()));
    }

    /** Joins the nodes and waits until they agree on membership and slot assignment. */
    async #meet(): Promise<void> {
        for (const { host, port } of this.servers) await this.servers[0]?.client.cluster('MEET', host, port);
        const known = `cluster_known_nodes:${this.servers.length}`;
        const isReady = async ({ client }: RedisServer): Promise<boolean> => {
            const info = await client.cluster('INFO');
            // Without full coverage, the state is `ok` even while a node has not heard of some slots.
            return ['cluster_state:ok', `cluster_slots_assigned:${SLOTS}`, known].every((line) => info.includes(line));
        };
        await waitFor(async () => !(await Promise.all(this.servers.map(isReady))).includes(false));
    }
}
