import type { RedisLock } from '../../src';
import { waitFor } from './waitFor';

/** Lists the holder ids of a key, with `'foreign'` for a value that this library did not write. */
export async function holderIds(lock: RedisLock, key: string): Promise<string[]> {
    const { holders } = await lock.inspect(null, key);
    return holders.map((holder) => (holder.foreign ? 'foreign' : holder.holderId));
}

export async function isLocked(lock: RedisLock, key: string): Promise<boolean> {
    return (await lock.inspect(null, key)).holders.length > 0;
}

/** Waits until exactly `count` waiters are queued for a key. */
export function waitForWaiters(lock: RedisLock, key: string, count: number): Promise<void> {
    return waitFor(async () => (await lock.inspect(null, key)).waiters, count);
}
