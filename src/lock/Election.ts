import type { Lease } from '../lease/Lease';

/** Stops what an {@link ElectedCallback} started. The lock stays held until it, or its promise, has finished. */
export type Cleanup = () => unknown;

/**
 * Runs each time the candidate becomes the leader. The term continues after it returns, so it can either start
 * something and return a {@link Cleanup}, or run until `lease.signal` aborts. Work that neither of them awaits can
 * outlast the term, and overlap with the next leader.
 *
 * To run several loops, return `Promise.all([...loops])`. A callback that returns any other object during its term, such
 * as a timer, ends the election with `BAD_ARGUMENT`. So does an Observable or a generator, from the callback or its
 * cleanup, because its work would never start.
 *
 * The candidate waits for both, however long they take, and meanwhile renews a lock that it still has. One TTL after
 * the end of the term, it logs an error, and {@link Election.isHealthy} becomes false.
 */
export type ElectedCallback = (lease: Lease) => void | Cleanup | Promise<void | Cleanup | readonly unknown[]>;

/**
 * A running candidacy, as returned by `campaign`. It is not a promise, so a component can create it in `open`.
 *
 * @example
 * ```ts
 * async open(context) {
 *     this.election = this.lock.campaign(context, 'scheduler', async ({ signal }) => {
 *         while (!signal.aborted) {
 *             await this.runDueJobs(signal);
 *             await sleep(1000, undefined, { signal }); // setTimeout of node:timers/promises
 *         }
 *     });
 * }
 *
 * async close() {
 *     await this.election.resign();
 * }
 * ```
 */
export interface Election {
    /** Whether this candidate is the leader now. This is a local check, like `lease.isHeld()`. */
    readonly isLeader: boolean;

    /**
     * False if this candidate is stuck, so that the process should be restarted. Use it for a liveness probe. It does
     * not contact Redis, and it stays true for a follower, during an outage, and after a resignation.
     *
     * It is false in two cases:
     *
     * - The callback or its cleanup is still running one TTL after its term has ended. The property becomes true again
     *   if they finish.
     * - The election has failed permanently, so that {@link Election.done} rejects.
     */
    readonly isHealthy: boolean;

    /**
     * Resolves when the candidacy has ended: by `resign`, the `signal` option, closing the component, or the callback
     * releasing its lease. It does not have to be awaited.
     *
     * It stays pending during an outage, and while Redis refuses the candidate, for example for a wrong password or a
     * missing permission. The candidate logs the cause and keeps retrying.
     *
     * It rejects on any other permanent failure, which is also logged. Examples are `NO_CONNECTION`, a certificate that
     * is not trusted when the component opens, and `BAD_ARGUMENT` for a callback that returns a timer.
     */
    readonly done: Promise<void>;

    /**
     * Ends the candidacy. A leader's `lease.signal` aborts, and the lock is released once the callback and its cleanup
     * have finished. Resolves after that, and never rejects.
     *
     * Awaiting it inside the callback would therefore deadlock. Use `lease.release()` there instead.
     *
     * It is bound to its election, so it can be passed on, as in `process.once('SIGTERM', election.resign)`.
     */
    readonly resign: () => Promise<void>;
}
