import type { LockContext } from '../../context';

/**
 * The lock contract of the pip-services4 toolkit, structurally compatible with `ILock` in pip-services4-logic-node.
 *
 * Look it up with `new Descriptor('*', 'lock', '*', '*', '1.0')`. Durations are in milliseconds.
 */
export interface ILock {
    /**
     * Acquires a lock if it is free.
     *
     * @returns false if the lock is taken
     */
    tryAcquireLock(context: LockContext, key: string, ttl: number): Promise<boolean>;

    /**
     * Acquires a lock, waiting for it if necessary.
     *
     * @param timeout how long to wait. It is required, because the toolkit's `MemoryLock` would wait without a limit.
     * @throws ConflictException `LOCK_TIMEOUT`
     */
    acquireLock(context: LockContext, key: string, ttl: number, timeout: number): Promise<void>;

    /** Releases the lock that was acquired with the same context. Does nothing if there is none. */
    releaseLock(context: LockContext, key: string): Promise<void>;
}
