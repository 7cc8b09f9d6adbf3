import { CLOCK_DRIFT_FACTOR, monotonicNow, wallClockNow } from '../util/time';

/** Covers the rounding of expiry times in Redis, which has millisecond resolution. */
const EXPIRY_MARGIN_MS = 2;

/** A moment on both local clocks. */
export interface Instant {
    readonly monotonic: number;
    readonly wallClock: number;
}

export function currentInstant(): Instant {
    return { monotonic: monotonicNow(), wallClock: wallClockNow() };
}

/** Milliseconds since an instant, by whichever clock has advanced more. */
export function timeSince({ monotonic, wallClock }: Instant): number {
    return Math.max(monotonicNow() - monotonic, wallClockNow() - wallClock);
}

/**
 * The moment until which the client may rely on a lease. A new deadline has already passed, until it is extended.
 *
 * The deadline is kept on two clocks, because neither is enough alone. The monotonic clock stops while the machine is
 * suspended, and the wall clock can be set back. The deadline has passed as soon as either clock reaches it.
 */
export class Deadline {
    #monotonic = -Infinity;
    #wallClock = -Infinity;

    /** Milliseconds until the deadline, or 0 if it has passed. */
    remaining(): number {
        return Math.max(0, Math.min(this.#monotonic - monotonicNow(), this.#wallClock - wallClockNow()));
    }

    /**
     * Extends the deadline after Redis has confirmed a TTL. Never shortens it.
     *
     * Redis starts the TTL when it executes the request, which is after `sentAt`. The client counts the TTL from
     * `sentAt`, and subtracts an allowance for clock drift. The lease therefore ends on the client before the key
     * expires in Redis.
     *
     * @param margin ends the lease this many milliseconds earlier still
     */
    extend(sentAt: Instant, ttl: number, margin = 0): void {
        const current = Math.min(this.#monotonic - sentAt.monotonic, this.#wallClock - sentAt.wallClock);
        const validity = Math.max(current, ttl * (1 - CLOCK_DRIFT_FACTOR) - EXPIRY_MARGIN_MS - margin);
        this.#monotonic = sentAt.monotonic + validity;
        this.#wallClock = sentAt.wallClock + validity;
    }
}
