import { RENEWALS_PER_TTL } from '../request/AcquireRequest';
import { monotonicNow, startTimer, stopTimer, timeUntil } from '../util/time';
import { Deadline } from './Deadline';
import type { Instant } from './Deadline';

/**
 * With `renewDeadline`, a renewal begins no later than halfway to that deadline, which leaves the other half for
 * retries. The default deadline of `campaign` is two thirds of the TTL, so a leader renews at the usual interval.
 */
const RENEWALS_PER_RENEW_DEADLINE = 2;
const RETRIES_PER_TTL = 10;
const MAX_RETRY_DELAY_MS = 1000;

/** The cause of an expiry that neither a failed renewal nor `maxHoldTime` explains. */
export const EXPIRED = 'expired';

/** The state of `maxHoldTime`. */
interface HoldLimit {
    readonly maxHoldTime: number;
    /** On the monotonic clock. */
    readonly endsAt: number;
    /** Whether the deadline has been extended to the end of `maxHoldTime`, so that no renewal can move it further. */
    isReached: boolean;
}

/** The state of `renewDeadline`. */
interface RenewLimit {
    /** The TTL of the grant. */
    readonly ttl: number;
    /** The TTL minus `renewDeadline`: how long before the expiry of its keys the lease ends. */
    readonly margin: number;
    readonly deadline: Deadline;
}

/**
 * Tracks when one grant ends, and schedules the automatic renewals. Durations are in milliseconds.
 *
 * There are two deadlines, and the grant ends at the earlier one:
 *
 * - The expiry is the inherited {@link Deadline}. Until then, the store has the keys. As the end of `maxHoldTime`
 *   approaches, renewals use a shorter TTL, so that the expiry never moves past that end.
 * - The renew deadline exists if the call has set `renewDeadline`. It normally precedes the expiry by a fixed margin.
 *   But it is computed from the TTL that a renewal asked for, even if `maxHoldTime` has shortened that TTL. Otherwise,
 *   a holder whose renewals all succeed would lose its lease one margin before the end of `maxHoldTime`.
 *
 * The watchdog is a timer that fires when an automatic renewal is due, or at the deadline.
 */
export class GrantMonitor extends Deadline {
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
     * returns a cause, and then call {@link GrantMonitor.renewAutomatically}.
     */
    constructor(ttl: number, renewDeadline: number, onWatchdog: () => void) {
        super();
        this.#onWatchdog = onWatchdog;
        if (renewDeadline < ttl) this.#renewLimit = { ttl, margin: ttl - renewDeadline, deadline: new Deadline() };
    }

    /** By how much `renewDeadline` brings the deadline forward. */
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
    override remaining(): number {
        return this.#isStopped ? 0 : Math.min(this.untilExpiry(), this.#untilRenewDeadline());
    }

    /** The time until just before the keys can expire in the store, even if the monitor has been stopped. */
    untilExpiry(): number {
        return super.remaining();
    }

    /** The time until the end of `maxHoldTime`, or Infinity. */
    maxRemaining(): number {
        return this.#holdLimit === undefined ? Infinity : timeUntil(this.#holdLimit.endsAt);
    }

    /** Completes the sentence `Lock "key" …`. Undefined until the deadline has passed. */
    causeOfExpiry(): string | undefined {
        if (this.remaining() > 0) return undefined;
        if (this.#hasExceededHoldLimit()) return `exceeded its maxHoldTime of ${this.#holdLimit?.maxHoldTime} ms`;
        const renewalError = this.#renewalError?.message.replace(/\.$/, '');
        return renewalError === undefined ? EXPIRED : `expired because it could not be renewed: ${renewalError}`;
    }

    /**
     * Whether the grant has ended for lack of a renewal. Either an automatic renewal failed or got no reply, or the
     * renew deadline passed before the expiry. Reaching `maxHoldTime` does not count.
     */
    hasFailedToRenew(): boolean {
        if (this.remaining() > 0 || this.#hasExceededHoldLimit()) return false;
        return this.#isRenewalUnconfirmed || this.untilExpiry() > 0;
    }

    /**
     * Applies `maxHoldTime`. Like the current deadline, it counts from when the request that set that deadline was
     * sent.
     *
     * @param ttl the TTL of that request
     */
    limitHoldTime(maxHoldTime: number, ttl: number): void {
        if (maxHoldTime === Infinity) return;
        const endsAt = monotonicNow() + this.untilExpiry() - ttl + maxHoldTime;
        this.#holdLimit = { maxHoldTime, endsAt, isReached: ttl === maxHoldTime };
    }

    /** Sets the deadline after the store has granted the first key. */
    confirmGrant(sentAt: Instant, ttl: number): void {
        this.extend(sentAt, ttl);
        this.#renewLimit?.deadline.extend(sentAt, ttl, this.margin);
    }

    /** The TTL with which a renewal that begins now stays within `maxHoldTime`. */
    allowedTtl(requestedTtl: number): number {
        return Math.max(1, Math.min(requestedTtl, this.maxRemaining()));
    }

    /**
     * Extends the deadline after the store has confirmed a renewal. This does not reschedule the watchdog. Otherwise,
     * frequent manual renewals with a short TTL would postpone the automatic renewal indefinitely.
     *
     * @param ttl the TTL that {@link GrantMonitor.allowedTtl} returned for `requestedTtl`
     * @returns false if the confirmation is too late
     */
    confirmRenewal(sentAt: Instant, ttl: number, requestedTtl: number): boolean {
        // A reply after the deadline must not revive the lease. A renewal can restore a key that is missing from the
        // store, so its success does not prove that nobody else has held the key since the deadline.
        if (this.remaining() === 0) return false;
        this.extend(sentAt, ttl);
        this.#renewLimit?.deadline.extend(sentAt, requestedTtl, this.margin);
        if (this.#holdLimit !== undefined && ttl < requestedTtl) this.#holdLimit.isReached = true;
        return true;
    }

    /**
     * Starts the automatic renewals or changes their TTL. A TTL of 0 stops them.
     *
     * A mere change of the TTL does not reschedule the watchdog. Otherwise, frequent reentrant calls would postpone the
     * renewal indefinitely.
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
    async renewAutomatically(renew: (ttl: number) => Promise<boolean>): Promise<void> {
        // Set the watchdog to the deadline first, so that the expiry is reported on time even if the renewal hangs.
        this.#runWatchdogIn(this.remaining());
        if (this.#renewalTtl === 0) return;
        // With `renewDeadline`, renew for at least the TTL of the grant. A reentrant call may have asked for a TTL that
        // is shorter than the margin, and such a renewal would not extend the lease at all.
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
        // Once the deadline is at the end of `maxHoldTime`, a renewal only serves to detect a loss. Renewals then keep
        // their usual interval, instead of becoming more frequent as the deadline approaches.
        const span = this.#holdLimit?.isReached ? ttl : Math.min(ttl, this.untilExpiry());
        const interval = Math.min(span / RENEWALS_PER_TTL, this.#untilRenewDeadline() / RENEWALS_PER_RENEW_DEADLINE);
        this.#runWatchdogIn(ttl === 0 ? remaining : Math.min(interval, remaining));
    }

    #runWatchdogIn(delay: number): void {
        stopTimer(this.#watchdog);
        if (!this.#isStopped) this.#watchdog = startTimer(delay, this.#onWatchdog);
    }
}
