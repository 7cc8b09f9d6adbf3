import { setTimeout as sleep } from 'node:timers/promises';
import { ACQUIRE, RELEASE, RENEW, TRANSFER } from '../../src/store/redis/scripts';
import { waitFor } from '../support/waitFor';
import { filterNodes, type Deployment } from './Deployment';
import type { Network } from './Network';
import type { RedisNode } from './RedisNode';
import type { Worker } from './Worker';

/** What a fault acts on. */
export interface FaultContext {
    readonly deployment: Deployment;
    readonly network: Network;
    /** The affected server. Unless faults are concurrent, a fault that targets a primary always gets one. */
    readonly node: RedisNode;
    readonly worker: Worker;
    /** A random duration, for the faults that have none of their own. */
    readonly durationMs: number;
    /** A random one-way delay, for the faults that involve replication lag. */
    readonly lagMs: number;
    /** The longest TTL of the workload. */
    readonly ttlMs: number;
}

export interface Fault {
    readonly name: string;
    readonly target: 'worker' | 'server' | 'primary';
    /** The fault applies only to deployments with replicas. */
    readonly needsReplicas?: true;
    /** The fault reconfigures the whole network, so it cannot be combined with others. */
    readonly usesNetwork?: true;
    /** The fault applies only where the workers have network namespaces. */
    readonly needsNamespaces?: true;
    /** Every client and server keeps its state, and can therefore release what it has. So no key has to expire. */
    readonly strandsNoLocks?: true;
    /** Unless faults are concurrent, no other fault follows for this long, because it would explain a late effect. */
    readonly quietMs?: number;
    /** If the fault is brief, it costs no lease and no job. See {@link SURVIVABLE_FAULTS}. */
    readonly isSurvivable?: true;
    /** Injects the fault, and resolves once its cause has been removed. */
    inject(context: FaultContext): Promise<unknown>;
}

/** How long replication lags before the failover starts. */
const LAG_BUILDUP_MS = 1500;
const FAILOVER_TIMEOUT_MS = 60_000;
/**
 * The client gives up its socket after `command_timeout`. Linux retransmits the unacknowledged requests about 6.5 and
 * 13 s after the loss began, so they would arrive long after the client has reconnected and rolled them back.
 */
const PACKET_LOSS_MS = 7000;
const QUIET_AFTER_PACKET_LOSS_MS = 9000;
/** The client resends a refused request until `command_timeout`. The refusals must outlast that for a renewal to fail. */
const REFUSED_WRITES_MS = 4000;
const LOST_REPLY_INTERVAL_MS = 500;
/** The keys of a paused worker expire within one TTL. The rest of the pause lets other workers acquire them. */
const LONG_PAUSE_TTLS = 1.5;

/**
 * A sequential run begins with packet loss or, without network namespaces, with the long pause. Both outlast the default
 * TTL, so even a short run checks that a lease ends before its key expires.
 */
export const FAULTS: readonly Fault[] = [
    {
        name: 'packet loss',
        target: 'worker',
        needsNamespaces: true,
        strandsNoLocks: true,
        quietMs: QUIET_AFTER_PACKET_LOSS_MS,
        inject: ({ worker }) => losePackets(worker, PACKET_LOSS_MS),
    },
    {
        name: 'long worker pause',
        target: 'worker',
        strandsNoLocks: true,
        inject: ({ ttlMs, worker }) => pause(worker, LONG_PAUSE_TTLS * ttlMs),
    },
    {
        name: 'worker pause',
        isSurvivable: true,
        target: 'worker',
        strandsNoLocks: true,
        inject: ({ durationMs, worker }) => pause(worker, durationMs),
    },
    { name: 'worker crash', target: 'worker', inject: crashWorker },
    {
        name: 'worker partition',
        isSurvivable: true,
        target: 'worker',
        usesNetwork: true,
        strandsNoLocks: true,
        inject: partitionWorker,
    },
    {
        name: 'server pause',
        isSurvivable: true,
        target: 'server',
        inject: ({ durationMs, node }) => pause(node.server, durationMs),
    },
    { name: 'server crash', isSurvivable: true, target: 'server', inject: crashServer },
    {
        name: 'connection reset',
        isSurvivable: true,
        target: 'server',
        strandsNoLocks: true,
        inject: ({ node }) => node.dropConnections('normal'),
    },
    {
        name: 'subscription reset',
        isSurvivable: true,
        target: 'server',
        strandsNoLocks: true,
        inject: ({ node }) => node.dropConnections('pubsub'),
    },
    { name: 'empty restart', target: 'primary', inject: restartEmpty },
    {
        name: 'empty restart, holder partitioned',
        target: 'primary',
        usesNetwork: true,
        inject: (context) =>
            Promise.all([partitionWorker({ ...context, durationMs: context.ttlMs }), restartEmpty(context)]),
    },
    { name: 'planned failover', isSurvivable: true, target: 'primary', needsReplicas: true, inject: switchOver },
    {
        name: 'planned failover, lagging',
        target: 'primary',
        needsReplicas: true,
        usesNetwork: true,
        inject: switchOverWithLag,
    },
    { name: 'primary crash, lagging', target: 'primary', needsReplicas: true, usesNetwork: true, inject: crashWithLag },
    { name: 'split brain', target: 'primary', needsReplicas: true, usesNetwork: true, inject: splitBrain },
];

/** A lease with this TTL survives an outage of nearly 10 s: enough for a brief fault, a failover and a reconnect. */
export const SURVIVABLE_TTL_MS = 15_000;

