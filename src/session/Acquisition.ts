import { Backoff } from '../Backoff';
import { isLockError, isRetryable } from '../errors';
import { formatKeys } from '../keys';
import type { AcquireRequest } from '../lease/AcquireRequest';
import type { LeaseBackend } from '../lease/LeaseBackend';
import type { LeaseHandle } from '../lease/LeaseHandle';
import { Attempt } from '../lease/Attempt';
import { NEW_TICKET } from '../store/LockStore';
import type { AcquireReply, Contended, LockStore } from '../store/LockStore';
import { waitAtMost } from '../time';
import { abortedError, lateGrantError } from './sessionErrors';
import { Waiter } from './Waiter';
import type { WaiterListener } from './Waiter';
import type { WaiterRegistry } from './WaiterRegistry';

/** A waiter polls rather than wait longer for the subscription, whose server may be slow or unresponsive. */
const MAX_SUBSCRIBE_WAIT_MS = 1000;

/** What an acquisition needs from its session. */
export interface AcquisitionHost {
    /** Undefined until the session is open. */
    readonly store: LockStore | undefined;
    readonly opened: Promise<LockStore>;
    /** After how many ms the store's own timeouts end a request to an unresponsive server. */
    readonly maxAttemptDuration: number;
    readonly waiters: WaiterRegistry;
    readonly leaseBackend: LeaseBackend;
    /** Creates the error for a call that timed out before it received any reply. */
    noReplyError(): Error;
}

/** The reply for the key at which a call was stopped. */
export interface ContendedKey extends Contended {
    readonly key: string;
}

export type AcquireResult = { readonly status: 'acquired'; readonly lease: LeaseHandle } | ContendedKey;

interface TransientFailure {
    readonly status: 'failed';
    readonly error: Error;
    /** Shared by consecutive failures. */
    readonly backoff: Backoff;
}

/**
 * `inconclusive` means that the lock was rolled back although it may be free: the grant arrived after its deadline, or
 * the keys may have been split with a competing multi-key call that is rolling back too.
 */
type FirstAttemptOutcome = 'acquired' | 'contended' | 'failed' | 'inconclusive';

interface Resolvers {
    resolve(result: AcquireResult): void;
    reject(error: unknown): void;
}

/**
 * One acquiring call: a first attempt, which usually succeeds, and then the wait queue.
 *
 * Each {@link Attempt} is either delivered to the caller or rolled back. Multi-key callers
 * cannot deadlock, because they wait for their keys one at a time, in sorted order.
 *
 * The caller's result is decoupled from the requests in flight. On a timeout, abort or close the result settles
 * promptly, while {@link Acquisition.run} continues until it has rolled back whatever Redis grants afterwards.
 */
export class Acquisition implements WaiterListener {
    readonly request: AcquireRequest;
    /** Resolves with a lease or with contention. Rejects only if the call failed or was cancelled. */
    readonly result: Promise<AcquireResult>;
    readonly #host: AcquisitionHost;
    readonly #waiter: Waiter;
    /** Undefined once the result has settled. */
    #resolvers: Resolvers | undefined;
    /** Why the most recent request did not succeed. It becomes the result if the call gives up. */
    #lastOutcome: ContendedKey | TransientFailure | undefined;
    /** The queue position to return to after a change of holder id. */
    #savedPosition: { readonly key: string; readonly ticket: number } | undefined;

