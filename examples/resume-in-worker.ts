/** Handing a lock to a worker: a request takes the lock and queues a job, which finishes under the same lock. */
import { randomUUID } from 'node:crypto';
import { RedisLock } from 'pip-services4-redis-lock-node';

const REDIS_URI = process.env['REDIS_URI'] || 'redis://localhost:6379';

/** Nothing renews the lock while the job is queued, so the TTL must cover that wait. */
const MAX_QUEUE_TIME_MS = 60_000;

interface Job {
    readonly key: string;
    readonly owner: string;
}

async function handleRequest(lock: RedisLock, queue: Job[]): Promise<void> {
    const job = { key: 'import:42', owner: randomUUID() };
    const lease = await lock.tryAcquire(null, job.key, { owner: job.owner, ttl: MAX_QUEUE_TIME_MS, autoRenew: false });
    if (lease !== null) queue.push(job);
    console.log(lease === null ? 'API: an import is already in progress' : 'API: import queued');
}

async function processJob(lock: RedisLock, job: Job): Promise<void> {
    // Each acquisition can be resumed only once, so a job that is delivered twice runs once.
    const lease = await lock.resume(null, job.key, job.owner);
    if (lease === null) {
        console.log('Worker: job dropped, because its lock has expired or was already resumed');
        return;
    }
    try {
        console.log('Worker: importing');
    } finally {
        await lease.release();
    }
}

async function main(): Promise<void> {
    const [api, worker] = [new RedisLock(REDIS_URI), new RedisLock(REDIS_URI)];
    const queue: Job[] = [];

    await handleRequest(api, queue);
    await handleRequest(api, queue);

    // Most queues deliver at least once. This one delivers every job twice.
    for (const job of [...queue, ...queue]) await processJob(worker, job);

    await Promise.all([api.close(null), worker.close(null)]);
}

void main();
