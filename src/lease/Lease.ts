import type { IContext } from 'pip-services4-components-node';

/**
 * A lock that is held until a deadline. By default it is renewed automatically until it is released.
 *
 * The client tracks the deadline on its own clocks, and sets it slightly before the key expires in Redis. The holder
 * therefore learns of an expiry before another client can acquire the lock, even if Redis is unreachable.
 *
 * A lease is also a context. If you pass it as the context of a call for the same keys, that call re-enters the lock
 * instead of waiting for it, and gets a lease of its own. The lock is released when all these leases have been
 * released.
 *
 * Every method is bound to its lease, so it can be destructured, as in `const { assertHeld } = lease`.
 * A test can spy on the methods of a lease, but `withLock` and `await using` release the lock without calling `release`.
 * A copy such as `{ ...lease }` has every member except `signal`.
 *
 * @example
 * ```ts
 * await using lease = await lock.acquire(context, 'order:42');
 * const response = await fetch(url, { signal: lease.signal });
 * await orders.save(await response.json(), lease.fencingToken);
 * ```
 */
export interface Lease extends IContext, AsyncDisposable {
    /** The locked key, or the first of several. */
    readonly key: string;

    /** All keys that the call requested, in its order and without duplicates. */
    readonly keys: readonly string[];

    /**
     * Identifies this holder in Redis and in `inspect`. It lets anyone force-release the lock, so do not publish it.
     */
    readonly holderId: string;

    /** The duration of the lease and of each automatic renewal, in milliseconds. */
    readonly ttl: number;

    /**
     * The fencing token of {@link Lease.key}: a safe integer that is greater than that of every earlier holder of that
     * key. For the other keys of a multi-key lock, see {@link Lease.fencingTokenFor}.
     *
     * Send the token with each write, and make your storage reject a token that is lower than the highest it has seen.
     * For example, a holder is paused past its deadline, and the next holder writes with a higher token. When the first
     * holder wakes up, the storage rejects its write.
     *
     * The token is the Redis server's time in microseconds. Tokens therefore increase only as long as the server clocks
     * do, including across a failover.
     *
     * @see https://martin.kleppmann.com/2016/02/08/how-to-do-distributed-locking.html
     */
    readonly fencingToken: number;

    /**
     * Aborts when the critical section must stop. Pass it to the work that runs under the lock, but to a write only if
     * that write is atomic. `signal.reason.code` says why the signal has aborted:
     *
     * - `LOCK_LOST`: the lease has expired or been lost.
     * - `CLOSED`: the component is closing.
     * - `LOCK_ABORTED`: the lease has been released, or the leader has resigned.
     *
     * Each read of this property checks the lease's deadline. If the event loop is blocked past that deadline, a signal
     * that you have read earlier aborts only when the event loop runs again. So read `lease.signal` for each step.
     *
     * To add a listener, read the signal once, check `aborted`, and listen on that same object. The read itself can
     * abort the signal, so `await once(lease.signal, 'abort')` can hang.
     *
     * If a response or a stream uses this signal, finish reading it before the release, which would cancel it.
     */
    readonly signal: AbortSignal;

    /**
     * Returns the fencing token of one key of a multi-key lock.
     *
     * @throws BadRequestException `BAD_ARGUMENT` if the lock does not include the key
     */
    readonly fencingTokenFor: (key: string) => number;

    /** Returns a value of the context with which the lock was acquired, such as `trace_id`. */
    readonly get: (key: string) => unknown;

    /** Returns false if the lease has expired, been released, or is known to be lost. Does not contact Redis. */
    readonly isHeld: () => boolean;

    /**
     * Throws if the lease has expired, been released, or is known to be lost.
     *
     * This is a local check and does not contact Redis. The lease can still expire immediately afterwards, so protect
     * critical writes with {@link Lease.fencingToken}.
     *
     * @throws ConflictException `LOCK_LOST`
     * @throws InvalidStateException `CLOSED` if `close` released a lease from `acquire`, `tryAcquire` or `resume`
     */
    readonly assertHeld: () => void;

    /** Returns the milliseconds until the lease expires unless it is renewed, or 0 if it is no longer held. */
    readonly remaining: () => number;

    /**
     * Extends the lock so that it lasts `ttl` from now. A renewal never shortens a lease, and never extends it past
     * `maxHoldTime`.
     *
     * If you acquired the lock with `renewDeadline`, the lease still ends early by its original margin. For example,
     * with a `ttl` of 30000 and a `renewDeadline` of 20000, the lease always ends 10 s before the key expires.
     *
     * You do not have to await the result. In `setInterval(lease.renew, 1000)`, for example, a lost lock or an outage
     * causes no unhandled rejection. Observe {@link Lease.signal} to learn of a loss in that case.
     *
     * @param ttl milliseconds, an integer of at least 100. Defaults to {@link Lease.ttl}.
     * @throws ConflictException `LOCK_LOST`
     * @throws ConnectionException if Redis is unavailable. The previous deadline still applies.
     * @throws BadRequestException `BAD_ARGUMENT` if `ttl` is invalid or exceeds `options.grace_period`
     */
    readonly renew: (ttl?: number) => Promise<void>;

    /**
     * Releases the lease. This is idempotent and never frees a lock that another holder has acquired since.
     *
     * If Redis is unavailable, the call does not reject. It resolves to true if the lease had not reached its deadline,
     * and to false otherwise. The client then retries the release in the background until the component closes. If the
     * server does not reply at all, the call takes about `options.command_timeout`.
     *
     * The result does not have to be awaited. A failure is logged, and causes no unhandled rejection.
     *
     * @returns true if the lock was held until now, false if it had expired or been lost
     * @throws ConnectionException `SERVER_REFUSED` if Redis rejects the release permanently
     */
    readonly release: () => Promise<boolean>;

    /**
     * Releases the lease at the end of an `await using` block. In that block, write `return await work()`. A plain
     * `return work()` releases the lease before the work has ended.
     */
    readonly [Symbol.asyncDispose]: () => Promise<void>;
}

/** The critical section of `withLock` and `tryWithLock`. The lock is held until it returns or its promise settles. */
export type LockCallback<T> = (lease: Lease) => Promise<T> | T;

/**
 * The result of `tryWithLock`. If `acquired` is true, the callback has run, and `result` is what it returned. If it is
 * false, another caller had the lock, and the callback has not run. That caller may have left since: a call for many keys
 * can find one key busy, and then run out of time while it collects the keys one by one.
 */
export type TryWithLockResult<T> = { acquired: true; result: T } | { acquired: false };
