import { outsideCallerContext } from './asyncContext';
import { LinkedList, type ListNode } from './LinkedList';
import { monotonicNow, startTimer } from './time';

const INITIAL_DELAY_MS = 50;
const DEFAULT_MAX_DELAY_MS = 1000;

/** The longest pause between two probes of an unavailable server. */
const MAX_PROBE_DELAY_MS = 200;

/**
 * How many retries are sent at a time when a server has recovered. Sending them all at once could delay a lease
 * renewal, which shares the connection with them.
 */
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

/**
 * Sends a failed request again, and resolves to true on success. If the request is no longer needed, the function sends
 * nothing and returns undefined.
 */
export type Retry = () => Promise<boolean> | undefined;

/**
 * Schedules the retries of failed requests, so that the load during an outage does not grow with their number.
 *
 * 1. While the server is unavailable, the scheduler runs one retry at a time, with backoff, to probe the server.
 * 2. As soon as a retry succeeds, the others follow in batches of {@link RETRY_BATCH_SIZE}.
 * 3. If a whole batch fails, the scheduler returns to step 1.
 *
 * Each retry runs only once. If it fails, its owner must add it again. The scheduler does not keep the process alive.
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
