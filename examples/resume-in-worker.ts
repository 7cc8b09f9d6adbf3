/**
 * Handing a lock to another process: an API prepares an export and calls a worker, which finishes it under the same
 * lock. The worker takes over at once. Never let a job hold a lock while it waits in a job queue, because the job ahead
 * of it could be waiting for that lock.
 */
import { randomUUID } from 'node:crypto';
import { RedisLock } from 'pip-services4-redis-lock-node';

const REDIS_URI = process.env['REDIS_URI'];
if (!REDIS_URI) throw new Error('Set REDIS_URI to the address of Redis, such as redis://localhost:6379.');

interface Handover {
    readonly key: string;
    readonly owner: string;
}

async function startExport(lock: RedisLock, callWorker: (handover: Handover) => Promise<void>): Promise<void> {
    const handover = { key: 'export:7', owner: randomUUID() };
    // Nothing renews the lock until the takeover, so the preparation and the call must fit into the TTL.
    const lease = await lock.acquire(null, handover.key, { owner: handover.owner, ttl: 60_000, autoRenew: false });
    try {
        console.log('API: prepared the export');
        await callWorker(handover);
    } catch (error) {
        // Frees the lock only if the worker has not taken it over.
        await lease.release();
        throw error;
    }
}

async function finishExport(lock: RedisLock, { key, owner }: Handover): Promise<void> {
    const lease = await lock.resume(null, key, owner);
    // Null does not mean that the export is complete, so the caller must hear of it.
    if (lease === null) throw new Error('The lock has ended, or has already been taken over.');
    try {
        console.log('Worker: finished the export');
    } finally {
        await lease.release();
    }
}

async function main(): Promise<void> {
    const [api, worker] = [new RedisLock(REDIS_URI), new RedisLock(REDIS_URI)];

    await startExport(api, async (handover) => {
        await finishExport(worker, handover);
        // Each acquisition can be resumed only once, so a request that arrives twice is refused the second time.
        await finishExport(worker, handover).catch(() => console.log('Worker: refused the repeated request'));
    });

    await Promise.all([api.close(null), worker.close(null)]);
}

void main();
