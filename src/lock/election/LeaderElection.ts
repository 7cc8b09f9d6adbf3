import { once } from 'node:events';
import { isNativeError } from 'node:util/types';
import { Acquisition } from '../../acquire/Acquisition';
import { traceIdOf } from '../../context';
import {
    badArgument,
    describeThrown,
    errorCode,
    formatKeys,
    isAbortError,
    isCancelledBy,
    isLockError,
    isRefusal,
    isTransientError,
    leaderOverdueError,
    leaseEndedError,
    reasonOf,
    toCallerError,
} from '../../errors';
import { LeaseHandle } from '../../lease/LeaseHandle';
import { onAbort } from '../../lease/signals';
import type { Telemetry } from '../../observability/Telemetry';
import type { AcquireRequest } from '../../request/AcquireRequest';
import type { Session } from '../../session/Session';
import { Backoff } from '../../util/retry';
import { monotonicNow, sleep, startTimer, stopTimer } from '../../util/time';
import { unstartedWorkError } from '../unstartedWork';
import type { Cleanup, ElectedCallback, Election } from './Election';

/** After the callback has failed, other candidates get this long to take over. */
const FAILED_TERM_BACKOFF_MS = 1000;

/**
 * A candidate that keeps failing to get the lock logs each cause only once. But if an attempt ran for longer than this
 * before it failed, the candidate was probably waiting normally in the meantime. The failure then counts as a new
 * incident, and its cause is logged again.
 */
const INCIDENT_GAP_MS = 30_000;

/**
 * While a candidate keeps failing to get the lock, it logs at most this many different errors. Without a limit, a
 * server that words each error differently would flood the log.
 */
const MAX_CAUSES_PER_INCIDENT = 10;

/** How a term (see {@link ElectedCallback}) has ended. After `lost` and `failed`, the candidate campaigns again. */
type TermOutcome = 'resigned' | 'lost' | 'failed';

/** Implements {@link Election}: waits for the lock, serves a term, and repeats until the candidacy ends. */
export class LeaderElection implements Election {
    readonly done: Promise<void>;
    readonly #request: AcquireRequest;
    readonly #onElected: ElectedCallback;
    readonly #currentSession: () => Session;
    readonly #telemetry: Telemetry;
    readonly #stop = new AbortController();
    /** The lease of the current term. */
    #lease: LeaseHandle | undefined;
    #overdueTimer: NodeJS.Timeout | undefined;
    /** The health is `overdue` while the callback or its cleanup is still running more than one TTL after its term. */
    #health: 'healthy' | 'overdue' | 'failed' = 'healthy';

    /**
     * Starts campaigning.
     *
     * @param currentSession opens the component if necessary, and throws if it has been closed
     */
    constructor(
        request: AcquireRequest,
        onElected: ElectedCallback,
        currentSession: () => Session,
        telemetry: Telemetry,
    ) {
        this.#request = request;
        this.#onElected = onElected;
        this.#currentSession = currentSession;
        this.#telemetry = telemetry;
        this.done = this.#run();
        // The failure has been reported, so it must not also become an unhandled rejection.
        this.done.catch(() => undefined);
    }

    get isLeader(): boolean {
        return this.#lease !== undefined && this.#lease.isHeld() && !this.#lease.signal.aborted;
    }

    get isHealthy(): boolean {
        return this.#health === 'healthy';
    }

