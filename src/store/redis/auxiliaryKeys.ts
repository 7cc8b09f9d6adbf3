import { RESERVED_MARKER } from '../../keys';

/** The Redis keys of one lock, in the order in which the scripts expect them. */
export type ScriptKeys = readonly [
    lockKey: string,
    queueKey: string,
    holdersKey: string,
    standbyKey: string,
    acquiredKey: string,
];

const HASH_TAG = /^[^{]*\{[^}]+\}/;

/**
 * Returns a lock key together with its auxiliary keys. For example, the wait queue of `order:42` has the key
 * `order:42:__redis-lock__:{order:42}:queue`. Each part of that name has a purpose:
 *
 * - It starts with the lock key, so that an ACL pattern such as `order:*` covers it.
 * - The reserved marker keeps it from colliding with application data or another lock.
 * - The hash tag gives it the hash slot of the lock key, so that a Cluster or a sharding proxy keeps both on one
 *   server. No tag is added if the lock key has its own.
 */
export function scriptKeysFor(lockKey: string): ScriptKeys {
    const base = hasHashTag(lockKey) ? `${lockKey}:${RESERVED_MARKER}` : `${lockKey}:${RESERVED_MARKER}:{${lockKey}}`;
    return [lockKey, `${base}:queue`, `${base}:holders`, `${base}:standby`, `${base}:acquired`];
}

/** Whether a part in braces decides the hash slot of the key, whatever is appended to it. */
export function hasHashTag(key: string): boolean {
    return key.includes('{') && HASH_TAG.test(key);
}

/**
 * Whether the key has braces that form no hash tag, as in `a}b`. A lock's other keys normally get its hash slot by
 * containing the whole lock key as their hash tag. That fails for such a key, because its own braces would change the
 * tag.
 */
export function hasStrayBraces(lockKey: string): boolean {
    return /[{}]/.test(lockKey) && !hasHashTag(lockKey);
}
