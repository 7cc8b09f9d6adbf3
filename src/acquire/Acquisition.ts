import {
    abortedError,
    closedError,
    formatKeys,
    isLockError,
    isTransientError,
    lateGrantError,
    noReplyError,
    outageOf,
} from '../errors';
import type { Session, SessionMember } from '../session/Session';
import type { Waiter } from '../session/Waiter';
import { parseHolderId } from '../store/holderId';
import { NEW_TICKET } from '../store/LockStore';
import type { LockStore } from '../store/LockStore';
import { MAX_TIMER_DELAY_MS, monotonicNow, startTimer, stopTimer, timeUntil, waitAtMost } from '../util/time';
import type { AcquireRequest } from '../lease/AcquireRequest';
import { Grant } from '../lease/Grant';
import type { ContendedKey } from '../lease/Grant';
import type { LeaseHandle } from '../lease/LeaseHandle';
import { isAdmitted } from './reentrancy';
import { onAbort } from '../lease/signals';

/** A waiter polls rather than wait longer for the subscription, whose server may be slow or unresponsive. */
const MAX_SUBSCRIBE_WAIT_MS = 1000;

/** How long after its timeout a call still waits for the reply to its last request. */
export const FINAL_REPLY_TIMEOUT_MS = 200;

/**
 * For how long a multi-key call at first keeps its earlier keys while it waits for the next one. With 50 ms, contended
 * two-key locks measured 17% slower.
 */
const INITIAL_PATIENCE_MS = 100;

/**
 * How often its patience must have run out before a multi-key call waits for a key that sorts before one that it has.
 * Only that serves it among callers that nest the keys in another order. But it also exhausts the patience of a rival
 * that keeps to the sorted order. If once were enough, that rival would do the same to the next, without end.
 */
const EXPIRIES_BEFORE_REORDERING = 2;

/**
 * For how long a try repeats incomplete attempts, as a multiple of `options.command_timeout`. A rival keeps its part
 * until it has all its replies, and gives up on one within 1.25 times that timeout.
 */
const TRY_TIMEOUT_FACTOR = 1.5;

/** Tries that have split the keys or votes twice pause for a random time up to this, so that one of them gets ahead. */
const MAX_TRY_DELAY_MS = 50;

export type AcquireResult = LeaseHandle | ContendedKey;

interface Failure {
    readonly status: 'failed';
    readonly error: Error;
}

/** Why a call does not have its lock yet. */
type Obstacle = ContendedKey | Failure;

/** How the request for one or more keys has ended. */
type Outcome = { readonly status: 'granted' } | { readonly status: 'cancelled' } | Obstacle;

/**
 * How an attempt has ended. An `incomplete` one was rolled back although the lock may be free: it was granted after its
 * deadline, or has split the keys or the Redlock votes with a competing call that is rolling back too.
 */
type AttemptResult = 'delivered' | 'incomplete' | 'blocked';

const GRANTED: Outcome = { status: 'granted' };
const CANCELLED: Outcome = { status: 'cancelled' };

interface Caller {
    resolve(result: AcquireResult): void;
    reject(error: unknown): void;
}

/**
 * One acquiring call: a first attempt, which usually succeeds, and then the wait queue.
 *
 * Each attempt fills a new {@link Grant}, which is either delivered to the caller or rolled back.
 *
 * The caller's result is decoupled from the requests in flight. On a timeout, abort or close the result settles
 * promptly, while the acquisition continues until it has rolled back whatever Redis grants afterwards.
 */
export class Acquisition implements SessionMember {
    readonly #session: Session;
    readonly #request: AcquireRequest;
    readonly #sortedKeys: readonly string[];
    readonly #waiter: Waiter;
    /** Undefined once the result has settled. */
    #caller: Caller | undefined;
    /** That of the current attempt, until it is delivered. */
    #grant: Grant | undefined;
    /** That of the previous attempt. */
    #rollback: Promise<Error | undefined> | undefined;
    /** False once the timeout has passed or the result has settled. */
    #mayWait: boolean;
    #timeoutTimer: NodeJS.Timeout | undefined;
    #stopObservingSignal: (() => void) | undefined;
    /** The latest one, which becomes the result if the call gives up. */
    #obstacle: Obstacle | undefined;
    /** From the first refusal: the call's position in every wait queue that it joins, under any holder id. */
    #ticket = NEW_TICKET;
    /** Infinity once the call has been admitted to a wait queue, because it is never refused after that. */
    #maxWaiters: number;
    /** The key to obtain first: the lowest one, until the call starts over with one that was busy. */
    #firstKey: string;
    /** For how many milliseconds a multi-key call keeps its earlier keys while it waits for the next one. */
    #patience = INITIAL_PATIENCE_MS;
    #patienceExpiries = 0;
    /** Whether a multi-key call has given its keys up to start over with a busy one. */
    #hasYielded = false;

