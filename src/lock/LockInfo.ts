/** A snapshot of a lock, as returned by `inspect` and `list`. */
export interface LockInfo {
    /** The key, without `options.key_prefix`. */
    readonly key: string;

    /** Empty if the key is free. A shared lock or semaphore can have several holders. */
    readonly holders: readonly (LockHolder | ForeignHolder)[];

    /**
     * Milliseconds until the lock expires unless it is renewed: 0 if the key is free, `Infinity` if a foreign value has
     * no expiry. An auto-renewed lock can stay held indefinitely, however small this is.
     */
    readonly expiresIn: number;

    /** The length of the wait queue, across all processes. A waiter to which the lock is being handed is a holder. */
    readonly waiters: number;

    /** The first 10 waiters at most, in the order in which they will be served. */
    readonly firstWaiters: readonly LockWaiter[];
}

/** A call in the wait queue. The properties mean the same as for a {@link LockHolder}. */
export type LockWaiter = Pick<LockHolder, 'host' | 'pid' | 'traceId' | 'mode' | 'requestedAt'>;

/** A holder that uses this package. */
export interface LockHolder {
    readonly foreign: false;

    /** The holder id, equal to `lease.holderId`. It lets anyone force-release the lock, so do not publish it. */
    readonly holderId: string;

    /** The host name of the holder's machine or container. */
    readonly host: string;

    /** The holder's process id. */
    readonly pid: number;

    /** The `owner` option of the call, if it had one. */
    readonly owner: string | undefined;

    /** The trace id of the call's context, if it had one, truncated to 128 characters. */
    readonly traceId: string | undefined;

    /** How the lock is held. `'semaphore'` means that it was acquired with more than one permit. */
    readonly mode: 'exclusive' | 'shared' | 'semaphore';

    /** When the lock was requested, by the holder's clock. */
    readonly requestedAt: Date;

    /** When the lock was granted: by the server's clock if the holder had to wait, and otherwise `requestedAt`. */
    readonly acquiredAt: Date;
}

/**
 * A value that this package did not write: another library's lock, or application data. It is never revealed. Among the
 * holders of a shared lock or semaphore, it is an entry that this version cannot read, and it takes one permit.
 */
export interface ForeignHolder {
    readonly foreign: true;
}

/** Selects what `forceRelease` releases. */
export type HolderSelector =
    /** One holder, by `lease.holderId` or {@link LockHolder.holderId}. */
    | { readonly holderId: string }
    /** Every holder that acquired the key with this `owner` option. */
    | { readonly owner: string }
    /** Another library's lock, by the exact value of its key. */
    | { readonly foreignValue: string };