    /** An arrow function, so that it also works without its object. */
    readonly resign = async (): Promise<void> => {
        this.stop(leaseEndedError('LOCK_ABORTED', this.#request.keys, 'is being released because the leader resigned'));
        await this.done.catch(() => undefined);
    };

    /** Ends the candidacy, and aborts the signals of the current term with the reason. */
    stop(reason: Error): void {
        this.#telemetry.candidacyEnded(this);
        this.#stop.abort();
        this.#lease?.lock.interrupt(reason);
    }

    async #run(): Promise<void> {
        const { context, keys, signal } = this.#request;
        if (signal?.aborted) return;
        this.#telemetry.candidacyBegan(this, keys);
        const stopObservingSignal = signal && onAbort(signal, () => void this.resign());
        try {
            for (let lease = await this.#campaign(); lease !== undefined; lease = await this.#campaign()) {
                const outcome = await this.#serveTerm(lease);
                if (outcome === 'resigned') break;
                if (outcome === 'failed') await sleep(FAILED_TERM_BACKOFF_MS, this.#stop.signal);
            }
            // The candidate has stopped on purpose, so remove it from the gauge `election.active`. This is not in the
            // `finally` block, because an election that has failed must stay in the gauge. The service still needs a
            // leader then, and the metrics must show that it has none.
            this.#telemetry.candidacyEnded(this);
        } catch (thrown) {
            this.#health = 'failed';
            const error = await toCallerError(thrown, traceIdOf(context), { key: keys[0] });
            const message = 'The election for %s failed permanently';
            this.#telemetry.reportError(this.#request, error, message, formatKeys(keys));
            throw error;
        } finally {
            stopObservingSignal?.();
        }
    }

    /**
     * Waits for the lock. Returns undefined if the candidacy has ended.
     *
     * Unlike an ordinary call, a candidate also retries when the server refuses it. A refusal, such as one caused by
     * an edit of the ACL, reaches all candidates at once. If they gave up, the service would have no leader until its
     * processes were restarted, even after an operator had corrected the mistake.
     */
    async #campaign(): Promise<LeaseHandle | undefined> {
        const request = { ...this.#request, signal: this.#stop.signal };
        const backoff = new Backoff();
        const loggedCauses = new Set<string>();
        while (!this.#stop.signal.aborted) {
            const startedAt = monotonicNow();
            try {
                const result = await new Acquisition(this.#currentSession(), request).run();
                if (result instanceof LeaseHandle) return result;
            } catch (error) {
                if (this.#stop.signal.aborted) break;
                if (!isRefusal(error) && !isTransientError(error)) throw error;
                if (monotonicNow() - startedAt > INCIDENT_GAP_MS) loggedCauses.clear();
                this.#logOncePerCause(error, loggedCauses);
                await sleep(backoff.nextDelay(), this.#stop.signal);
            }
        }
        return undefined;
    }

    /**
     * Logs why an attempt to get the lock has failed, unless that cause has been logged before.
     *
     * If the server has refused the request, for example because of an ACL, an operator must act. Each distinct reason
     * is therefore logged as an error. Any other failure is an outage, which gets one warning however its errors
     * differ.
     */
    #logOncePerCause(error: Error, loggedCauses: Set<string>): void {
        const wasRefused: boolean = isRefusal(error);
        const cause = wasRefused ? reasonOf(error) : 'outage';
        if (loggedCauses.has(cause) || loggedCauses.size >= MAX_CAUSES_PER_INCIDENT) return;
        loggedCauses.add(cause);
        if (wasRefused) {
            const message = 'The election for %s was refused, and keeps retrying';
            this.#telemetry.reportError(this.#request, error, message, formatKeys(this.#request.keys));
        } else {
            this.#log('warn', 'Cannot campaign for %s yet: %s', error.message);
        }
    }

    async #serveTerm(lease: LeaseHandle): Promise<TermOutcome> {
        // `stop` can interrupt only the lease in `#lease`. There must be no `await` between this check and the
        // assignment below, or a `stop` in between would go unnoticed.
        if (this.#stop.signal.aborted) {
            await lease.releaseDirectly().catch(() => false);
            return 'resigned';
        }
        this.#lease = lease;
        this.#telemetry.adjustGauge('election.leading', 1);
        this.#log('info', 'Gained the leadership of %s');
        // Log the end of the term as soon as the signal aborts. The callback may return much later, after the next
        // leader has already logged that it has gained the leadership.
        const { signal } = lease;
        if (signal.aborted) this.#onEndOfTerm(lease);
        else signal.addEventListener('abort', () => this.#onEndOfTerm(lease));
        try {
            if (!(await this.#runCallback(lease))) return 'failed';
            return isLockError(lease.abortReason, 'LOCK_LOST') && !this.#stop.signal.aborted ? 'lost' : 'resigned';
        } finally {
            this.#lease = undefined;
            stopTimer(this.#overdueTimer);
            if (this.#health === 'overdue') this.#telemetry.adjustGauge('election.overdue', -1);
            this.#health = 'healthy';
            // If the callback has thrown, the lease's signal may not have aborted yet, and reentrant calls that the
            // callback started may still be running. Abort the signals of all leases on this lock, so that those calls
            // stop too.
            lease.lock.interrupt(
                leaseEndedError('LOCK_ABORTED', lease.keys, 'is being released because the term has ended'),
            );
            await lease.releaseDirectly().catch(() => false);
        }
    }

    #onEndOfTerm(lease: LeaseHandle): void {
        this.#telemetry.adjustGauge('election.leading', -1);
        // Find out whether the term has ended because the callback failed. Only in that case has `#serveTerm` already
        // cleared `#lease` by the time the signal aborts.
        const hasFailed = this.#lease !== lease;
        if (hasFailed || isLockError(lease.abortReason, 'LOCK_LOST')) this.#log('warn', 'Lost the leadership of %s');
        else this.#log('info', 'Resigned the leadership of %s');
        if (!hasFailed) this.#overdueTimer = startTimer(lease.ttl, () => this.#reportOverdue(lease));
    }

    /**
     * Reports a callback that has outlasted its term, and does nothing to recover. The callback may still be working,
     * so it would be unsafe to start another term, or to release a lock that is still held after a resignation.
     */
    #reportOverdue({ keys, ttl }: LeaseHandle): void {
        this.#health = 'overdue';
        this.#telemetry.adjustGauge('election.overdue', 1);
        const message = 'The leader callback for %s has outlasted its term';
        this.#telemetry.reportError(this.#request, leaderOverdueError(keys, ttl), message, formatKeys(keys));
    }

    /**
     * Runs the callback, waits for the end of the term, and runs the cleanup.
     *
     * @returns false if the callback or the cleanup failed
     * @throws BadRequestException `BAD_ARGUMENT` if either returns an invalid result, such as an Observable. That is a
     * bug that would recur in every term, so it ends the election.
     */
    async #runCallback(lease: LeaseHandle): Promise<boolean> {
        const { signal } = lease;
        let mistake: Error | undefined;
        try {
            const result: unknown = await this.#onElected(lease);
            mistake = unstartedWorkError(result, 'onElected') ?? this.#leakedObjectError(result);
            if (mistake === undefined) {
                if (!signal.aborted) await once(signal, 'abort');
                const cleanupResult: unknown = typeof result === 'function' ? await (result as Cleanup)() : undefined;
                mistake = unstartedWorkError(cleanupResult, 'onElected', 'has a cleanup function that returned');
            }
        } catch (error) {
            if (isEndOfTerm(error, signal, lease.abortReason)) return true;
            const cause = isNativeError(error) ? error : new Error(describeThrown(error));
            this.#telemetry.count('election.failed_terms');
            const subject = { context: lease, keys: lease.keys };
            this.#telemetry.reportError(subject, cause, 'The leader callback for %s failed', formatKeys(lease.keys));
            return false;
        }
        if (mistake !== undefined) throw mistake;
        return true;
    }

    /**
     * Returns an error if the callback has returned an object while the candidate is still the leader. For example,
     * `() => setInterval(work, 1000)` returns a timer, which would keep running after the leadership has ended.
     *
     * An array of undefined values is allowed, because that is the result of `Promise.all` for finished work.
     *
     * After the leadership has ended, this check accepts any result, because the callback has kept working until the
     * end.
     */
    #leakedObjectError(result: unknown): Error | undefined {
        if (typeof result !== 'object' || result === null || !this.isLeader) return undefined;
        if (Array.isArray(result) && result.every((item) => item === undefined)) return undefined;
        return badArgument('onElected', 'must return nothing or a cleanup function, not an object such as a timer.');
    }

    /** The first placeholder of the message is the key. */
    #log(level: 'info' | 'warn', message: string, ...args: unknown[]): void {
        this.#telemetry.log(level, this.#request, message, formatKeys(this.#request.keys), ...args);
    }
}

/**
 * Whether the callback has thrown this error only because its leadership has ended. Such an error is not a failure.
 *
 * The error need not come from `signal` itself. The callback may have used the signal of a nested lease, which aborts
 * at the same time but can have another error object as its reason. So any abort error counts, and so does any error
 * with the same code as `abortReason`.
 */
function isEndOfTerm(error: unknown, signal: AbortSignal, abortReason: Error | undefined): boolean {
    if (!signal.aborted) return false;
    return isCancelledBy(error, signal) || isAbortError(error) || errorCode(error) === errorCode(abortReason);
}
