/** Handing a lock to a worker: a request takes the lock and queues a job, which finishes under the same lock. */
import { randomUUID } from 'node:crypto';
import { RedisLock } from 'pip-services4-redis-lock-node';

const REDIS_URI = process.env['REDIS_URI'] || 'redis://localhost:6379';

/** Nothing renews the lock while the job is queued, so the TTL must cover that wait. */
const MAX_QUEUE_TIME_MS = 60_000;

/** Must be longer than the job, for which a duplicate waits, and than the TTL, for which a crashed job's retry waits. */
const LOCK_TIMEOUT_MS = 600_000;

/** Stands in for a table in your database. It has the owner of each completed job. */
const completedJobs = new Set<string>();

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

async function processJob(lock: RedisLock, { key, owner }: Job, runImport: () => Promise<void>): Promise<void> {
    // Each acquisition can be resumed only once, so a retry gets null just as a duplicate does. Only the record of
    // completed jobs tells them apart.
    const lease =
        (await lock.resume(null, key, owner)) ?? (await lock.acquire(null, key, { timeout: LOCK_TIMEOUT_MS }));
    try {
        if (completedJobs.has(owner)) {
            console.log('Worker: job skipped, because it is complete');
            return;
        }
        await runImport();
        // Record the completion before the release, so that a waiting duplicate finds it.
        completedJobs.add(owner);
    } finally {
        await lease.release();
    }
}

async function main(): Promise<void> {
    const [api, worker] = [new RedisLock(REDIS_URI), new RedisLock(REDIS_URI)];
    const queue: Job[] = [];

    await handleRequest(api, queue);
    await handleRequest(api, queue);

    let attempts = 0;
    const runImport = async (): Promise<void> => {
        if (++attempts === 1) throw new Error('The database is unavailable.');
        console.log('Worker: imported');
    };

    // The first attempt fails, and the queue retries the job. It then delivers the job once more, as most queues can.
    for (const job of [...queue, ...queue, ...queue]) {
        await processJob(worker, job, runImport).catch(() => console.log('Worker: attempt failed'));
    }

    await Promise.all([api.close(null), worker.close(null)]);
}

void main();
