import { RedisLock } from 'pip-services4-redis-lock-node';

/** Opens a lock client without a container. The examples open one for each process that they imitate. */
export async function openLock(): Promise<RedisLock> {
    const lock = new RedisLock();
    lock.configure({ connection: { uri: process.env['REDIS_URI'] || 'redis://localhost:6379' } });
    await lock.open(null);
    return lock;
}
