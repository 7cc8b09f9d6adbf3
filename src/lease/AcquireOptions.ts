/**
 * Options of `withLock`, `tryWithLock`, `acquire` and `tryAcquire`. Durations are in milliseconds.
 *
 * An unknown or invalid option is rejected with `BAD_ARGUMENT`.
 */
export interface AcquireOptions {
    /**
     * How long the lock lasts without renewal, and therefore how long a crashed holder blocks others. An integer of at
     * least 100. A reentrant call inside a multi-key lock may get 10% less than it asks for.
     *
     * @defaultValue `options.ttl` (30000). A reentrant call defaults to the TTL of the enclosing lock.
     */
    readonly ttl?: number | undefined;

    /**
     * How long to wait for a contended lock. `Infinity` waits indefinitely.
     *
     * @defaultValue `ttl` + 10000, which outlasts a crashed holder; 0 for `tryAcquire` and `tryWithLock`
     */
    readonly timeout?: number | undefined;

    /**
     * Bounds the wait queue of an overloaded key. A call that finds this many waiters ahead of it, in any process, gives
     * up at once as it would at its timeout. A positive integer, or `Infinity`.
     *
     * The limit applies when a call first joins the queue of a key. So a call for several keys can wait for one of them,
     * and then be refused at the next.
     *
     * Choose the time that a caller can afford to wait, divided by the time for which each holds the lock.
     *
     * @defaultValue `options.max_waiters` (no limit)
     */
    readonly maxWaiters?: number | undefined;

    /** Cancels the wait with `LOCK_ABORTED`. It has no effect on a lock that has already been acquired. */
    readonly signal?: AbortSignal | undefined;

    /**
     * Whether to renew the lease every third of its TTL until it is released.
     *
     * @defaultValue true
     */
    readonly autoRenew?: boolean | undefined;

    /**
     * Ends the lease if it has not been renewed for this long. The key keeps its full TTL, so the work has `ttl` −
     * `renewDeadline` to stop before another holder can start. The price is that the lease survives only shorter
     * outages. More than a third of `ttl`, which is the renewal interval, and less than `ttl`.
     *
     * The same margin applies to a renewal with another TTL and to reentrant calls, which cannot widen it. It does not
     * apply to the end of `maxHoldTime`.
     *
     * @defaultValue two thirds of `ttl` for `campaign`. Other leases last until just before their key expires.
     * @see https://pkg.go.dev/k8s.io/client-go/tools/leaderelection#LeaderElectionConfig
     */
    readonly renewDeadline?: number | undefined;

    /**
     * Keeps the key locked for at least this long, even if the lease is released earlier or its process crashes. Use it
     * so that a short scheduled job does not run again on a host whose clock is behind.
     *
     * @defaultValue 0
     */
    readonly minHoldTime?: number | undefined;

    /**
     * Ends the lease this long after it was acquired, so that a hung holder cannot keep the lock. Its signal then aborts
     * with `LOCK_LOST`, and the key expires in Redis, even if the process is paused. It also caps `ttl`, and neither a
     * renewal nor a reentrant call extends it. At least 100 and at least `minHoldTime`, or `Infinity`.
     *
     * @defaultValue `options.max_hold_time` (no limit), which `campaign` and reentrant calls ignore
     */
    readonly maxHoldTime?: number | undefined;

    /**
     * A unique token of 1 to 100 characters, without line breaks or half of a surrogate pair. Another process can pass
     * it to `resume` or `forceRelease`. It does not make a call reentrant.
     */
    readonly owner?: string | undefined;

    /**
     * `'shared'` admits any number of shared holders (readers) and excludes exclusive ones (writers). Cannot be combined
     * with `permits`.
     *
     * @defaultValue `'exclusive'`
     */
    readonly mode?: 'exclusive' | 'shared' | undefined;

    /**
     * Makes the lock a semaphore that admits this many holders, a positive integer. All callers of a key should pass the
     * same number. A reentrant call consumes no permit. Cannot be combined with `mode`; not supported with Redlock.
     */
    readonly permits?: number | undefined;
}

/** Options of `campaign`. A candidate waits indefinitely, and aborting `signal` resigns. */
export type CampaignOptions = Omit<AcquireOptions, 'timeout' | 'maxWaiters'>;

/** Options of `resume`. */
export type ResumeOptions = Pick<
    AcquireOptions,
    'ttl' | 'signal' | 'autoRenew' | 'renewDeadline' | 'minHoldTime' | 'maxHoldTime'
>;
