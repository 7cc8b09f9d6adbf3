import { isRetryable } from '../../errors';
import { CLOCK_DRIFT_FACTOR, monotonicNow, startTimer } from '../../time';
import type { AcquireReply, LockStore } from '../LockStore';

const RELEASE_RETRY_DELAY_MS = 200;

/** One of the independent Redis servers of a Redlock, and what this client has learned about it. */
export class RedlockNode {
    readonly store: LockStore;
    /** Whether a request has failed with a transient error, and no acquire request has been answered since. */
    hasFailed = false;
    /** Whether the node can coordinate the wait queue: it has not failed, or is being given another chance. */
    canCoordinate = true;
    /** For how long a failed release is retried. */
    readonly #releaseRetryBudget: number;
    readonly #pendingAcquires = new Map<string, Promise<unknown>>();
    /** A lower bound on the node's clock minus our drift-adjusted monotonic clock, in ms. */
    #clockOffset = -Infinity;

    constructor(store: LockStore, releaseRetryBudget: number) {
        this.store = store;
        this.#releaseRetryBudget = releaseRetryBudget;
    }

    async acquire(key: string, holderId: string, ttl: number, ticket?: number): Promise<AcquireReply> {
        const id = nodeLockId(key, holderId);
        const request = this.store.acquire(key, holderId, ttl, ticket);
        this.#pendingAcquires.set(id, request);
        try {
            const reply = await request;
            this.hasFailed = false;
            this.canCoordinate = true;
            if (reply.status === 'granted') this.#observeClock(reply.fencingToken);
            return reply;
        } catch (error) {
            this.#recordFailure(error);
            throw error;
        } finally {
            if (this.#pendingAcquires.get(id) === request) this.#pendingAcquires.delete(id);
        }
    }

    /**
     * Releases the key. A transient error is retried in the background, or the key would block this node's vote. There
     * are no retries if the node had already failed, because they would pile up throughout a long outage.
     */
    release(key: string, holderId: string, retainFor: number): Promise<boolean> {
        const retryUntil = this.hasFailed ? 0 : monotonicNow() + this.#releaseRetryBudget;
        return this.#release(key, holderId, retainFor, retryUntil);
    }

    /** The time on our monotonic clock by which the node's clock has certainly passed a fencing token. */
    localTimeWhenClockExceeds(fencingToken: number): number {
        return (fencingToken / 1000 - this.#clockOffset) / (1 - CLOCK_DRIFT_FACTOR);
    }

    async #release(key: string, holderId: string, retainFor: number, retryUntil: number): Promise<boolean> {
        const sentAt = monotonicNow();
        // The majority does not wait for a slow node, so its acquire can still be pending. If that is resent after this
        // release has found nothing, the key would stay locked on this node. So release again once it has settled.
        const pendingAcquire = this.#pendingAcquires.get(nodeLockId(key, holderId));
        try {
            const wasHeld = await this.store.release(key, holderId, retainFor);
            if (wasHeld || pendingAcquire === undefined) return wasHeld;
            await pendingAcquire;
            return await this.store.release(key, holderId, retainFor);
        } catch (error) {
            this.#recordFailure(error);
            if (isRetryable(error) && monotonicNow() < retryUntil) {
                const retainUntil = sentAt + retainFor;
                const retry = (): void => {
                    const stillRetainFor = Math.max(0, Math.ceil(retainUntil - monotonicNow()));
                    this.#release(key, holderId, stillRetainFor, retryUntil).catch(() => false);
                };
                startTimer(RELEASE_RETRY_DELAY_MS, retry);
            }
            throw error;
        }
    }

    /** A node with a permanent error stays eligible, so that callers see that error. */
    #recordFailure(error: unknown): void {
        this.hasFailed = isRetryable(error);
        this.canCoordinate = !this.hasFailed;
    }

    /** A fencing token is a reading of the node's clock in µs, taken at some time before now. */
    #observeClock(fencingToken: number): void {
        const offset = fencingToken / 1000 - monotonicNow() * (1 - CLOCK_DRIFT_FACTOR);
        this.#clockOffset = Math.max(this.#clockOffset, offset);
    }
}

/** Identifies one holder's lock on one key, for use as a map key. */
export function nodeLockId(key: string, holderId: string): string {
    return `${holderId}\n${key}`;
}
