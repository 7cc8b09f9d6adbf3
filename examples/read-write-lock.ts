/** A read-write lock: any number of shared holders, or one exclusive holder. */
import { RedisLock } from 'pip-services4-redis-lock-node';

const REDIS_URI = process.env['REDIS_URI'];
if (!REDIS_URI) throw new Error('Set REDIS_URI to the address of Redis, such as redis://localhost:6379.');

async function main(): Promise<void> {
    const lock = new RedisLock(REDIS_URI);

    const firstReader = await lock.acquire(null, 'catalog', { mode: 'shared' });
    const secondReader = await lock.acquire(null, 'catalog', { mode: 'shared' });
    console.log('Two readers hold the lock');

    // The default mode is exclusive, so the writer waits for both readers.
    const writing = lock.withLock(null, 'catalog', async () => {
        console.log('The writer holds the lock');
        const reader = await lock.tryAcquire(null, 'catalog', { mode: 'shared' });
        console.log(`A new reader is ${reader === null ? 'refused' : 'admitted'}`);
    });

    await firstReader.release();
    console.log('The last reader releases the lock');
    await secondReader.release();

    await writing;
    await lock.close(null);
}

void main();
