/**
 * A scheduled job without a database: the same schedule fires on every host, and the first of them runs the job. A crash
 * or an outage can cost a run. If you have a database, follow "Run a job once per period" in docs/recipes.md instead.
 */
import { RedisLock } from 'pip-services4-redis-lock-node';

const REDIS_URI = process.env['REDIS_URI'];
if (!REDIS_URI) throw new Error('Set REDIS_URI to the address of Redis, such as redis://localhost:6379.');

/** Must be longer than the clock skew between hosts, and shorter than the interval between runs. */
const MIN_HOLD_TIME_MS = 30_000;

async function onSchedule(lock: RedisLock, host: string): Promise<void> {
    // An outage throws instead of skipping the job.
    // Retry a failed job inside the callback: minHoldTime would make a second call skip it.
    const { acquired } = await lock.tryWithLock(null, 'nightly-report', { minHoldTime: MIN_HOLD_TIME_MS }, () => {
        console.log(`${host} runs the report`);
    });
    if (!acquired) console.log(`${host} skips the report`);
}

async function main(): Promise<void> {
    // The later hosts fire after the job has finished. Only minHoldTime keeps them from running it again.
    for (const host of ['host-1', 'host-2', 'host-3']) {
        const lock = new RedisLock(REDIS_URI);
        await onSchedule(lock, host);
        await lock.close(null);
    }
}

void main();
