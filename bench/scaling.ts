/* The timings of large workloads. test/integration/scale.test.ts asserts their command counts. */
import { RedisLock } from '../src';
import { createClientId } from '../src/store/holderId';
import { ACQUIRE } from '../src/store/scripts';
import { heapUsedAfterGc } from '../test/support/heap';
import { toConfig } from '../test/support/locks';
import { enqueuePassiveWaiter } from '../test/support/passiveWaiter';
import { queueKey } from '../test/support/redisKeys';
import { waitFor } from '../test/support/waitFor';
import type { Deployment } from './deployments';
import { median } from './statistics';
import { serverCpuMicros } from './workloads';

export const SIZES = [1000, 10_000];
export const SCALING_ROUNDS = 3;

const KEY = 'key';
const TTL_MS = 600_000;
const WAIT_INDEFINITELY = { timeout: Infinity };
const PAUSED_READERS = 64;

/** Long enough for all waiters to join the queue, and short enough that few of them poll meanwhile. */
const TIMEOUT_PER_WAITER_MS = 0.7;

interface ScalingWorkload {
    readonly description: string;
    readonly unit: string;
    /** Returns the figure for one round, on an empty server and a new lock client. */
    readonly run: (size: number, lock: RedisLock, deployment: Deployment) => Promise<number>;
}

export interface ScalingResult extends ScalingWorkload {
    /** In the order of {@link SIZES}. */
    readonly figures: readonly number[];
}

const WORKLOADS: readonly ScalingWorkload[] = [
    {
        description: 'N waiters on one key are served',
        unit: 'Redis CPU per grant (µs)',
        async run(size, lock, deployment) {
            const holder = await lock.acquire(null, KEY);
            const cpuBefore = await serverCpuMicros(deployment);
            const served = all(size, () => lock.withLock(null, KEY, WAIT_INDEFINITELY, () => undefined));
            await queued(deployment, size);
            await Promise.all([holder.release(), served]);
            return ((await serverCpuMicros(deployment)) - cpuBefore) / size;
        },
    },
    {
        description: 'N waiters on one key time out',
        unit: 'Redis CPU per waiter (µs)',
        async run(size, lock, deployment) {
            await lock.acquire(null, KEY);
            const cpuBefore = await serverCpuMicros(deployment);
            const timeout = Math.ceil(size * TIMEOUT_PER_WAITER_MS);
            await Promise.all([all(size, () => lock.tryAcquire(null, KEY, { timeout })), queued(deployment, size)]);
            await queued(deployment, 0);
            return ((await serverCpuMicros(deployment)) - cpuBefore) / size;
        },
    },
    {
        description: 'N readers enter after a writer',
        unit: 'Time per reader (µs)',
        async run(size, lock, deployment) {
            const writer = await lock.acquire(null, KEY);
            const entered = all(size, () => lock.acquire(null, KEY, { ...WAIT_INDEFINITELY, mode: 'shared' }));
            await queued(deployment, size);
            return (1000 * (await timeMs(() => Promise.all([writer.release(), entered])))) / size;
        },
    },
    {
        description: 'One call for N keys, of which one is briefly held',
        unit: 'Time per key (µs)',
        async run(size, lock, deployment) {
            const keys = Array.from({ length: size }, (_, index) => `${KEY}:${index}`);
            const heldKey = `${KEY}:${size / 2}`;
            const holder = await lock.acquire(null, heldKey);
            const releaseOnceAwaited = (): Promise<unknown> =>
                queued(deployment, 1, heldKey).then(() => holder.release());
            return (1000 * (await timeMs(() => Promise.all([lock.acquire(null, keys), releaseOnceAwaited()])))) / size;
        },
    },
    {
        description: `${PAUSED_READERS} paused readers are evicted ahead of N waiters`,
        unit: 'Duration of the script (ms)',
        async run(size, lock, { admin }) {
            const holder = await lock.acquire(null, KEY);
            await all(PAUSED_READERS, () => enqueuePassiveWaiter(admin, KEY, createClientId(), Infinity));
            const clientId = createClientId();
            const [firstWriter] = await all(size, () => enqueuePassiveWaiter(admin, KEY, clientId, 1));
            await holder.release();
            await waitFor(() => admin.exists(KEY), 0);
            return timeMs(async () => firstWriter?.poll());
        },
    },
    {
        description: 'A waiter is behind N waiters of a paused process',
        unit: 'Release to grant (ms)',
        async run(size, lock, deployment) {
            const holder = await lock.acquire(null, KEY);
            const clientId = createClientId();
            await all(size, () => enqueuePassiveWaiter(deployment.admin, KEY, clientId, 1));
            const granted = lock.acquire(null, KEY);
            await queued(deployment, size + 1);
            return timeMs(() => Promise.all([holder.release(), granted]));
        },
    },
    {
        description: '20 × N `tryAcquireLock` keys are never released',
        unit: 'Time per call (µs)',
        async run(size, lock) {
            const count = 20 * size;
            return (
                (1000 * (await timeMs(() => lockKeys(count, (key) => lock.tryAcquireLock(null, key, TTL_MS))))) / count
            );
        },
    },
    {
        description: '10 × N auto-renewed leases are held',
        unit: 'Heap per lease, with its key (bytes)',
        async run(size, lock) {
            const count = 10 * size;
            const heapBefore = heapUsedAfterGc();
            await lockKeys(count, (key) => lock.acquire(null, key));
            return (heapUsedAfterGc() - heapBefore) / count;
        },
    },
];

export async function measureScaling(deployment: Deployment): Promise<ScalingResult[]> {
    await deployment.admin.script('LOAD', ACQUIRE.text);
    const results: ScalingResult[] = [];
    for (const workload of WORKLOADS) {
        const samples = new Map(SIZES.map((size) => [size, [] as number[]]));
        for (let round = 0; round < SCALING_ROUNDS; round++) {
            for (const [size, figures] of samples) figures.push(await runRound(workload, size, deployment));
        }
        results.push({ ...workload, figures: [...samples.values()].map(median) });
    }
    return results;
}

async function runRound(workload: ScalingWorkload, size: number, deployment: Deployment): Promise<number> {
    const lock = new RedisLock();
    const [port = 0] = deployment.ports;
    lock.configure(toConfig({ 'connection.host': '127.0.0.1', 'connection.port': port, 'options.ttl': TTL_MS }));
    await lock.open(null);
    try {
        return await workload.run(size, lock, deployment);
    } finally {
        await lock.close(null);
        await deployment.admin.flushall();
    }
}

/** Locks distinct keys, 100 at a time. */
async function lockKeys(count: number, acquire: (key: string) => Promise<unknown>): Promise<void> {
    let next = 0;
    await all(100, async () => {
        while (next < count) await acquire(`${KEY}:${next++}`);
    });
}

function all<T>(count: number, start: () => Promise<T>): Promise<T[]> {
    return Promise.all(Array.from({ length: count }, start));
}

function queued({ admin }: Deployment, count: number, key = KEY): Promise<void> {
    return waitFor(() => admin.zcard(queueKey(key)), count);
}

async function timeMs(action: () => Promise<unknown>): Promise<number> {
    const startedAt = performance.now();
    await action();
    return performance.now() - startedAt;
}
