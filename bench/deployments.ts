import { once } from 'node:events';
import { isMainThread, parentPort, Worker, workerData } from 'node:worker_threads';
import { Redis } from 'ioredis';
import { RedisCluster } from '../test/support/RedisCluster';
import { RedisServer } from '../test/support/RedisServer';
import { TcpProxy } from '../test/support/TcpProxy';
import { waitFor } from '../test/support/waitFor';
import { USER_WITHOUT_PUBSUB, type Target } from './adapters';
import { median, sum } from './statistics';

const ONE_WAY_DELAY_MS = 1;
export const REDLOCK_NODES = 3;
const ROUND_TRIP_SAMPLES = 41;

/** The servers that a scenario runs against. They stop when the process exits. */
export interface Deployment {
    readonly target: Target;
    /** A direct connection to each server that lock clients use, for reading its statistics. */
    readonly admins: readonly Redis[];
}

export type DeploymentName = 'loopback' | 'network' | 'cluster' | 'replicated' | 'redlock';

export async function startDeployments(): Promise<Record<DeploymentName, Deployment>> {
    const { name, password } = USER_WITHOUT_PUBSUB;
    const server = await RedisServer.startForSuite([], `user ${name} on >${password} ~* +@all resetchannels`);
    const nodes = await Promise.all(Array.from({ length: REDLOCK_NODES - 1 }, () => RedisServer.startForSuite()));
    const proxyPort = await startDelayingProxy(server.port);
    return {
        loopback: deploymentOf('standalone', [server]),
        network: { target: { topology: 'standalone', ports: [proxyPort] }, admins: [server.client] },
        cluster: deploymentOf('cluster', (await RedisCluster.startForSuite()).servers),
        replicated: deploymentOf('standalone', [await startPrimaryWithReplica()]),
        redlock: deploymentOf('redlock', [server, ...nodes]),
    };
}

/** The median duration of a PING as lock clients see it, in ms. */
export async function measureRoundTrip({ target }: Deployment): Promise<number> {
    const redis = new Redis(target.ports[0] ?? 0, '127.0.0.1');
    const durations: number[] = [];
    while (durations.length < ROUND_TRIP_SAMPLES) {
        const sentAt = performance.now();
        await redis.ping();
        durations.push(performance.now() - sentAt);
    }
    redis.disconnect();
    return median(durations);
}

/** Reads a field of INFO from the first server. */
export async function readInfoField({ admins: [admin] }: Deployment, field: string): Promise<string> {
    return infoField((await admin?.info()) ?? '', field);
}

/** The CPU time that all servers together have used since they started, in µs. */
export async function readServerCpu({ admins }: Deployment): Promise<number> {
    const infos = await Promise.all(admins.map((admin) => admin.info('cpu')));
    const seconds = infos.flatMap((info) => [infoField(info, 'used_cpu_user'), infoField(info, 'used_cpu_sys')]);
    return 1e6 * sum(seconds.map(Number));
}

function infoField(info: string, field: string): string {
    return new RegExp(`^${field}:(.*)$`, 'm').exec(info)?.[1] ?? '';
}

function deploymentOf(topology: Target['topology'], servers: readonly RedisServer[]): Deployment {
    return {
        target: { topology, ports: servers.map(({ port }) => port) },
        admins: servers.map(({ client }) => client),
    };
}

async function startPrimaryWithReplica(): Promise<RedisServer> {
    const primary = await RedisServer.startForSuite(['--repl-diskless-sync-delay', '0']);
    await RedisServer.startForSuite(['--replicaof', primary.host, String(primary.port)]);
    await waitFor(async () => (await primary.client.info('replication')).includes('state=online'));
    await primary.waitForReplica();
    return primary;
}

/** The proxy has its own thread, so that it does not compete with the lock clients for the event loop. */
async function startDelayingProxy(targetPort: number): Promise<number> {
    const [port] = await once(new Worker(__filename, { workerData: targetPort }), 'message');
    return port as number;
}

async function runProxyThread(): Promise<void> {
    const proxy = await TcpProxy.startForSuite(workerData as number);
    proxy.delay(ONE_WAY_DELAY_MS);
    parentPort?.postMessage(proxy.port, []);
}

if (!isMainThread) void runProxyThread();
