import { once } from 'node:events';
import { isMainThread, parentPort, Worker, workerData } from 'node:worker_threads';
import { Redis } from 'ioredis';
import { RedisServer } from '../test/support/RedisServer';
import { TcpProxy } from '../test/support/TcpProxy';
import { waitFor } from '../test/support/waitFor';
import { median } from './statistics';

const ONE_WAY_DELAY_MS = 1;
export const REDLOCK_NODES = 3;
const ROUND_TRIP_SAMPLES = 41;

/** The servers that a scenario runs against. They stop when the process exits. */
export interface Deployment {
    /** The ports that lock clients connect to. */
    readonly ports: readonly number[];
    /** A direct connection to the first server, for reading its statistics. */
    readonly admin: Redis;
}

export type DeploymentName = 'loopback' | 'network' | 'replicated' | 'redlock';

export async function startDeployments(): Promise<Record<DeploymentName, Deployment>> {
    const server = await RedisServer.startForSuite();
    const nodes = await Promise.all(Array.from({ length: REDLOCK_NODES - 1 }, () => RedisServer.startForSuite()));
    return {
        loopback: { ports: [server.port], admin: server.client },
        network: { ports: [await startDelayingProxy(server.port)], admin: server.client },
        replicated: await startPrimaryWithReplica(),
        redlock: { ports: [server, ...nodes].map(({ port }) => port), admin: server.client },
    };
}

/** The median duration of a PING as lock clients see it, in ms. */
export async function measureRoundTrip({ ports: [port = 0] }: Deployment): Promise<number> {
    const redis = new Redis(port, '127.0.0.1');
    const durations: number[] = [];
    while (durations.length < ROUND_TRIP_SAMPLES) {
        const sentAt = performance.now();
        await redis.ping();
        durations.push(performance.now() - sentAt);
    }
    redis.disconnect();
    return median(durations);
}

export async function readInfoField({ admin }: Deployment, field: string): Promise<string> {
    return new RegExp(`^${field}:(.*)$`, 'm').exec(await admin.info())?.[1] ?? '';
}

async function startPrimaryWithReplica(): Promise<Deployment> {
    const primary = await RedisServer.startForSuite(['--repl-diskless-sync-delay', '0']);
    await RedisServer.startForSuite(['--replicaof', primary.host, String(primary.port)]);
    await waitFor(async () => (await primary.client.info('replication')).includes('state=online'));
    await primary.waitForReplica();
    return { ports: [primary.port], admin: primary.client };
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