/**
 * The faults that every lease and every job must survive, according to docs/guarantees.md. They lose no data, given the
 * AOF and `options.replicas`, and they end well within two thirds of the TTL. The other faults do not qualify: an empty
 * restart loses the locks of jobs, and a split brain or a lagging or missing replica can block renewals for too long.
 */
export const SURVIVABLE_FAULTS: readonly Fault[] = [
    // This fault comes first, because all long holds begin with the run. It then hits the first renewal of each.
    {
        name: 'refused writes',
        target: 'primary',
        strandsNoLocks: true,
        // A reconnect renews all leases. It would save a lease whose failed renewal the client has not retried.
        quietMs: (2 / 3) * SURVIVABLE_TTL_MS,
        inject: refuseWrites,
    },
    { name: 'lost replies', target: 'server', usesNetwork: true, strandsNoLocks: true, inject: loseReplies },
    {
        name: 'brief packet loss',
        target: 'worker',
        needsNamespaces: true,
        strandsNoLocks: true,
        inject: ({ durationMs, worker }) => losePackets(worker, durationMs),
    },
    ...FAULTS.filter(({ isSurvivable }) => isSurvivable),
];

/** Requests fail although their connections stay open. All servers refuse, because Redlock would outvote one. */
async function refuseWrites({ deployment: { nodes } }: FaultContext): Promise<void> {
    const requireReplicas = (count: number): Promise<unknown> =>
        Promise.all(nodes.map(({ server }) => server.client.config('SET', 'min-replicas-to-write', count)));
    await requireReplicas(nodes.length);
    await sleep(REFUSED_WRITES_MS);
    await requireReplicas(0);
}

/** Makes clients resend scripts that have already run. A reset at a random moment rarely hits the rarer scripts. */
async function loseReplies({ network }: FaultContext): Promise<void> {
    for (const { sha } of [TRANSFER, RENEW, RELEASE, ACQUIRE]) {
        network.resetOnReplyTo(sha);
        await sleep(LOST_REPLY_INTERVAL_MS);
    }
}

async function pause(process: { pause(): void; resume(): void }, durationMs: number): Promise<void> {
    process.pause();
    await sleep(durationMs);
    process.resume();
}

async function losePackets(worker: Worker, durationMs: number): Promise<void> {
    worker.namespace?.dropPackets();
    await sleep(durationMs);
    worker.namespace?.deliverPackets();
}

async function crashWorker({ durationMs, worker }: FaultContext): Promise<void> {
    await worker.kill();
    await sleep(durationMs);
    worker.restart();
}

async function partitionWorker({ durationMs, network, worker }: FaultContext): Promise<void> {
    network.isolate([worker.address]);
    await sleep(durationMs);
    network.heal();
}

/** The server comes back with its data, before or after a failover. */
async function crashServer(context: FaultContext): Promise<void> {
    await context.node.server.kill();
    await sleep(context.durationMs);
    await restart(context);
}

/** The server comes back too quickly for a failover, so it also wipes its replicas. */
async function restartEmpty(context: FaultContext): Promise<void> {
    await context.node.server.kill();
    context.node.deleteData();
    await restart(context);
}

async function restart({ deployment, node }: FaultContext): Promise<void> {
    await node.server.restart();
    await deployment.replication?.rejoin?.(node);
}

async function switchOver({ deployment, node }: FaultContext): Promise<void> {
    await deployment.replication?.switchOver(node);
}

async function switchOverWithLag(context: FaultContext): Promise<void> {
    const replicas = await replicasOf(context);
    await delayReplication(context, replicas);
    await switchOver(context);
    await waitForPromotion(replicas);
    context.network.heal();
}

async function crashWithLag(context: FaultContext): Promise<void> {
    const replicas = await replicasOf(context);
    await delayReplication(context, replicas);
    await context.node.server.kill();
    await context.deployment.replication?.failOver?.();
    await waitForPromotion(replicas);
    context.network.heal();
    // Let the new primary serve without the old one for a while.
    await sleep(context.ttlMs / 2);
    await restart(context);
}

/** Isolates the primary together with one worker, which keeps using it while the other workers move to its successor. */
async function splitBrain(context: FaultContext): Promise<void> {
    const { deployment, network, node, ttlMs, worker } = context;
    const replicas = await replicasOf(context);
    network.isolate([node.address, worker.address]);
    await deployment.replication?.failOver?.();
    await waitForPromotion(replicas);
    await sleep(ttlMs);
    network.heal();
    await deployment.replication?.rejoin?.(node);
}

function replicasOf({ deployment, node }: FaultContext): Promise<RedisNode[]> {
    return filterNodes(deployment.nodes, (candidate) => candidate.isReplicaOf(node));
}

/** Delays the replication stream of the primary, and lets a backlog build up. */
async function delayReplication({ lagMs, node }: FaultContext, replicas: readonly RedisNode[]): Promise<void> {
    node.proxy.delay(lagMs, (route) => replicas.some(({ address }) => address === route.sourceAddress));
    await sleep(LAG_BUILDUP_MS);
}

function waitForPromotion(replicas: readonly RedisNode[]): Promise<void> {
    const isPromoted = async (): Promise<boolean> =>
        (await filterNodes(replicas, (node) => node.isPrimary())).length > 0;
    return waitFor(isPromoted, true, FAILOVER_TIMEOUT_MS);
}
