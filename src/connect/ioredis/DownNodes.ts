import { outsideCallerContext } from '../../util/asyncContext';
import { monotonicNow } from '../../util/time';
import { isClusterDownReply, isReplyError } from '../failures';
import { clusterAddressOf } from './RedisClient';
import type { ClusterClient, NodeClient } from './RedisClient';

/** The cause that is reported for a node that is down. */
export const CLUSTER_DOWN = 'the node reports that its Cluster is down (CLUSTERDOWN)';

/** However many requests a node refuses, they cause at most one question about its state in this time. */
const MIN_CHECK_INTERVAL_MS = 1000;

/** However many nodes are down, they cause at most one refresh of the slot map in this time. */
const MIN_REFRESH_INTERVAL_MS = 500;

/** What a node says about its Cluster. It is `unknown` if the node denies `CLUSTER INFO`. */
type ClusterState = 'ok' | 'down' | 'unknown';

interface NodeRecord {
    readonly onDown: () => void;
    isDown: boolean;
    nextCheckAt: number;
}

/**
 * Knows the Cluster nodes that still answer, but report that their Cluster is down, and finds their successors.
 *
 * For example, a primary loses the Cluster bus, and the other nodes promote its replica. The old primary never learns
 * of that. It sends no redirection and closes no connection, which are the two signs by which a client otherwise
 * notices a failover. Its slot map is out of date, and it relays no notifications. A node that was removed with
 * `del-node` behaves in the same way.
 */
export class DownNodes {
    readonly #cluster: ClusterClient;
    readonly #records = new WeakMap<NodeClient, NodeRecord>();
    #nextRefreshAt = -Infinity;

    constructor(cluster: ClusterClient) {
        this.#cluster = cluster;
    }

    /** @param onDown called when {@link suspect} finds that the node is down, possibly more than once */
    watch(node: NodeClient, onDown: () => void): void {
        this.#records.set(node, { onDown, isDown: false, nextCheckAt: -Infinity });
        // This hook sees every error reply, also those that ioredis handles by itself.
        const { reconnectOnError } = node.options;
        node.options.reconnectOnError = (error) => {
            if (isClusterDownReply(error)) void this.#investigate(node, true);
            return reconnectOnError?.(error) ?? false;
        };
        // The slot map is read, and the channel is subscribed, through a duplicate of a random node. If that node is
        // down, another one takes its place.
        const duplicate = node.duplicate.bind(node);
        node.duplicate = (overrides) =>
            (this.has(node) ? this.#workingPrimary()?.duplicate(overrides) : undefined) ?? duplicate(overrides);
    }

    /** Whether the node was down when it was last asked. */
    has(node: NodeClient): boolean {
        return this.#records.get(node)?.isDown ?? false;
    }

    /** Asks the node of a subscriber for its state in the background, unless it has been asked a moment ago. */
    suspect(subscriber: NodeClient): void {
        const node = this.#nodeOf(subscriber);
        // A waiting call raises the suspicion, but the outage that may follow belongs to the whole client.
        if (node !== undefined) void outsideCallerContext(() => this.#investigate(node, false));
    }

    /** Whether the node of a subscriber is down or has left the slot map, while another node could take its place. */
    isStranded(subscriber: NodeClient): boolean {
        const node = this.#nodeOf(subscriber);
        return (node === undefined || this.has(node)) && this.#workingPrimary() !== undefined;
    }

    /** Resolves if the node answers and is not down. Otherwise it looks for a successor, and rejects. */
    async confirmUp(node: NodeClient): Promise<void> {
        const isDown = (await readState(node)) === 'down';
        this.#record(node, isDown);
        if (isDown) throw new Error(CLUSTER_DOWN);
    }

    /** A refusal alone is no proof, because a working node also answers CLUSTERDOWN for a slot that has no owner. */
    async #investigate(node: NodeClient, hasRefused: boolean): Promise<void> {
        const record = this.#records.get(node);
        if (record === undefined || monotonicNow() < record.nextCheckAt) return;
        record.nextCheckAt = monotonicNow() + MIN_CHECK_INTERVAL_MS;
        // A broken connection is reported by the events of the node.
        const state = await readState(node).catch(() => undefined);
        if (state === undefined) return;
        const isDown = state === 'down' || (state === 'unknown' && hasRefused);
        this.#record(node, isDown);
        if (isDown) record.onDown();
    }

    #record(node: NodeClient, isDown: boolean): void {
        const record = this.#records.get(node);
        if (record !== undefined) record.isDown = isDown;
        if (!isDown || this.#cluster.status !== 'ready' || monotonicNow() < this.#nextRefreshAt) return;
        this.#nextRefreshAt = monotonicNow() + MIN_REFRESH_INTERVAL_MS;
        void refreshSlots(this.#cluster);
    }

    #nodeOf(subscriber: NodeClient): NodeClient | undefined {
        return this.#cluster.nodes('all').find((node) => clusterAddressOf(node) === clusterAddressOf(subscriber));
    }

    #workingPrimary(): NodeClient | undefined {
        const candidates = this.#cluster.nodes('master').filter((node) => !this.has(node));
        return candidates[Math.floor(Math.random() * candidates.length)];
    }
}

/** Reads the slot map again. Never rejects. */
export async function refreshSlots(cluster: ClusterClient): Promise<void> {
    const error = await new Promise((resolve) => cluster.refreshSlotsCache(resolve));
    // No known node answers, for example because all pods have new addresses. Start again from the seeds.
    if (error && cluster.status === 'ready') cluster.disconnect(true);
}

async function readState(node: NodeClient): Promise<ClusterState> {
    try {
        return String(await node.call('cluster', 'info')).includes('cluster_state:fail') ? 'down' : 'ok';
    } catch (error) {
        if (!isReplyError(error)) throw error;
        // This rejects if the node has refused for another reason than the command, such as a wrong password.
        await node.call('ping');
        return 'unknown';
    }
}