    constructor(host: AcquisitionHost, request: AcquireRequest) {
        this.request = request;
        this.result = new Promise((resolve, reject) => (this.#resolvers = { resolve, reject }));
        this.#host = host;
        this.#waiter = new Waiter(request, this);
    }

    /**
     * Settles {@link Acquisition.result}. Never rejects.
     *
     * @param onFinished called when no further attempt will be made
     */
    async run(onFinished: () => void): Promise<void> {
        try {
            // Most calls end with their first attempt. If the store would time out first, they need no timer.
            if (this.request.timeout <= this.#host.maxAttemptDuration) this.#waiter.enforceTimeout();
            const store = this.#host.store ?? (await this.#host.opened);
            if (this.#isSettled()) return;
            const outcome = await this.#firstAttempt(store);
            if (this.#isSettled()) return;
            if (!this.#waiter.isDone) {
                await this.#wait(store);
            } else if (outcome === 'inconclusive') {
                // The caller has no time to wait, but must not be told that a free lock is taken.
                await this.#attemptInOrder(store, (attempt, key) => this.#tryKey(store, attempt, key));
            }
            this.#giveUp();
        } catch (error) {
            this.cancel(error);
        } finally {
            onFinished();
        }
    }

    cancel(error: unknown): void {
        this.#endWait()?.reject(error);
    }

    onAborted(): void {
        this.cancel(abortedError(this.request));
    }

    onReplyOverdue(): void {
        this.#giveUp();
    }

    /**
     * Requests all keys without queueing: the first alone, so that it decides between callers with the same keys, and
     * then the others in one pipeline.
     */
    async #firstAttempt(store: LockStore): Promise<FirstAttemptOutcome> {
        const attempt = new Attempt(this.#host.leaseBackend, store, this.request);
        const keys = this.#sortedKeys();
        try {
            if (!(await this.#tryKey(store, attempt, keys[0] ?? ''))) return 'contended';
            const hasAllKeys = keys.length === 1 || (await this.#tryKeys(store, attempt, keys.slice(1)));
            if (hasAllKeys && this.#deliver(attempt)) return 'acquired';
            // Awaited, so that the next attempt does not contend with this one.
            await attempt.rollBack();
            return 'inconclusive';
        } catch (error) {
            void attempt.rollBack();
            this.#recordOrRethrow(error);
            return 'failed';
        }
    }

    async #wait(store: LockStore): Promise<void> {
        this.#waiter.enforceTimeout();
        const { clientId, telemetry } = this.#host.leaseBackend;
        telemetry.adjustGauge('acquire.waiting', 1);
        try {
            await waitAtMost(store.subscribe(clientId), Math.min(MAX_SUBSCRIBE_WAIT_MS, this.request.timeout / 2));
            do {
                await this.#attemptInOrder(store, (attempt, key) => this.#waitForKey(store, attempt, key));
                if (this.#lastOutcome?.status === 'failed') await this.#waiter.sleep(this.#retryDelay());
            } while (!this.#waiter.isDone);
        } finally {
            telemetry.adjustGauge('acquire.waiting', -1);
        }
    }

    /** @param obtainKey resolves to whether the key was granted */
    async #attemptInOrder(
        store: LockStore,
        obtainKey: (attempt: Attempt, key: string) => Promise<boolean>,
    ): Promise<void> {
        const attempt = new Attempt(this.#host.leaseBackend, store, this.request);
        const isMultiKey = this.request.keys.length > 1;
        let isDelivered = false;
        try {
            for (const key of this.#sortedKeys()) {
                if (this.#isSettled() || !(await obtainKey(attempt, key))) return;
                if (isMultiKey) attempt.startRenewing();
            }
            // A final renewal confirms that the earlier keys are still held, and gives all keys the same deadline.
            if (isMultiKey && !(await attempt.renew())) throw lateGrantError(this.request);
            isDelivered = this.#deliver(attempt);
        } catch (error) {
            this.#recordOrRethrow(error);
        } finally {
            if (!isDelivered) void attempt.rollBack();
        }
    }

    async #tryKey(store: LockStore, attempt: Attempt, key: string): Promise<boolean> {
        const reply = await attempt.requestKey(key, (ttl) => store.acquire(key, attempt.holderId, ttl));
        if (reply.status === 'granted') return true;
        attempt.forgetKey(key);
        this.#lastOutcome = { ...reply, key };
        return false;
    }

    /** Awaits every reply even after an error, because a key must not be rolled back while its request is in flight. */
    async #tryKeys(store: LockStore, attempt: Attempt, keys: readonly string[]): Promise<boolean> {
        const results = await Promise.allSettled(keys.map((key) => this.#tryKey(store, attempt, key)));
        for (const result of results) if (result.status === 'rejected') throw result.reason;
        return results.every((result) => result.status === 'fulfilled' && result.value);
    }

    /** Stays in the wait queue of one key until it is granted, the wait is done, or a new holder id is needed. */
    async #waitForKey(store: LockStore, attempt: Attempt, key: string): Promise<boolean> {
        let ticket = this.#takeSavedTicket(key);
        this.#host.waiters.add(key, attempt.holderId, this.#waiter);
        try {
            while (!this.#isSettled()) {
                // The key may have become free without a notification, so the timeout is followed by a last poll.
                const isLastPoll = this.#waiter.isDone;
                const reply = await this.#poll(store, attempt, key, ticket);
                if (reply?.status === 'granted') return true;
                if (isLastPoll) break;
                ticket = reply?.ticket ?? ticket;
                const wasNotified = await this.#waiter.sleep(this.#retryDelay());
                if (this.#waiter.isDone) continue;
                if (!wasNotified) store.checkSubscription();
                // The subscriber has moved to another server. Under its current id, the waiter would be treated as dead.
                if (attempt.isLivenessDetectable && !store.isLivenessDetectable) {
                    this.#savedPosition = { key, ticket };
                    break;
                }
            }
            return false;
        } finally {
            this.#host.waiters.remove(key, attempt.holderId, this.#waiter);
        }
    }

    #sortedKeys(): readonly string[] {
        const { keys } = this.request;
        return keys.length === 1 ? keys : keys.toSorted();
    }

    #takeSavedTicket(key: string): number {
        if (this.#savedPosition?.key !== key) return NEW_TICKET;
        const { ticket } = this.#savedPosition;
        this.#savedPosition = undefined;
        return ticket;
    }

    /** Returns undefined after a transient error. Retrying under the same holder id resolves its unknown outcome. */
    async #poll(store: LockStore, attempt: Attempt, key: string, ticket: number): Promise<AcquireReply | undefined> {
        try {
            const reply = await attempt.requestKey(key, (ttl) => store.acquire(key, attempt.holderId, ttl, ticket));
            if (reply.status === 'contended') this.#lastOutcome = { ...reply, key };
            return reply;
        } catch (error) {
            // Without a quorum, the votes collected so far must be released, which requires a new holder id.
            if (isLockError(error, 'NO_QUORUM')) throw error;
            this.#recordOrRethrow(error);
            return undefined;
        }
    }

    /** Hands a successful attempt to the caller. Returns false if it has expired, or the result has already settled. */
    #deliver(attempt: Attempt): boolean {
        if (this.#isSettled()) return false;
        if (!attempt.isValid()) {
            this.#recordOrRethrow(lateGrantError(this.request));
            return false;
        }
        this.#endWait()?.resolve({ status: 'acquired', lease: attempt.complete() });
        return true;
    }

    #giveUp(): void {
        const outcome = this.#lastOutcome;
        if (outcome?.status === 'contended') this.#endWait()?.resolve(outcome);
        else this.#endWait()?.reject(outcome?.error ?? this.#host.noReplyError());
    }

    #isSettled(): boolean {
        return this.#resolvers === undefined;
    }

    /** Ends the wait and returns the resolvers of the result, or undefined if it has already settled. */
    #endWait(): Resolvers | undefined {
        const resolvers = this.#resolvers;
        this.#resolvers = undefined;
        this.#waiter.dispose();
        return resolvers;
    }

    /** Records a transient error, and rethrows a permanent one. */
    #recordOrRethrow(error: unknown): void {
        if (!isRetryable(error)) throw error;
        const previous = this.#lastOutcome;
        const backoff = previous?.status === 'failed' ? previous.backoff : new Backoff();
        this.#lastOutcome = { status: 'failed', error: error as Error, backoff };
        // A call that waits indefinitely would otherwise never reveal the problem.
        if (previous?.status !== 'failed' && this.request.timeout === Infinity && !this.#isSettled()) {
            const { context, keys } = this.request;
            const { message } = this.#lastOutcome.error;
            this.#host.leaseBackend.telemetry.log(
                'warn',
                context,
                'Still waiting for lock %s: %s',
                formatKeys(keys),
                message,
            );
        }
    }

    #retryDelay(): number {
        const outcome = this.#lastOutcome;
        return outcome?.status === 'failed' ? outcome.backoff.nextDelay() : (outcome?.retryIn ?? 0);
    }
}