    constructor(session: Session, request: AcquireRequest) {
        this.#session = session;
        this.#request = request;
        this.#sortedKeys = request.keys.length === 1 ? request.keys : request.keys.toSorted();
        this.#firstKey = this.#sortedKeys[0] ?? '';
        this.#waiter = session.waiters.createWaiter();
        this.#mayWait = request.timeout > 0;
        this.#maxWaiters = request.maxWaiters;
    }

    /** Resolves with a lease or with contention. Rejects only if the call failed or was cancelled. */
    run(): Promise<AcquireResult> {
        const { signal, timeout } = this.#request;
        // With a timeout of 0 the call never waits, and only the store's own timeouts apply.
        if (this.#mayWait && timeout < MAX_TIMER_DELAY_MS) {
            this.#timeoutTimer = startTimer(Math.ceil(timeout), () => this.#onTimeout());
        }
        this.#stopObservingSignal =
            signal && onAbort(signal, () => this.#end()?.reject(abortedError(this.#request.keys)));
        return new Promise((resolve, reject) => {
            this.#caller = { resolve, reject };
            void this.#acquire();
        });
    }

    onClosing(): void {
        if (!isAdmitted(this.#session, this.#request.context)) this.#end()?.reject(closedError());
    }

    async #acquire(): Promise<void> {
        const membership = this.#session.members.add(this);
        try {
            const store = this.#session.store ?? (await this.#session.opened);
            let result = this.#queuesAtOnce() ? 'blocked' : await this.#attempt((grant) => this.#tryAllKeys(grant));
            if (result === 'delivered') return;
            if (this.#mayWait) result = await this.#wait(store);
            else if (result === 'incomplete') result = await this.#tryAgain();
            if (result !== 'delivered') this.#giveUp();
        } catch (error) {
            this.#end()?.reject(error);
        } finally {
            membership.remove();
        }
    }

    /**
     * If another call of this session is waiting for a key, a request that does not queue would be wasted. This call
     * stays behind one that is still in its first attempt, because a ticket dates from the first refusal.
     */
    #queuesAtOnce(): boolean {
        return this.#mayWait && this.#sortedKeys.some((key) => this.#session.waiters.has(key));
    }

    /** Fills a new grant, and delivers it to the caller or rolls it back. Rejects only with a permanent error. */
    async #attempt(obtainKeys: (grant: Grant) => Promise<Outcome>): Promise<AttemptResult> {
        const grant = (this.#grant = new Grant(this.#session, this.#request));
        let outcome: Outcome;
        try {
            outcome = await obtainKeys(grant);
        } catch (error) {
            outcome = failure(error);
        }
        // If the call has ended meanwhile, the grant has been rolled back and is not held.
        if (outcome.status === 'granted' && grant.isHeld()) {
            this.#grant = undefined;
            this.#end()?.resolve(grant.deliver(this.#request));
            return 'delivered';
        }
        const isSplitVote = outcome.status === 'contended' && outcome.nextStep === 'try-again';
        const isIncomplete = isSplitVote || (outcome.status !== 'failed' && grant.grantedKeys.length > 0);
        this.#rollback = grant.rollBack();
        if (outcome.status === 'granted') this.#recordObstacle(failure(lateGrantError(this.#request.keys, grant.ttl)));
        else if (outcome.status !== 'cancelled') this.#recordObstacle(outcome);
        return isIncomplete ? 'incomplete' : 'blocked';
    }

    /**
     * The caller has no time to wait, but must not be told that a free lock is taken.
     *
     * The part that an incomplete attempt had may have made a rival give up. So the call starts over with the key that
     * was refused, and gives up only after an attempt that had nothing. Of several such calls, the last one wins.
     */
    async #tryAgain(): Promise<AttemptResult> {
        const until = monotonicNow() + TRY_TIMEOUT_FACTOR * this.#session.settings.command_timeout;
        for (;;) {
            // Until it is rolled back, the previous attempt can be in the way of a rival, or of the next one.
            const rollbackError = await this.#rollback;
            if (rollbackError !== undefined) throw rollbackError;
            // Decided beforehand, so that an attempt during which the process was paused is followed by another.
            const isLastAttempt = monotonicNow() >= until;
            if (this.#obstacle?.status === 'contended') this.#firstKey = this.#obstacle.key;
            const result = await this.#attempt((grant) =>
                this.#obtainInOrder(grant, (key) => this.#tryKey(grant, key)),
            );
            if (result !== 'incomplete' || this.#obstacle?.status === 'failed' || isLastAttempt) return result;
            await this.#waiter.sleep(Math.random() * MAX_TRY_DELAY_MS);
        }
    }

    #tryAllKeys(grant: Grant): Promise<Outcome> {
        return this.#isMultiKey ? this.#tryKeys(grant) : this.#tryKey(grant, this.#firstKey);
    }

    /**
     * Tries once to obtain a key.
     *
     * @param ticket joins or polls the wait queue at this position
     */
    #tryKey(grant: Grant, key: string, ticket?: number): Promise<Outcome> {
        if (this.#caller === undefined) return Promise.resolve(CANCELLED);
        grant.holdForAtLeast(this.#request.minHoldTime);
        return grant.acquire(key, ticket, this.#maxWaiters);
    }

    /** @throws the error of a failure that is not transient */
    #recordObstacle(obstacle: Obstacle): void {
        const { context, keys, timeout } = this.#request;
        if (obstacle.status === 'contended') {
            if (this.#ticket === NEW_TICKET) this.#ticket = obstacle.ticket;
        } else if (!isTransientError(obstacle.error)) {
            throw obstacle.error;
        } else if (timeout === Infinity && this.#mayWait && this.#obstacle?.status !== 'failed') {
            // A call that waits indefinitely would otherwise never reveal the problem.
            const message = 'Still waiting for lock %s: %s';
            this.#session.telemetry.log('warn', { context, keys }, message, formatKeys(keys), obstacle.error.message);
        }
        this.#obstacle = obstacle;
    }

    // Waiting

    /** A single-key call normally needs only one attempt here, which stays in the wait queue until it is granted. */
    async #wait(store: LockStore): Promise<AttemptResult> {
        const { clientId, telemetry } = this.#session;
        telemetry.adjustGauge('acquire.waiting', 1);
        try {
            await waitAtMost(store.subscribe(clientId), Math.min(MAX_SUBSCRIBE_WAIT_MS, this.#request.timeout / 2));
            for (;;) {
                if (this.#obstacle?.status === 'failed') await this.#sleepAfter(this.#obstacle);
                const result = await this.#attempt((grant) =>
                    this.#isMultiKey ? this.#waitForKeys(grant) : this.#waitForKey(grant, this.#firstKey),
                );
                if (result === 'delivered' || !this.#mayWait) return result;
            }
        } finally {
            telemetry.adjustGauge('acquire.waiting', -1);
        }
    }

    /**
     * Stays in the wait queue of one key until it is granted, the wait is over, or a new holder id is needed. A
     * transient error does not end it, because polling under the same holder id resolves the unknown outcome.
     *
     * @param until ends the wait earlier than the call's timeout, on the monotonic clock
     */
    async #waitForKey(grant: Grant, key: string, until = Infinity): Promise<Outcome> {
        let ticket = this.#ticket;
        this.#session.waiters.add(key, grant.holderId, this.#waiter);
        try {
            for (;;) {
                // The key may have become free without a notification, so the timeout is followed by a last poll.
                const isLastPoll = !this.#mayWait || monotonicNow() >= until;
                const outcome = await this.#tryKey(grant, key, ticket).catch(failure);
                this.#waiter.endTurn(outcome.status === 'granted' || outcome.status === 'contended');
                if (outcome.status === 'granted' || outcome.status === 'cancelled') return outcome;
                if (outcome.status === 'contended') {
                    if (outcome.nextStep === 'give-up') {
                        this.#mayWait = false;
                        return outcome;
                    }
                    this.#maxWaiters = Infinity;
                    ticket = outcome.ticket;
                    // If every call behind a stuck key spent its patience, together they would block their other keys.
                    if ((outcome.waitersAhead ?? 0) > 0 && key !== this.#firstKey && !this.#hasYielded) return outcome;
                }
                if (isLastPoll || this.#needsNewHolderId(grant, outcome)) return outcome;
                this.#recordObstacle(outcome);
                await this.#sleepAfter(outcome, until);
            }
        } finally {
            this.#session.waiters.remove(key, grant.holderId, this.#waiter);
        }
    }

    /** Sleeps until the next request is due, a notification arrives, or the wait is over. */
    async #sleepAfter(obstacle: Obstacle, until = Infinity): Promise<void> {
        if (!this.#mayWait) return;
        if (obstacle.status === 'failed') return this.#waiter.awaitTurn(outageOf(obstacle.error));
        const wasNotified = await this.#waiter.sleep(Math.min(obstacle.retryIn, timeUntil(until)));
        if (!wasNotified) this.#session.store?.checkSubscription();
    }

    #needsNewHolderId({ holderId }: Grant, obstacle: Obstacle): boolean {
        // A Redlock waiter can give back the votes that it has collected only by rolling back.
        if (obstacle.status === 'failed') return isLockError(obstacle.error, 'NO_QUORUM');
        if (obstacle.nextStep === 'start-over') return true;
        // The subscriber has moved to another server. Under its current id, the waiter would be treated as dead.
        return !this.#session.store?.isLivenessDetectable && parseHolderId(holderId)?.isLivenessDetectable === true;
    }

    // Several keys

    get #isMultiKey(): boolean {
        return this.#sortedKeys.length > 1;
    }

    /** Requests all keys in one pipeline. Awaits every reply even after an error, because the rollback must follow them. */
    async #tryKeys(grant: Grant): Promise<Outcome> {
        const outcomes = await Promise.all(
            this.#sortedKeys.map(async (key) => {
                const outcome = await this.#tryKey(grant, key).catch(failure);
                // The call may time out before the other replies arrive.
                if (outcome.status === 'contended') this.#recordObstacle(outcome);
                return outcome;
            }),
        );
        const failed = outcomes.find(({ status }) => status === 'failed');
        const split = outcomes.find((outcome) => outcome.status === 'contended' && outcome.nextStep === 'try-again');
        return failed ?? split ?? outcomes.find(({ status }) => status !== 'granted') ?? GRANTED;
    }

    /**
     * Waits for the keys in sorted order and keeps the earlier ones, but only while its patience lasts. The next attempt
     * then starts with the key that was busy, and holds nothing until it has that. So the call is never a lasting part
     * of a deadlock, even with callers that nest the same keys in another order.
     *
     * Its ticket stays the same, so in time it is the first waiter for every key. And its patience grows, so in time it
     * outlasts their holders, provided that the length of their holds is bounded.
     */
    #waitForKeys(grant: Grant): Promise<Outcome> {
        return this.#obtainInOrder(grant, async (key) => {
            if (key === this.#firstKey) return this.#waitForKey(grant, key);
            const mayWait = key > this.#firstKey || this.#patienceExpiries >= EXPIRIES_BEFORE_REORDERING;
            const until = mayWait ? monotonicNow() + this.#patience : 0;
            const outcome = await this.#waitForKey(grant, key, until);
            if (outcome.status === 'granted') return outcome;
            this.#firstKey = key;
            this.#hasYielded = true;
            if (outcome.status === 'contended' && mayWait && monotonicNow() >= until) {
                this.#patienceExpiries += 1;
                // Two calls that yield to each other at the same moment swap their keys, and must not do so again.
                this.#patience *= 2 - Math.random() / 2;
            }
            return outcome;
        });
    }

    /** Obtains the first key and then the others in sorted order, and renews the earlier ones meanwhile. */
    async #obtainInOrder(grant: Grant, obtainKey: (key: string) => Promise<Outcome>): Promise<Outcome> {
        for (const key of [this.#firstKey, ...this.#sortedKeys.filter((other) => other !== this.#firstKey)]) {
            const outcome = await obtainKey(key);
            if (outcome.status !== 'granted' || !this.#isMultiKey) return outcome;
            grant.setRenewing(true);
        }
        // Only a request can make minHoldTime count from now in Redis.
        if (grant.isFresh() && this.#request.minHoldTime === 0) return GRANTED;
        // A final renewal confirms that the earlier keys are still held, and restarts their TTL.
        grant.holdForAtLeast(this.#request.minHoldTime);
        return (await grant.renew(grant.ttl)) ? GRANTED : failure(lateGrantError(this.#request.keys, grant.ttl));
    }

    // Ending

    #onTimeout(): void {
        this.#stopWaiting();
        this.#timeoutTimer = startTimer(FINAL_REPLY_TIMEOUT_MS, () => this.#giveUp());
    }

    #giveUp(): void {
        const obstacle = this.#obstacle;
        const { address, settings } = this.#session;
        if (obstacle?.status === 'contended') this.#end()?.resolve(obstacle);
        else this.#end()?.reject(obstacle?.error ?? noReplyError(address, settings.replicas > 0));
    }

    #stopWaiting(): void {
        this.#mayWait = false;
        this.#waiter.notify();
    }

    /** Ends the wait, leaving no timer or listener behind. Returns the caller, unless it already has its result. */
    #end(): Caller | undefined {
        const caller = this.#caller;
        this.#caller = undefined;
        this.#stopWaiting();
        stopTimer(this.#timeoutTimer);
        this.#stopObservingSignal?.();
        // Even while a request is in flight, or the caller's next try could be refused because of this call.
        void this.#grant?.rollBack();
        return caller;
    }
}

function failure(error: unknown): Failure {
    return { status: 'failed', error: error as Error };
}
