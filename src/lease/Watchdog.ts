import { startTimer, stopTimer } from '../time';

/** Renewing three times per TTL leaves two thirds of it for retries. */
const RENEWALS_PER_TTL = 3;
const RETRIES_PER_TTL = 10;
const MAX_RETRY_DELAY_MS = 1000;

/** The lease that a watchdog keeps. */
export interface WatchdogTarget {
    /** Milliseconds until the lease expires, or 0 if it has ended. */
    remaining(): number;
    /** The TTL for the next automatic renewal. */
    renewalTtl(): number;
    /** Rejects if the lease was not extended. */
    renew(ttl: number): Promise<void>;
    /** Marks the lease as lost if its deadline has passed. */
    checkExpiry(): void;
}

/** `renewing` extends the lease periodically, and `observing` only reports its expiry. */
export type WatchdogMode = 'renewing' | 'observing' | 'stopped';

/**
 * Renews a lease, and reports its expiry on time even if a renewal never returns. Keeps no process alive.
 *
 * Explicit renewals do not reschedule it, because frequent short ones would postpone the automatic renewal.
 */
export class Watchdog {
    readonly #target: WatchdogTarget;
    #mode: WatchdogMode = 'stopped';
    #timer: NodeJS.Timeout | undefined;
    #lastError: Error | undefined;

    constructor(target: WatchdogTarget) {
        this.#target = target;
    }

    get mode(): WatchdogMode {
        return this.#mode;
    }

    /** Why the most recent automatic renewal failed, if it did. */
    get lastError(): Error | undefined {
        return this.#lastError;
    }

    /** Reschedules only if the mode changes. Otherwise frequent reentrant calls would postpone renewal indefinitely. */
    setMode(mode: WatchdogMode): void {
        if (mode === this.#mode) return;
        this.#mode = mode;
        this.#schedule();
    }

    /** Checks the deadline and renews immediately, instead of at the scheduled time. */
    runNow(): void {
        this.#target.checkExpiry();
        this.#runIn(this.#target.remaining());
        if (this.#mode === 'renewing') void this.#renew();
    }

    async #renew(): Promise<void> {
        const ttl = this.#target.renewalTtl();
        try {
            await this.#target.renew(ttl);
            this.#lastError = undefined;
            this.#schedule();
        } catch (error) {
            this.#lastError = error as Error;
            this.#runIn(Math.min(ttl / RETRIES_PER_TTL, MAX_RETRY_DELAY_MS, this.#target.remaining()));
        }
    }

    #schedule(): void {
        if (this.#mode === 'stopped') return stopTimer(this.#timer);
        const remaining = this.#target.remaining();
        if (this.#mode === 'observing') return this.#runIn(remaining);
        this.#runIn(Math.min(this.#target.renewalTtl(), remaining) / RENEWALS_PER_TTL);
    }

    #runIn(delay: number): void {
        stopTimer(this.#timer);
        // A bound function takes half the memory of a closure, and every auto-renewed lease has one.
        if (this.#mode !== 'stopped') this.#timer = startTimer(delay, this.runNow.bind(this));
    }
}
