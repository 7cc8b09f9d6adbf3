import type { ConnectionListener } from '../connect/OutageTracker';

/** The ticket with which a waiter joins the end of the wait queue. */
export const NEW_TICKET = 0;

/** How long a released lock is reserved for the next waiter. */
export const RESERVATION_TTL_MS = 1000;

/** How long a wait queue outlasts its last poll, at most. */
export const QUEUE_TTL_MS = 60_000;

/** How often a waiter at the front of the queue polls, in case a notification was lost. */
export const POLL_INTERVAL_MS = 2000;

/** Bounds the reply of `inspect`, however long the queue is. */
export const MAX_LISTED_WAITERS = 10;

/**
 * Where locks are kept: one Redis deployment, several independent nodes (Redlock), or memory.
 *
 * The protocol: a client acquires a key for a TTL and may renew it. Contenders join a FIFO wait queue, which is
 * ordered by their tickets. A release reserves the key for the first waiter and notifies it, and the waiter claims the
 * reservation by calling `acquire` again. A notification only means "retry" and grants nothing, so it may be lost, late
 * or duplicated. If the first waiter has polled just before, the release skips that round trip with a handoff.
 *
 * Every operation is atomic on each server. It is also idempotent, provided that the caller accepts no grant for a
 * holder id that it has released. Durations are in milliseconds.
 */
export interface LockStore {
    /** Identifies the store in messages. Contains no credentials. */
    readonly address: string;

    /** Whether the store can currently tell that this client is alive from its subscription. */
    readonly isLivenessDetectable: boolean;

    /** Whether a store with a single connection has opened, and knows of no outage since its last recovery. */
    readonly isReachable?: boolean;

    /** How many of its servers can be unreachable while every key can still be locked. Defaults to 0. */
    readonly toleratedOutages?: number;

    /** Whether closing now would abandon a release. */
    readonly hasPendingReleases: boolean;

    /** Connects. After a failure, the store keeps reconnecting until it is closed. */
    open(listener: StoreListener): Promise<void>;

    /** @param listener the one that was passed to `open`, because several sessions can share a memory store */
    close(listener: StoreListener): void;

    /** Subscribes to the notifications for a client's waiters. Resolves after the first attempt, even if it failed. */
    subscribe(clientId: string): Promise<void>;

    /** Probes the subscription in the background, after a waiter has polled without being notified. */
    checkSubscription(): void;

    /**
     * @param ticket the ticket from an earlier reply, or {@link NEW_TICKET}. Without it, the caller is not queued.
     * @param maxWaiters the caller does not join the queue behind this many waiters. If it is already queued, it stays.
     */
    acquire(key: string, holderId: string, ttl: number, ticket?: number, maxWaiters?: number): Promise<AcquireReply>;

    /**
     * Returns the fencing token, once, if a release has granted the lock since the waiter's latest poll was refused. Such
     * a handoff is a second, deferred reply to that poll, for the TTL that it requested. A notification announces it.
     */
    takeHandoff?(key: string, holderId: string): number | undefined;

    /** Reports the loss of a granted key as it happens. Only a memory store can: otherwise the next renewal reveals it. */
    observeLoss?(key: string, holderId: string, onLoss: () => void): void;

    /**
     * Transfers an exclusive lock to a new holder id, and extends it to at least `ttl`.
     *
     * @returns the new fencing token, or undefined if the previous holder does not hold the lock
     */
    transfer(key: string, previousHolderId: string, holderId: string, ttl: number): Promise<number | undefined>;

    /**
     * Extends a lock to at least `ttl`. Never shortens it.
     *
     * @param hasWaited whether the holder was queued, so that the store has a record of its grant to keep
     * @returns false if the holder has lost the lock
     */
    renew(key: string, holderId: string, ttl: number, hasWaited?: boolean): Promise<boolean>;

    /**
     * Releases a lock, a reservation or a position in the wait queue. After a transient error, the store keeps
     * delivering the release in the background, ahead of any later request that it affects.
     *
     * @returns whether the holder held the lock
     */
    release(release: Release): Promise<boolean>;

    inspect(key: string): Promise<StoredLock>;

    /** Finds the keys that match a Redis glob pattern and may be locked by one of our holders. */
    list(pattern: string): Promise<string[]>;

    /** Resolves if any free key could be granted now, and otherwise rejects as `acquire` would. Leaves no data. */
    checkHealth(): Promise<void>;
}

/** Gives up whatever one holder id has on one key. Times are on the monotonic clock. */
export interface Release {
    readonly key: string;
    readonly holderId: string;
    /** The holder requested nothing before this time. */
    readonly requestedAt: number;
    /** The key stays locked until then (`minHoldTime`). */
    readonly retainUntil: number;
    /** By then the key has expired anyway, so the release is no longer retried. */
    readonly expiresAt: number;
    /** Undoes a transfer: the lock returns to this holder id, with its expiry unchanged, instead of becoming free. */
    readonly returnTo?: string | undefined;
    /** The lock is another caller's. With Redlock, it counts as held if any node had it. */
    readonly isForced?: true;
}

/** The release of another caller's lock. It is attempted once, because the holder may go on using its id. */
export function forcedRelease(key: string, holderId: string): Release {
    return { key, holderId, requestedAt: -Infinity, retainUntil: 0, expiresAt: 0, isForced: true };
}

export interface StoreListener extends ConnectionListener {
    /** @param holderId the waiter that should retry. Undefined means all, because notifications may have been lost. */
    onNotification(holderId?: string): void;
    /** A server answers polls, but its notifications do not arrive. Called for each such poll. */
    onNotificationsMissing?(address: string): void;
}

export type AcquireReply = Granted | Contended;

export interface Granted {
    readonly status: 'granted';
    readonly fencingToken: number;
}

/**
 * What a caller should do after its request has been refused.
 *
 * - `wait`: other callers hold the lock, or are ahead in its queue. Poll again later, under the same holder id.
 * - `try-again`: the lock may be free in a moment, because the callers in the way may be giving up too. Even a caller
 *   that does not want to wait should make another attempt. Only a request without a ticket gets this reply.
 * - `start-over`: the store keeps something for this holder id that is in the way of another caller. Release that
 *   holder id, and go on waiting under a new one.
 * - `give-up`: the caller has not been queued, because it found `maxWaiters` waiters ahead of it.
 */
export type NextStep = 'wait' | 'try-again' | 'start-over' | 'give-up';

export interface Contended {
    readonly status: 'contended';
    readonly nextStep: NextStep;
    /** Orders the caller in the wait queue. Passing it with the next request keeps the caller's position. */
    readonly ticket: number;
    /** When to poll if no notification arrives. */
    readonly retryIn: number;
    /** The value of the lock key, which may be application data. Undefined if the lock is shared. */
    readonly holderId: string | undefined;
    /**
     * How many waiters are ahead of the caller. That can include waiters for which the lock is already reserved.
     * Undefined if the caller is not in the queue.
     */
    readonly waitersAhead?: number | undefined;
}

export interface StoredLock {
    /** Empty if the key is free. A foreign holder's entry is the raw value, which may be application data. */
    readonly holderIds: readonly string[];
    /** When each holder that had to wait was granted the lock, in ms since the epoch. The others have no entry. */
    readonly acquiredAt: ReadonlyMap<string, number>;
    /** 0 if the key is free, Infinity if it has no expiry. */
    readonly expiresIn: number;
    /** A waiter that has a reservation counts as a holder instead. */
    readonly waiters: number;
    /** The holder ids of up to {@link MAX_LISTED_WAITERS} waiters, in queue order. */
    readonly firstWaiterIds: readonly string[];
}
