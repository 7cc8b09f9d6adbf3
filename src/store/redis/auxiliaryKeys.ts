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
 * Derives the auxiliary keys from a lock key, such as `order:42:__redis-lock__:{order:42}:queue`.
 *
 * They start with the lock key, so an ACL pattern for it covers them. They hash like the lock key, so a Cluster or a
 * sharding proxy keeps them on one server. The reserved marker separates them from application data and other locks.
 */
export function scriptKeysFor(lockKey: string): ScriptKeys {
    const base = hasHashTag(lockKey) ? `${lockKey}:${RESERVED_MARKER}` : `${lockKey}:${RESERVED_MARKER}:{${lockKey}}`;
    return [lockKey, `${base}:queue`, `${base}:holders`, `${base}:standby`, `${base}:acquired`];
}

/** Whether a part in braces decides the hash slot of the key, whatever is appended to it. */
export function hasHashTag(key: string): boolean {
    return key.includes('{') && HASH_TAG.test(key);
}

/** Whether the key has braces that form no hash tag, so that no auxiliary key can share its hash slot. */
export function hasStrayBraces(lockKey: string): boolean {
    return /[{}]/.test(lockKey) && !hasHashTag(lockKey);
}
