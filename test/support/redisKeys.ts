/** The storage layout, restated independently of `src` so that an accidental change fails the tests. */

/** Names the sorted set that holds a lock's wait queue. */
export function queueKey(lockKey: string): string {
    return auxiliaryKey(lockKey, 'queue');
}

/** Names the sorted set that holds a lock's shared holders. */
export function holdersKey(lockKey: string): string {
    return auxiliaryKey(lockKey, 'holders');
}

/** Names the string that exists briefly after a poll of the first waiter. */
export function standbyKey(lockKey: string): string {
    return auxiliaryKey(lockKey, 'standby');
}

/** Names the sorted set with the grant times of the holders that had to wait. */
export function acquiredKey(lockKey: string): string {
    return auxiliaryKey(lockKey, 'acquired');
}

function auxiliaryKey(lockKey: string, suffix: string): string {
    const hasHashTag = /^[^{]*\{[^}]+\}/.test(lockKey);
    return `${lockKey}:__redis-lock__:${hasHashTag ? '' : `{${lockKey}}:`}${suffix}`;
}
