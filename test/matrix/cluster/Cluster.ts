import assert from 'node:assert';
import { setTimeout as sleep } from 'node:timers/promises';
import { guardKey, TAGS } from '../keys';
import { PORT } from '../network';
import { all, every, until } from '../steps';
import { Node, type NodeOptions } from './Node';

const SLOT_COUNT = 16_384;
const RESTART_DOWNTIME_MS = 2000;

export interface ClusterOptions extends NodeOptions {
    /** The total number of replicas, which are assigned to the primaries in turn. The default is 0. */
    readonly replicas?: number;
}

/** A real Cluster, and what an operator can do to it. Each operation resolves only when it has taken effect. */
export class Cluster {
    #members: Node[];

    /** `primaries` and `replicas` are the roles at the start. A failover does not change these lists. */
    private constructor(
        readonly primaries: readonly Node[],
        readonly replicas: readonly Node[],
    ) {
        this.#members = [...primaries, ...replicas];
    }

    static async start(primaryCount: number, options: ClusterOptions): Promise<Cluster> {
        const nodes = Array.from({ length: primaryCount + (options.replicas ?? 0) }, () => new Node(options));
        const cluster = new Cluster(nodes.slice(0, primaryCount), nodes.slice(primaryCount));
        await all(nodes, (node) => node.start());
        await all(nodes, (node, index) => node.call(`cluster set-config-epoch ${index + 1}`));
        await all(cluster.primaries, (node, index) => node.call(`cluster addslotsrange ${cluster.slotRange(index)}`));
        await cluster.meet();
        await all(cluster.replicas, (node, index) => cluster.#replicate(node, cluster.primary(index % primaryCount)));
        await cluster.waitUntilHealthy();
        return cluster;
    }

    /** Starts three primaries. Each node has its guard keys on disk, so they survive a failover and a restart. */
    static async startWithGuards(options: ClusterOptions = {}): Promise<Cluster> {
        const cluster = await Cluster.start(TAGS.length, options);
        await all(TAGS, (tag, index) => cluster.primary(index).holdGuards(tag));
        const keyCount = await cluster.primary(0).client.dbsize();
        await all(cluster.running, async ({ client }) => {
            await until('the guard keys are replicated', async () => (await client.dbsize()) === keyCount);
            await until('the guard keys are saved', async () => (await client.save()) === 'OK');
        });
        return cluster;
    }

    get running(): Node[] {
        return this.#members.filter((node) => node.isRunning);
    }

    primary(index: number): Node {
        return this.primaries[index] ?? assert.fail(`There is no primary ${index}.`);
    }

    replica(index: number): Node {
        return this.replicas[index] ?? assert.fail(`There is no replica ${index}.`);
    }

    /** The first and the last slot that a primary has at the start, as arguments for ADDSLOTSRANGE. */
    slotRange(index: number): string {
        const share = Math.ceil(SLOT_COUNT / this.primaries.length);
        return `${index * share} ${Math.min(SLOT_COUNT, (index + 1) * share) - 1}`;
    }

    /** Introduces all nodes to each other, as a Kubernetes operator does after addresses have changed. */
    meet(): Promise<void> {
        return until('all nodes know each other', () =>
            every(this.running, async (node) => {
                const known = await node.call('cluster nodes');
                const missing = this.running.filter((peer) => !known.includes(`${peer.id} ${peer.host}:`));
                await all(missing, (peer) => node.meet(peer));
                return missing.length === 0;
            }),
        );
    }

    /** Waits until all running members are up and agree on the primaries, which run at the announced addresses. */
    waitUntilHealthy(): Promise<void> {
        return until('the Cluster is healthy', async () => {
            const { running } = this;
            if (!(await every(running, (node) => node.says('cluster info', 'cluster_state:ok')))) return false;
            const maps = await all(running, async ({ client }) =>
                (await client.cluster('SLOTS')).map(([slot, , owner]) => ({ slot, host: owner?.[0], id: owner?.[2] })),
            );
            return (
                new Set(maps.map((map) => JSON.stringify(map))).size === 1 &&
                maps.flat().every(({ host, id }) => running.some((node) => node.id === id && node.host === host))
            );
        });
    }

    /** Adds a replica of `primary`, or else a primary without slots. */
    async add(primary?: Node): Promise<Node> {
        const node = await new Node().start();
        this.#members.push(node);
        await this.meet();
        await (primary === undefined ? this.waitUntilHealthy() : this.#replicate(node, primary));
        return node;
    }

    /** The removed node keeps running, empty, as it does after `redis-cli --cluster del-node`. */
    async remove(node: Node): Promise<void> {
        this.#members = this.#members.filter((member) => member !== node);
        await all(this.running, (member) => member.forget(node));
        await node.call('cluster reset soft');
        await until('the removed node is empty', async () => (await node.call('cluster slots')) === '');
    }

    /** Cuts a node off from the Cluster bus, which must be relayed. Clients can still reach the node. */
    async cutOff(node: Node): Promise<void> {
        this.#members = this.#members.filter((member) => member !== node);
        for (const member of this.#members) {
            member.relay.block(node.host);
            node.relay.block(member.host);
        }
        await node.waitForState('fail');
    }

    async waitForPromotion(replica: Node): Promise<void> {
        await until('the replica is promoted', () => replica.says('role', 'master'));
        await this.waitUntilHealthy();
    }

    async failOver(replica: Node): Promise<void> {
        await replica.call('cluster failover');
        await this.waitForPromotion(replica);
    }

    /** Restarts all running members at once, at these addresses or else at their own. */
    async restart(hosts: readonly string[] = []): Promise<void> {
        const nodes = this.running;
        await all(nodes, (node) => node.kill());
        await sleep(RESTART_DOWNTIME_MS);
        await all(nodes, (node, index) => node.start(hosts[index]));
        await this.meet();
    }

    /** Makes the source reply ASK for new keys with this hash tag, and returns their slot. */
    async beginMigration(tag: string, source: Node, target: Node): Promise<number> {
        const slot = await source.client.cluster('KEYSLOT', tag);
        await target.call(`cluster setslot ${slot} importing ${source.id}`);
        await source.call(`cluster setslot ${slot} migrating ${target.id}`);
        return slot;
    }

    /** Moves the slot of a hash tag, whether or not its migration has begun. */
    async migrate(tag: string, source: Node, target: Node): Promise<void> {
        const slot = await this.beginMigration(tag, source, target);
        await until('the slot is empty', async () => {
            const keys = await source.client.cluster('GETKEYSINSLOT', slot, 1000);
            if (keys.length === 0) return true;
            await source.client.call('migrate', target.host, PORT, '', 0, 5000, 'replace', 'keys', ...keys);
            return false;
        });
        for (const node of new Set([target, source, ...this.running])) {
            await node.call(`cluster setslot ${slot} node ${target.id}`);
        }
        await until('the slot has moved', () => target.says(`exists ${guardKey(tag, 0)}`, '1'));
    }

    async #replicate(replica: Node, primary: Node): Promise<void> {
        await replica.call(`cluster replicate ${primary.id}`);
        await until('the replica is in sync', () => replica.says('info replication', 'master_link_status:up'));
        await until('the replica is in every slot map', () =>
            every(this.running, (node) => node.says('cluster slots', replica.id)),
        );
    }
}
