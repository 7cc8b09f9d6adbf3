import type { LockInfo } from '../index';

/**
 * A healthy shared lock or semaphore can also exist without holders, for a moment after its last holder has expired. So
 * a key does not count as blocked if it has at most this much time left.
 */
const IGNORED_TTL_MS = 1000;

/**
 * Tests whether the key of a shared lock or semaphore exists, but lists no holder. That happens if Redis has evicted
 * its set of holders, or if a tool has copied the keys without their TTLs. An unknown number of holders may still be
 * working, so every caller is refused for as long as the key exists.
 */
export function isBlocked({ holders, expiresIn }: LockInfo): boolean {
    return holders.length === 0 && expiresIn > IGNORED_TTL_MS;
}
