/** The patience with which a call begins. With 50 ms, contended two-key locks measured 17% slower. */
const INITIAL_PATIENCE_MS = 100;

/**
 * How often the patience of a call must have run out before it waits for a key that sorts before one that it holds.
 *
 * A call has to do that in the end, or callers that nest the same keys in another order could starve it. But waiting
 * out of order also uses up the patience of a rival that keeps to the sorted order. If one expiry were enough, that
 * rival would then wait out of order too, and each call would stall the next without end.
 */
const EXPIRIES_BEFORE_REORDERING = 2;

/**
 * The most to which the age of a call can raise its patience. A call can be old for other reasons than slow holders, such
 * as an outage of ten minutes. Without a limit, it could then take part in a deadlock for nearly as long. Twice this
 * value is still well below the default timeout of the other caller in that deadlock.
 */
const MAX_PATIENCE_JUMP_MS = 10_000;

/** When a call stops waiting for one key, apart from its timeout. */
export interface WaitLimits {
    /** The call polls a last time at this moment on the monotonic clock. A past moment allows a single request. */
    readonly until: number;
    /** Whether the call stays in the queue if it finds another waiter ahead of it. */
    readonly waitsBehindOthers: boolean;
    /** Whether the call keeps polling after a request has failed, as in an outage. */
    readonly waitsThroughFailures: boolean;
}

/** The limits of a call that holds no other key, and so blocks nobody by waiting. */
export const NO_LIMITS: WaitLimits = { until: Infinity, waitsBehindOthers: true, waitsThroughFailures: true };

/**
 * Decides in which order a call for several keys requests them, and for how long it waits for each.
 *
 * While a call waits for one key, it keeps the keys that it already has. That blocks other callers, and can even
 * deadlock with a caller that nests the same keys in another order. So this wait is limited:
 *
 * 1. The call waits for its first key without a limit, because it holds nothing yet. Initially, that is the key that
 *    sorts lowest.
 * 2. It requests the further keys in sorted order. It waits for each of them for a limited time, called its patience.
 * 3. If it does not get a further key, it yields: it releases all its keys, and starts over at step 1 with that key as
 *    its first. Yielding ends any deadlock.
 * 4. Each time the patience runs out, it grows: to nearly twice what it was, or to nearly the time that the call has
 *    waited so far, whichever is more. The time waited counts only up to 20 s.
 *
 * The call is served in the end, for two reasons. It keeps its ticket, so in time it is the first waiter for every key.
 * And its patience in time exceeds the longest hold of the other callers, unless their holds grow without bound.
 *
 * This class only decides. It has no store and reads no clock: all times are arguments, in monotonic milliseconds.
 */
export class MultiKeyPolicy {
    readonly #sortedKeys: readonly string[];
    readonly #startedAt: number;
    #firstKey: string;
    #patience = INITIAL_PATIENCE_MS;
    #patienceExpiries = 0;
    #hasYielded = false;

    /**
     * @param keys at least two distinct keys, in any order
     * @param startedAt when the call began
     */
    constructor(keys: readonly string[], startedAt: number) {
        this.#startedAt = startedAt;
        this.#sortedKeys = keys.toSorted();
        this.#firstKey = this.#sortedKeys[0] ?? '';
    }

    /** The order of the next attempt: the first key, and then the others in sorted order. */
    get keysInOrder(): string[] {
        return [this.#firstKey, ...this.#sortedKeys.filter((key) => key !== this.#firstKey)];
    }

    /** The limits of a wait for the key that begins now, while the call holds all keys that precede it in the order. */
    limitsFor(key: string, now: number): WaitLimits {
        if (key === this.#firstKey) return NO_LIMITS;
        return {
            until: this.#mayWaitFor(key) ? now + this.#patience : -Infinity,
            // Suppose that one key is stuck, and 50 calls want it together with another. If each of them spent its
            // patience, they would block that other key for 5 s. So a first attempt waits only at the front of a queue.
            waitsBehindOthers: this.#hasYielded,
            // In a Cluster, the other keys can be on servers that work, and an outage must not spread to them.
            waitsThroughFailures: false,
        };
    }

    /** Records that the call gives its keys up because it did not get this key. The next attempt starts with it. */
    yieldTo(key: string): void {
        if (key === this.#firstKey) return;
        this.#firstKey = key;
        this.#hasYielded = true;
    }

    /** As {@link MultiKeyPolicy.yieldTo}, for a key that was still busy at the time that its limits set. */
    onTimeLimit(key: string, now: number): void {
        // A single request for a key out of order has not used any patience.
        if (this.#mayWaitFor(key)) {
            this.#patienceExpiries += 1;
            // Each new attempt costs up to one hold of the other callers. Beside holds of 8 s, doubling from 100 ms
            // would take seven attempts, which is longer than the default timeout. The time that the call has waited so
            // far shows how long those holds are.
            this.#patience = Math.max(this.#patience, Math.min((now - this.#startedAt) / 2, MAX_PATIENCE_JUMP_MS));
            // Two calls that yield to each other at the same moment swap their keys. The random factor keeps them from
            // doing so again and again.
            this.#patience *= 2 - Math.random() / 2;
        }
        this.yieldTo(key);
    }

    #mayWaitFor(furtherKey: string): boolean {
        return furtherKey > this.#firstKey || this.#patienceExpiries >= EXPIRIES_BEFORE_REORDERING;
    }
}
