import { outsideCallerContext } from './asyncContext';
import { LinkedList } from './LinkedList';
import type { ListNode } from './LinkedList';
import { monotonicNow, startTimer } from './time';

const INITIAL_DELAY_MS = 50;
const DEFAULT_MAX_DELAY_MS = 1000;

/** The longest pause between two probes of an unavailable server. */
const MAX_PROBE_DELAY_MS = 200;

/** How many retries are in flight at a time after a recovery. A renewal waits behind no more than these. */
export const RETRY_BATCH_SIZE = 100;

/**
 * Exponential backoff with jitter, so that clients which failed together do not retry together.
 *
 * The delay returns to its initial value after a quiet period, not after a successful attempt. A demoted primary or a
 * load balancer without backends accepts every connection, so a successful connect proves nothing.
 */
export class Backoff {
    readonly #maxDelayMs: number;
    #ceilingMs = INITIAL_DELAY_MS;
    #lastFailureAt = -Infinity;

    constructor(maxDelayMs = DEFAULT_MAX_DELAY_MS) {
        this.#maxDelayMs = maxDelayMs;
    }

    /** Records a failure and returns the time to wait before the next attempt, in milliseconds. */
    nextDelay(): number {
        const now = monotonicNow();
        const wasQuiet = now - this.#lastFailureAt > 2 * this.#maxDelayMs;
        this.#lastFailureAt = now;
        this.#ceilingMs = wasQuiet ? INITIAL_DELAY_MS : Math.min(2 * this.#ceilingMs, this.#maxDelayMs);
        return Math.round((this.#ceilingMs * (1 + Math.random())) / 2);
    }
}

/** Sends a request and resolves to whether it succeeded, or returns undefined if it is no longer needed. */
export type Retry = () => Promise<boolean> | undefined;

/**
 * Runs the retries of failed requests in turn, so that the cost of an outage does not grow with their number.
 *
 * While a server is unavailable, one retry at a time probes it, with backoff. As soon as one succeeds, the others
 * follow in batches. Each retry runs once, and its owner adds it again if it fails. Keeps no process alive.
 */
export class RetryScheduler {
    readonly #retriesByOutage = new Map<string, LinkedList<Retry>>();

    /**
     * @param outage identifies why the request failed. The retries of different outages do not delay each other.
     * @returns a node whose removal cancels the retry
     */
    add(outage: string, retry: Retry): ListNode<Retry> {
        return (this.#retriesByOutage.get(outage) ?? this.#start(outage)).add(retry);
    }

    #start(outage: string): LinkedList<Retry> {
        const retries = new LinkedList<Retry>();
        this.#retriesByOutage.set(outage, retries);
        void outsideCallerContext(() => this.#run(outage, retries));
        return retries;
    }

    async #run(outage: string, retries: LinkedList<Retry>): Promise<void> {
        const backoff = new Backoff(MAX_PROBE_DELAY_MS);
        for (let isAvailable = false; ;) {
            if (!isAvailable) await new Promise<void>((resolve) => void startTimer(backoff.nextDelay(), resolve));
            const batch: Promise<boolean>[] = [];
            while (batch.length < (isAvailable ? RETRY_BATCH_SIZE : 1) && !retries.isEmpty) {
                const outcome = retries.shift()?.();
                if (outcome !== undefined) batch.push(outcome);
            }
            if (batch.length === 0) break;
            isAvailable = (await Promise.all(batch)).includes(true);
        }
        this.#retriesByOutage.delete(outage);
    }
}
