import { RENEWALS_PER_TTL } from '../request/AcquireRequest';
import { monotonicNow, startTimer, stopTimer, timeUntil } from '../util/time';
import { Deadline } from './Deadline';
import type { Instant } from './Deadline';

/**
 * With the option `renewDeadline`, the lease ends unless a renewal succeeds within that time. So a renewal begins when
 * at most half of that time has passed, which leaves the other half for retries.
 */
const RENEWALS_PER_RENEW_DEADLINE = 2;
const RETRIES_PER_TTL = 10;
const MAX_RETRY_DELAY_MS = 1000;

/** The cause of an expiry that neither a failed renewal nor `maxHoldTime` explains. */
export const CAUSE_EXPIRED = 'expired';

/** The state of `maxHoldTime`. */
interface HoldLimit {
    readonly maxHoldTime: number;
    /** On the monotonic clock. */
    readonly endsAt: number;
    /** Whether the deadline has been extended to the end of `maxHoldTime`, so that no renewal can move it further. */
    isReached: boolean;
}

/** The state of the option `renewDeadline` (see {@link GrantMonitor}). */
interface RenewLimit {
    /** The TTL of the grant. */
    readonly ttl: number;
    /** The TTL minus `renewDeadline`. The lease ends this many milliseconds before its keys expire. */
    readonly margin: number;
    readonly deadline: Deadline;
}

/**
 * Tracks when one grant ends, and schedules the automatic renewals. Durations are in milliseconds.
 *
 * There are two deadlines, and the grant ends at the earlier one:
 *
 * - The expiry is the moment until which the store has the keys.
 * - The renew deadline exists if the call has set `renewDeadline`. It normally precedes the expiry by a fixed margin.
 *   For example, a TTL of 30 s and a `renewDeadline` of 20 s give a margin of 10 s.
 *
 * Near the end of `maxHoldTime`, renewals send a shorter TTL, so that the expiry never moves past that end. The renew
 * deadline is still computed from the full TTL. If it used the shorter TTL, the holder in the example would lose its
 * lease 10 s before the end of `maxHoldTime`, although all its renewals had succeeded.
 *
 * The watchdog is a timer that fires when an automatic renewal is due, or at the deadline.
 */
export class GrantMonitor {
    readonly #expiry = new Deadline();
    readonly #onWatchdog: () => void;
    readonly #renewLimit: RenewLimit | undefined;
    #isStopped = false;
    #holdLimit: HoldLimit | undefined;
    #renewalTtl = 0;
    /** True from the start of an automatic renewal until that renewal or a later one succeeds. */
    #isRenewalUnconfirmed = false;
    /** Why the most recent automatic renewal failed, if it did. */
    #renewalError: Error | undefined;
    /**
     * Fires at the next renewal or at the deadline. A lock needs no timer if it is not renewed and its signal is
     * unused.
     */
    #watchdog: NodeJS.Timeout | undefined;

    /**
     * @param renewDeadline has no effect unless it is less than `ttl`
     * @param onWatchdog called when the watchdog fires. It must end the grant if {@link GrantMonitor.causeOfExpiry}
     * returns a cause, and then call {@link GrantMonitor.runAutomaticRenewal}.
     */
    constructor(ttl: number, renewDeadline: number, onWatchdog: () => void) {
        this.#onWatchdog = onWatchdog;
        if (renewDeadline < ttl) this.#renewLimit = { ttl, margin: ttl - renewDeadline, deadline: new Deadline() };
    }

    /** How many milliseconds before the expiry of its keys the grant ends because of `renewDeadline`, or 0. */
    get margin(): number {
        return this.#renewLimit?.margin ?? 0;
    }

    /** The TTL of the automatic renewals, or 0 if there are none. */
    get renewalTtl(): number {
        return this.#renewalTtl;
    }

    get isStopped(): boolean {
        return this.#isStopped;
    }

    /** The time until the deadline, or 0 if it has passed or the monitor has been stopped. */
    remaining(): number {
        return this.#isStopped ? 0 : Math.min(this.untilExpiry(), this.#untilRenewDeadline());
    }

    /** The time until just before the keys can expire in the store, even if the monitor has been stopped. */
    untilExpiry(): number {
        return this.#expiry.remaining();
    }

    /** The time until the end of `maxHoldTime`, or Infinity. */
    maxRemaining(): number {
        return this.#holdLimit === undefined ? Infinity : timeUntil(this.#holdLimit.endsAt);
    }

