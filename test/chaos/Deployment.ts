import type { Settings } from '../support/locks';
import { waitFor } from '../support/waitFor';
import type { RedisNode } from './RedisNode';

const RECOVERY_TIMEOUT_MS = 60_000;

/** The servers of one topology. */
export interface Deployment {
    /** The connection settings for a lock client. */
    readonly settings: Settings;
    /** The servers that hold data. Only these are subjected to faults. */
    readonly nodes: readonly RedisNode[];
    /** The servers that can hold a key. Omitted if all of them can. */
    nodesOf?(key: string): readonly RedisNode[];
    readonly sentinels?: readonly RedisNode[];
    /** Present if a replica can take over. */
    readonly replication?: Replication;
}

export interface Replication {
    readonly replicasPerPrimary: number;
    /** Starts a planned failover. An unhealthy deployment may reject it. */
    switchOver(primary: RedisNode): Promise<unknown>;
    /** Promotes a replica of an unreachable primary. Omitted if the deployment does that automatically. */
    failOver?(): Promise<void>;
    /** Gives a node that has returned its current role. Omitted if the deployment does that automatically. */
    rejoin?(node: RedisNode): Promise<void>;
    /** Whether the Sentinels or Cluster nodes agree on all roles and suspect no node. */
    isConverged?(): Promise<boolean>;
}

export async function filterNodes(
    nodes: readonly RedisNode[],
    predicate: (node: RedisNode) => Promise<boolean>,
): Promise<RedisNode[]> {
    const matches = await Promise.all(nodes.map(predicate));
    return nodes.filter((_, index) => matches[index]);
}

/** Whether every primary has all its replicas online, and no failover is in progress. */
export async function isHealthy({ nodes, replication }: Deployment): Promise<boolean> {
    const replicaCount = replication?.replicasPerPrimary ?? 0;
    const isInSync = (info: string): boolean =>
        info.includes('role:master')
            ? info.split('state=online').length - 1 === replicaCount
            : info.includes('master_link_status:up');
    const infos = await Promise.all(nodes.map((node) => node.replicationInfo()));
    return infos.every(isInSync) && ((await replication?.isConverged?.()) ?? true);
}

export function waitForRecovery(deployment: Deployment): Promise<void> {
    return waitFor(() => isHealthy(deployment), true, RECOVERY_TIMEOUT_MS);
}
