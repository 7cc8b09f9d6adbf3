import type { Lease } from '../../lease/Lease';

/**
 * Stops the work that an {@link ElectedCallback} has started. It runs at the end of the leadership, and may be async.
 * The leader does not release its lock until the cleanup has finished.
 *
 * The cleanup runs after every term as leader, so it must not permanently close anything that the next term needs, such
 * as a `RunningWork`.
 */
export type Cleanup = () => unknown;

/**
 * Runs each time the candidate becomes the leader. One uninterrupted period of leadership is called a term, and
 * `lease.signal` aborts when the term ends. Returning from the callback does not end the term.
 *
 * Write the callback in one of two ways:
 *
 * - Keep working until `lease.signal` aborts. Give each endless loop its own election: see "Run several loops" in
 *   docs/recipes.md. If one job has concurrent tasks, wait for all of them, even after one has thrown. A plain
 *   `Promise.all` does not wait.
 * - If the work cannot fail once it has started, start it, and return a {@link Cleanup} function that stops it. A
 *   callback that throws must first stop what it has started, because it has returned no cleanup. If a step of the start
 *   can fail, catch its error, stop the work, and rethrow the error.
 *
 * Await all work in the callback or in its cleanup. Work that is not awaited can outlast the term, and overlap with the
 * next leader.
 *
 * If the callback returns any other object during its term, such as a timer, the election ends with `BAD_ARGUMENT`. The
 * same happens if the callback or its cleanup returns an Observable or a generator, whose work would never start.
 *
 * After the term, the candidate waits for the callback and the cleanup, however long they take. If the candidate still
 * holds the lock, as after a resignation, it keeps renewing the lock meanwhile. If the callback or the cleanup is still
 * running one TTL after the term has ended, the candidate logs an error, and {@link Election.isHealthy} becomes false.
 */
export type ElectedCallback = (lease: Lease) => void | Cleanup | Promise<void | Cleanup | readonly unknown[]>;

/**
 * One candidate's part in a leader election, as returned by `campaign`. It is not a promise, so a component can start
 * campaigning in its `open` without waiting to become the leader.
 *
 * @example
 * ```ts
 * async open(context) {
 *     this.election = this.lock.campaign(context, 'scheduler', async (lease) => {
 *         while (!lease.signal.aborted) {
 *             await this.runDueJobs(lease.signal);
 *             await sleep(1000, undefined, { signal: lease.signal }); // setTimeout of node:timers/promises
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
    /**
     * Whether this candidate is the leader now. This is a local check, like `lease.isHeld()`.
     *
     * The election does not wait for work that has only tested `isLeader`, such as a job that a timer starts. That job
     * can overlap with the next leader, even if the callback has started the timer. So the callback or its cleanup must
     * **await** the job. Prefer the loop of "Leader election" in docs/recipes.md to a timer.
     */
    readonly isLeader: boolean;

    /**
     * False if this candidate is stuck, so that the process should be restarted. Use it for a liveness probe. It does
     * not contact Redis, and it stays true for a follower, during an outage, and after a resignation.
     *
     * It is false in two cases:
     *
     * - The callback or its cleanup is still running one TTL after the leadership has ended. The property becomes true
     *   again when they finish.
     * - The election has failed permanently, so that {@link Election.done} rejects.
     */
    readonly isHealthy: boolean;

    /**
     * Resolves when the candidate has stopped campaigning. That happens when you call `resign`, abort the `signal`
     * option, close the component, or release the lease in the callback. You do not have to await this promise.
     *
     * It stays pending during an outage, and while Redis refuses the candidate, for example for a wrong password or a
     * missing permission. The candidate logs the cause and keeps retrying.
     *
     * It rejects on any other permanent failure, which is also logged. Examples are `NO_CONNECTION`, `CLOSED` if `close`
     * was called before `campaign`, a certificate that is not trusted when the component opens, and `BAD_ARGUMENT` for
     * a callback that returns a timer.
     */
    readonly done: Promise<void>;

    /**
     * Ends the candidacy. A leader's `lease.signal` aborts, and the lock is released once the callback and its cleanup
     * have finished. Resolves after that, and never rejects.
     *
     * A candidate that has resigned never campaigns again. To end only the current term, let the callback throw. So keep
     * work that can fail later, such as a connection that listens for notifications, inside the callback, instead of
     * returning a cleanup.
     *
     * Neither the callback nor its cleanup may await `resign`, or anything that awaits it, such as your application's
     * shutdown. That wait would never end, and the process would keep renewing the lock, so nobody would lead. From
     * those two functions, start `resign` or the shutdown without awaiting or returning its promise. The shutdown
     * itself must still await `resign`, or `process.exit` cuts the running job off.
     *
     * Do not call `lease.release()` instead of `resign`: it frees the lock at once, so the cleanup would run beside the
     * next leader.
     *
     * It is bound to its election, so it can be passed on.
     */
    readonly resign: () => Promise<void>;
}