    /**
     * Returns why the grant has expired, or undefined if its deadline has not passed. The text is for messages, where
     * it follows the words `Lock "key"`.
     */
    causeOfExpiry(): string | undefined {
        if (this.remaining() > 0) return undefined;
        if (this.#hasExceededHoldLimit()) return `exceeded its maxHoldTime of ${this.#holdLimit?.maxHoldTime} ms`;
        const renewalError = this.#renewalError?.message.replace(/\.$/, '');
        return renewalError === undefined ? CAUSE_EXPIRED : `expired because it could not be renewed: ${renewalError}`;
    }

    /**
     * Whether the grant has ended because it was not renewed in time. Reaching `maxHoldTime` does not count. There are
     * two cases:
     *
     * - The last automatic renewal has failed, or has had no reply.
     * - The grant has ended although its keys have not expired yet, which means that it has missed `renewDeadline`.
     */
    hasMissedRenewal(): boolean {
        if (this.remaining() > 0 || this.#hasExceededHoldLimit()) return false;
        return this.#isRenewalUnconfirmed || this.untilExpiry() > 0;
    }

    /**
     * Sets the moment at which `maxHoldTime` ends. The hold began when the current TTL did, so its start is computed as
     * the expiry minus that TTL.
     *
     * @param ttl the TTL with which the lock was acquired or last renewed
     */
    limitHoldTime(maxHoldTime: number, ttl: number): void {
        if (maxHoldTime === Infinity) return;
        const endsAt = monotonicNow() + this.untilExpiry() - ttl + maxHoldTime;
        this.#holdLimit = { maxHoldTime, endsAt, isReached: ttl === maxHoldTime };
    }

    /** Sets the deadline after the store has granted the first key. */
    confirmGrant(sentAt: Instant, ttl: number): void {
        this.#expiry.extend(sentAt, ttl);
        this.#renewLimit?.deadline.extend(sentAt, ttl, this.margin);
    }

    /** The TTL with which a renewal that begins now stays within `maxHoldTime`. */
    allowedTtl(requestedTtl: number): number {
        return Math.max(1, Math.min(requestedTtl, this.maxRemaining()));
    }

    /**
     * Extends the deadline after the store has confirmed a renewal.
     *
     * The timer of the next automatic renewal is left alone. Suppose that the application calls `lease.renew(1000)`
     * every 100 ms on a lock with a TTL of 30 s. If each call restarted the timer, the automatic renewal would never
     * run, and the lock would end up with only 1 s left instead of 30 s.
     *
     * @param ttl the TTL of the renewal, which `maxHoldTime` may have made shorter than `requestedTtl`
     * @returns false if the grant has ended, or its deadline has passed, before the confirmation arrived
     */
    confirmRenewal(sentAt: Instant, ttl: number, requestedTtl: number): boolean {
        // A successful reply after the deadline must not revive the lease, because the lock may have had another
        // holder. For example, the key expires, another client acquires it, and Redis then restarts without its data.
        // During `options.grace_period`, a delayed renewal recreates the missing key, and so reports success.
        if (this.remaining() === 0) return false;
        this.#expiry.extend(sentAt, ttl);
        this.#renewLimit?.deadline.extend(sentAt, requestedTtl, this.margin);
        if (this.#holdLimit !== undefined && ttl < requestedTtl) this.#holdLimit.isReached = true;
        return true;
    }

    /**
     * Starts the automatic renewals or changes their TTL. A TTL of 0 stops them.
     *
     * If only the TTL changes, the timer of the next renewal keeps running. Every nested call can change the TTL. If
     * each change restarted the timer, frequent nested calls would keep it from ever firing.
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
    async runAutomaticRenewal(renew: (ttl: number) => Promise<boolean>): Promise<void> {
        // Set the watchdog to the deadline first, so that the expiry is reported on time even if the renewal hangs.
        this.#runWatchdogIn(this.remaining());
        if (this.#renewalTtl === 0) return;
        // With `renewDeadline`, the lease ends a fixed time before its keys expire, for example 10 s. Renewing for a
        // nested call's TTL of 5 s would then not extend the lease at all. So renew for at least the original TTL.
        const ttl = Math.max(this.#renewalTtl, this.#renewLimit?.ttl ?? 0);
        this.#isRenewalUnconfirmed = true;
        try {
            if (await renew(ttl)) {
                this.#isRenewalUnconfirmed = false;
                this.#renewalError = undefined;
            }
            this.#scheduleWatchdog();
        } catch (error) {
            this.#renewalError = error as Error;
            this.#runWatchdogIn(Math.min((ttl - this.margin) / RETRIES_PER_TTL, MAX_RETRY_DELAY_MS, this.remaining()));
        }
    }

    /** Ends the deadline and the watchdog for good. */
    stop(): void {
        this.#isStopped = true;
        this.#renewalTtl = 0;
        stopTimer(this.#watchdog);
    }

    #untilRenewDeadline(): number {
        return this.#renewLimit?.deadline.remaining() ?? Infinity;
    }

    #hasExceededHoldLimit(): boolean {
        return this.#holdLimit?.isReached === true && this.untilExpiry() === 0;
    }

    #scheduleWatchdog(): void {
        const [ttl, remaining] = [this.#renewalTtl, this.remaining()];
        // The next renewal is normally due after a fraction of the time that is left. But once the expiry has reached
        // the end of `maxHoldTime`, renewals cannot extend it, and would follow each other faster and faster. They then
        // only serve to detect a loss, so their interval is based on the full TTL instead.
        const span = this.#holdLimit?.isReached ? ttl : Math.min(ttl, this.untilExpiry());
        const interval = Math.min(span / RENEWALS_PER_TTL, this.#untilRenewDeadline() / RENEWALS_PER_RENEW_DEADLINE);
        this.#runWatchdogIn(ttl === 0 ? remaining : Math.min(interval, remaining));
    }

    #runWatchdogIn(delay: number): void {
        stopTimer(this.#watchdog);
        if (!this.#isStopped) this.#watchdog = startTimer(delay, this.#onWatchdog);
    }
}
