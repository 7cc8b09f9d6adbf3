import { RENEWALS_PER_TTL } from '../request/AcquireRequest';
import { monotonicNow, startTimer, stopTimer, timeUntil } from '../util/time';
import { Deadline, type Instant } from './Deadline';

/**
 * With the option `renewDeadline`, the lease ends unless a renewal succeeds within that time. So a renewal begins when
 * at most half of that time has passed, which leaves the other half for retries.
 */
const RENEWALS_PER_RENEW_DEADLINE = 2;
const RETRIES_PER_TTL = 10;
const MAX_RETRY_DELAY_MS = 1000;

/** The cause of an expiry that neither a failed renewal nor `maxHoldTime` explains. */
export const CAUSE_EXPIRED = 'expired';

export const CAUSE_KEY_GONE = 'was lost: Redis no longer has it under this holder';

/** Why a grant has ended although it was not released. */
export interface Loss {
    /** Completes the sentence `Lock "key" …`. */
    readonly cause: string;
    /** Whether the cause is that the automatic renewals failed, got no reply, or missed `renewDeadline`. */
    readonly hasMissedRenewal: boolean;
}

export interface LossListener {
    /**
     * Called at most once, when the grant has already ended.
     *
     * @param wasRenewing whether automatic renewal was on until the loss
     */
    onLoss(loss: Loss, wasRenewing: boolean): void;
}

/** What a monitor needs of its `Grant`. */
interface Renewable {
    readonly ttl: number;
    /** Resolves to whether the grant is still held. */
    renew(ttl: number): Promise<boolean>;
}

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
    /** The TTL minus `renewDeadline`. The lease ends this many milliseconds before its keys expire. */
    readonly margin: number;
    readonly deadline: Deadline;
}

