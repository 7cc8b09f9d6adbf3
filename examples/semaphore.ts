/** A semaphore: at most two exports run at a time, across all processes. */
import { RedisLock, type Lease } from 'pip-services4-redis-lock-node';

const REDIS_URI = process.env['REDIS_URI'];
if (!REDIS_URI) throw new Error('Set REDIS_URI to the address of Redis, such as redis://localhost:6379.');

/** Every caller of a key must pass the same number. */
const PERMITS = 2;

async function main(): Promise<void> {
    const lock = new RedisLock(REDIS_URI);
    const startExport = async (name: string): Promise<Lease | null> => {
        // To wait for a permit instead, pass the same option to acquire or withLock.
        const permit = await lock.tryAcquire(null, 'exports', { permits: PERMITS });
        console.log(`Export ${name} ${permit === null ? 'finds no permit' : 'starts'}`);
        return permit;
    };

    const first = await startExport('A');
    await startExport('B');
    await startExport('C');

    await first?.release();
    console.log('Export A has finished');
    await startExport('C');

    // Closing the client releases the remaining permits.
    await lock.close(null);
}

void main();
