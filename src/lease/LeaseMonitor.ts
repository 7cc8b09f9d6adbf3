import { monotonicNow, startTimer, stopTimer, timeUntil } from '../time';
import { Deadline } from './Deadline';
import type { Instant } from './Deadline';

/** Renewing three times per TTL leaves two thirds of it for retries. */
const RENEWALS_PER_TTL = 3;
const RETRIES_PER_TTL = 10;
const MAX_RETRY_DELAY_MS = 1000;

/** The state of `maxHoldTime`. */
interface HoldLimit {
    readonly maxHoldTime: number;
    /** On the monotonic clock. */
    readonly endsAt: number;
    /** Whether the deadline has been extended as far as it may be. */
    isReached: boolean;
}

/**
 * The deadline of one grant, with the limit that `maxHoldTime` sets on it, and the watchdog: a timer that fires when an
 * automatic renewal is due or the deadline has passed. Durations are in milliseconds.
 */
export class LeaseMonitor extends Deadline {
    readonly #onWatchdog: () => void;
    #isStopped = false;
    #holdLimit: HoldLimit | undefined;
    #renewalTtl = 0;
    /** Why the most recent automatic renewal failed, if it did. */
    #renewalError: Error | undefined;
    /** Fires at the next renewal or the deadline. A lock that is neither renewed nor observed has none. */
    #watchdog: NodeJS.Timeout | undefined;

    /** @param onWatchdog should act on {@link LeaseMonitor.causeOfExpiry}, and then call {@link LeaseMonitor.keepAlive} */
    constructor(onWatchdog: () => void) {
        super();
        this.#onWatchdog = onWatchdog;
    }

    /** The TTL of the automatic renewals, or 0 if there are none. */
    get renewalTtl(): number {
        return this.#renewalTtl;
    }

    /** The time until the deadline, or 0 if it has passed or the monitor has been stopped. */
    override remaining(): number {
        return this.#isStopped ? 0 : super.remaining();
    }

    /** The time until the end of `maxHoldTime`, or Infinity. */
    maxRemaining(): number {
        return this.#holdLimit === undefined ? Infinity : timeUntil(this.#holdLimit.endsAt);
    }

    /** Completes the sentence `Lock "key" …`. Undefined until the deadline has passed. */
    causeOfExpiry(): string | undefined {
        if (this.remaining() > 0) return undefined;
        if (this.#holdLimit?.isReached) return `exceeded its maxHoldTime of ${this.#holdLimit.maxHoldTime} ms`;
        const renewalError = this.#renewalError?.message.replace(/\.$/, '');
        return renewalError === undefined ? 'expired' : `expired because it could not be renewed: ${renewalError}`;
    }

    /**
     * Applies `maxHoldTime`, which counts from the same moment as the current deadline.
     *
     * @param ttl the TTL that has led to that deadline
     */
    limitHoldTime(maxHoldTime: number, ttl: number): void {
        if (maxHoldTime === Infinity) return;
        const endsAt = monotonicNow() + this.remaining() - ttl + maxHoldTime;
        this.#holdLimit = { maxHoldTime, endsAt, isReached: ttl === maxHoldTime };
    }

    /** The TTL with which a renewal that begins now stays within `maxHoldTime`. */
    allowedTtl(requestedTtl: number): number {
        return Math.max(1, Math.min(requestedTtl, this.maxRemaining()));
    }

    /**
     * Extends the deadline after the store has confirmed a renewal. It does not reschedule the watchdog, because
     * frequent short renewals would postpone it.
     *
     * @param ttl what {@link LeaseMonitor.allowedTtl} has made of `requestedTtl`
     * @returns false if the confirmation is too late
     */
    confirmRenewal(sentAt: Instant, ttl: number, requestedTtl: number): boolean {
        // A late reply must not revive the lease: a reclaimed key may have had another holder in between.
        if (this.remaining() === 0) return false;
        this.extend(sentAt, ttl);
        if (this.#holdLimit !== undefined && ttl < requestedTtl) this.#holdLimit.isReached = true;
        return true;
    }

    /**
     * Starts the automatic renewals, changes their TTL, or with 0 ends them. Only a start or an end reschedules the
     * watchdog. Otherwise frequent reentrant calls would postpone the renewal indefinitely.
     */
    setRenewalTtl(ttl: number): void {
        const startsOrEnds = (ttl === 0) !== (this.#renewalTtl === 0);
        this.#renewalTtl = ttl;
        if (startsOrEnds) this.#scheduleWatchdog();
    }

    /** Ensures that the watchdog fires at the deadline, even without automatic renewals. */
    observeExpiry(): void {
        if (this.#watchdog === undefined) this.#scheduleWatchdog();
    }

    /**
     * Makes an automatic renewal, if any is wanted, and sets the watchdog for the next one or a retry. Never rejects.
     *
     * @param renew resolves to whether the lock is still held
     */
    async keepAlive(renew: (ttl: number) => Promise<boolean>): Promise<void> {
        // The expiry is reported on time even if the renewal never returns.
        this.#runWatchdogIn(this.remaining());
        const ttl = this.#renewalTtl;
        if (ttl === 0) return;
        try {
            if (await renew(ttl)) this.#renewalError = undefined;
            this.#scheduleWatchdog();
        } catch (error) {
            this.#renewalError = error as Error;
            this.#runWatchdogIn(Math.min(ttl / RETRIES_PER_TTL, MAX_RETRY_DELAY_MS, this.remaining()));
        }
    }

    /** Ends the deadline and the watchdog for good. */
    stop(): void {
        this.#isStopped = true;
        this.#renewalTtl = 0;
        stopTimer(this.#watchdog);
    }

    #scheduleWatchdog(): void {
        const [ttl, remaining] = [this.#renewalTtl, this.remaining()];
        // At the limit, renewals only detect a loss, so they need not speed up as the deadline approaches.
        const span = this.#holdLimit?.isReached ? ttl : Math.min(ttl, remaining);
        this.#runWatchdogIn(ttl === 0 ? remaining : Math.min(span / RENEWALS_PER_TTL, remaining));
    }

    #runWatchdogIn(delay: number): void {
        stopTimer(this.#watchdog);
        if (!this.#isStopped) this.#watchdog = startTimer(delay, this.#onWatchdog);
    }
}