/**
 * Decides whether one grant is held, and runs its automatic renewals. Durations are in milliseconds.
 *
 * A grant is held from its first key until it ends. It ends for good when it is released, rolled back or lost.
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
    readonly #grant: Renewable;
    readonly #renewLimit: RenewLimit | undefined;
    #hasEnded = false;
    #lossListener: LossListener | undefined;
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

    /** @param renewDeadline has no effect unless it is less than the TTL of the grant */
    constructor(grant: Renewable, renewDeadline: number) {
        this.#grant = grant;
        const margin = grant.ttl - renewDeadline;
        if (margin > 0) this.#renewLimit = { margin, deadline: new Deadline() };
    }

    /** How many milliseconds before the expiry of its keys the grant ends because of `renewDeadline`, or 0. */
    get margin(): number {
        return this.#renewLimit?.margin ?? 0;
    }

    /** The TTL of the automatic renewals, or 0 if there are none. */
    get renewalTtl(): number {
        return this.#renewalTtl;
    }

    /** A grant whose deadline has passed ends only at the next {@link GrantMonitor.checkExpiry}. */
    get hasEnded(): boolean {
        return this.#hasEnded;
    }

    isHeld(): boolean {
        return this.remaining() > 0;
    }

    /** The time until the deadline, or 0 if it has passed or the grant has ended. */
    remaining(): number {
        return this.#hasEnded ? 0 : Math.min(this.untilExpiry(), this.#untilRenewDeadline());
    }

    /** The time until just before the keys can expire in the store, even if the grant has ended. */
    untilExpiry(): number {
        return this.#expiry.remaining();
    }

    /** The time until the end of `maxHoldTime`, or Infinity. */
    maxRemaining(): number {
        return this.#holdLimit === undefined ? Infinity : timeUntil(this.#holdLimit.endsAt);
    }

    /** Sets the deadline after the store has granted the first key. */
    confirmGrant(sentAt: Instant): void {
        this.#expiry.extend(sentAt, this.#grant.ttl);
        this.#renewLimit?.deadline.extend(sentAt, this.#grant.ttl, this.margin);
    }

    /**
     * Called when the caller receives the lock. `maxHoldTime` counts from slightly earlier: from the start of the
     * current TTL, when the client sent the request that acquired or last renewed the lock.
     */
    beginHold(maxHoldTime: number, lossListener: LossListener): void {
        const { ttl } = this.#grant;
        if (maxHoldTime !== Infinity) {
            const endsAt = monotonicNow() + this.untilExpiry() - ttl + maxHoldTime;
            this.#holdLimit = { maxHoldTime, endsAt, isReached: ttl === maxHoldTime };
        }
        // A multi-key call has renewed its first keys while it waited. From now on, the leases decide about renewals.
        this.setRenewalTtl(0);
        this.#lossListener = lossListener;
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

    /** Whether over a third of this TTL is spent, and `maxHoldTime` still allows a renewal to extend the lease. */
    isRenewalDue(ttl: number): boolean {
        return !this.#holdLimit?.isReached && ttl - this.untilExpiry() > ttl / RENEWALS_PER_TTL;
    }

    /** Ensures that the watchdog fires at the deadline, even without automatic renewals. */
    observeExpiry(): void {
        if (this.#watchdog === undefined) this.#scheduleWatchdog();
    }

    /**
     * Ends the grant as lost if its deadline has passed. Otherwise makes an automatic renewal, if any is wanted, and
     * sets the watchdog for the next one or a retry. Never rejects.
     */
    async checkExpiryAndRenew(): Promise<void> {
        this.checkExpiry();
        // Set the watchdog to the deadline first, so that the expiry is reported on time even if the renewal hangs.
        this.#runWatchdogIn(this.remaining());
        if (this.#renewalTtl === 0) return;
        // With `renewDeadline`, the lease ends a fixed time before its keys expire, for example 10 s. Renewing for a
        // nested call's TTL of 5 s would then not extend the lease at all. So renew for at least the original TTL.
        const ttl = Math.max(this.#renewalTtl, this.margin > 0 ? this.#grant.ttl : 0);
        this.#isRenewalUnconfirmed = true;
        try {
            if (await this.#grant.renew(ttl)) {
                this.#isRenewalUnconfirmed = false;
                this.#renewalError = undefined;
            }
            this.#scheduleWatchdog();
        } catch (error) {
            this.#renewalError = error as Error;
            this.#runWatchdogIn(Math.min((ttl - this.margin) / RETRIES_PER_TTL, MAX_RETRY_DELAY_MS, this.remaining()));
        }
    }

    /** Ends the grant as lost if its deadline has passed. */
    checkExpiry(): void {
        if (this.#hasEnded || this.isHeld()) return;
        const haveKeysExpired = this.untilExpiry() === 0;
        if (this.#holdLimit?.isReached && haveKeysExpired) {
            return this.endAsLost(`exceeded its maxHoldTime of ${this.#holdLimit.maxHoldTime} ms`);
        }
        const reason = this.#renewalError?.message.replace(/\.$/, '');
        const cause = reason === undefined ? CAUSE_EXPIRED : `expired because it could not be renewed: ${reason}`;
        // A grant that ends before its keys expire has missed `renewDeadline`.
        this.endAsLost(cause, this.#isRenewalUnconfirmed || !haveKeysExpired);
    }

    /** Does nothing if the grant has already ended. {@link Loss} describes the arguments. */
    endAsLost(cause: string, hasMissedRenewal = false): void {
        if (this.#hasEnded) return;
        const wasRenewing = this.#renewalTtl > 0;
        this.end();
        this.#lossListener?.onLoss({ cause, hasMissedRenewal }, wasRenewing);
    }

    /** Ends the grant on the client only. Its keys stay in the store until they are released or expire. */
    end(): void {
        this.#hasEnded = true;
        this.#renewalTtl = 0;
        stopTimer(this.#watchdog);
    }

    #untilRenewDeadline(): number {
        return this.#renewLimit?.deadline.remaining() ?? Infinity;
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
        if (!this.#hasEnded) this.#watchdog = startTimer(delay, () => void this.checkExpiryAndRenew());
    }
}
