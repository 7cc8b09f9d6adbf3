import { traceIdOf, type LockContext } from '../context';
import { formatKeys, isTransientError, leaseEndedError, toCallerError } from '../errors';
import type { Measurement } from '../observability/Telemetry';
import type { AcquireRequest, LeaseKind } from '../request/AcquireRequest';
import type { Session, SessionMember } from '../session/Session';
import type { ListNode } from '../util/LinkedList';
import { isKeyLost, type Grant } from './Grant';
import { CAUSE_EXPIRED, CAUSE_KEY_GONE, type GrantMonitor, type Loss, type LossListener } from './GrantMonitor';

/** What a lock needs to know about each of its leases, and what it tells them. `LeaseHandle` documents the members. */
export interface AttachedLease {
    readonly key: string;
    readonly context: LockContext;
    readonly kind: LeaseKind;
    readonly ttl: number;
    readonly autoRenew: boolean;
    readonly isAffectedByClose: boolean;
    abortWith(reason: Error): void;
    onClosing(): void;
    onReleaseFoundLoss(): void;
}

/**
 * A lock that a caller has received. It shares one {@link Grant} among the lease of that caller and the leases of
 * nested calls. It keeps the grant renewed while any lease asks for that, and releases the grant with the last lease.
 * It also tells the leases when the lock is lost or the component is closing, and reports to the telemetry.
 *
 *     held ──(last lease released)──▶ released
 *       │                               │ (the store no longer had the lock)
 *       └──(the grant is lost)──▶ lost ◀┘
 *
 * The monitor knows whether the grant has ended. This class records only why: the lock is lost if it has a
 * {@link Loss}, and was released if the grant has ended without one.
 */
export class AcquiredLock implements SessionMember, LossListener {
    readonly owner: string | undefined;
    readonly permits: number;
    readonly weight: number;
    readonly grant: Grant;
    readonly #isElection: boolean;
    readonly #leases = new Set<AttachedLease>();
    readonly #holdMeasurement: Measurement | undefined;
    #interruption: Error | undefined;
    #loss: (Loss & { isReported: boolean }) | undefined;
    /** The lock's entry in `session.members`. Present while `close` would have to act on one of the leases. */
    #membership: ListNode<SessionMember> | undefined;
    /** The renewal that {@link AcquiredLock.joinOrStartRenewal} has started, while that renewal is in flight. */
    #sharedRenewal: { readonly ttl: number; readonly done: Promise<boolean> } | undefined;

    /** @param grant must have all keys of the request */
    constructor(grant: Grant, request: AcquireRequest) {
        const { telemetry } = grant.session;
        this.owner = request.owner;
        this.permits = request.permits;
        this.weight = request.weight;
        this.grant = grant;
        this.#isElection = request.isElection;
        grant.monitor.beginHold(request.maxHoldTime, this);
        grant.holdForAtLeast(request.minHoldTime);
        telemetry.lockAcquired(request.context, request.keys);
        this.#holdMeasurement = telemetry.begin('hold', request.context, request.keys);
    }

    get session(): Session {
        return this.grant.session;
    }

    get monitor(): GrantMonitor {
        return this.grant.monitor;
    }

    /** The reason that was passed to {@link AcquiredLock.interrupt}, which asks the work to stop but keeps the lock. */
    get interruption(): Error | undefined {
        return this.#interruption;
    }

    get #isRenewing(): boolean {
        return this.monitor.renewalTtl > 0;
    }

    // State

    isReleased(): boolean {
        return this.monitor.hasEnded && this.#loss === undefined;
    }

    /** Whether the lock has expired, or the store has reported that it no longer has the lock. */
    isLost(): boolean {
        this.monitor.checkExpiry();
        return this.#loss !== undefined;
    }

    /** Whether the lock was lost because its automatic renewals failed, got no reply, or missed `renewDeadline`. */
    hasMissedRenewal(): boolean {
        this.monitor.checkExpiry();
        return this.#loss?.hasMissedRenewal === true;
    }

    /**
     * Whether the lock has an unreleased lease, which means that a critical section is still running. Leases of kind
     * `toolkit` (from `acquireLock` and `tryAcquireLock`) are ignored, because their callers often never release them.
     */
    isInUse(): boolean {
        return [...this.#leases].some(({ kind }) => kind !== 'toolkit');
    }

    /** Creates the `LOCK_LOST` error that explains why the lock is no longer held. */
    notHeldError(): Error {
        this.monitor.checkExpiry();
        return leaseEndedError('LOCK_LOST', this.grant.keys, this.#loss?.cause ?? 'was released');
    }

    // Leases

    /** Adds the lease of a call, and starts automatic renewal if the lease asks for it. */
    addLease(lease: AttachedLease): void {
        this.#leases.add(lease);
        if (lease.isAffectedByClose) {
            this.#updateMembershipAndRenewal(Math.max(this.monitor.renewalTtl, lease.autoRenew ? lease.ttl : 0));
        }
    }

    /**
     * Removes a lease, and releases the lock if it was the last one. Call `checkExpiry` just before.
     *
     * @returns whether the lock was held until now
     */
    async removeLease(lease: AttachedLease): Promise<boolean> {
        if (this.#loss !== undefined) {
            lease.onReleaseFoundLoss();
            this.#reportLossOnce(lease);
        }
        this.#leases.delete(lease);
        const wasHeld = !this.monitor.hasEnded;
        if (this.#leases.size > 0) {
            if (lease.isAffectedByClose) this.onLeaseWithdrawn();
            return wasHeld;
        }
        if (wasHeld) {
            const wasRenewing = this.#isRenewing;
            this.monitor.end();
            this.#onGrantEnded('released', wasRenewing);
        }
        // Release even after a loss, which may have affected only some of the keys.
        const results = await this.grant.release();
        for (const result of results) {
            if (result.status === 'fulfilled' || isTransientError(result.reason)) continue;
            throw await toCallerError(result.reason, traceIdOf(lease.context), { key: lease.key });
        }
        if (!wasHeld) return false;
        if (!results.some(isKeyLost)) {
            this.session.telemetry.lockReleased(lease.context, this.grant);
            return true;
        }
        this.#loss = { cause: CAUSE_KEY_GONE, hasMissedRenewal: false, isReported: false };
        this.#reportLossOnce(lease);
        lease.onReleaseFoundLoss();
        return false;
    }

    /** Recomputes the renewal TTL after a lease has been removed, or has stopped asking for automatic renewal. */
    onLeaseWithdrawn(): void {
        let longestTtl = 0;
        for (const lease of this.#leases) {
            if (lease.autoRenew) longestTtl = Math.max(longestTtl, lease.ttl);
            // The current renewal TTL was the longest of all leases, so no remaining lease can exceed it. Stop as soon
            // as a lease has that TTL. With many nested calls, a full search at each release would take quadratic time.
            if (longestTtl === this.monitor.renewalTtl) break;
        }
        this.#updateMembershipAndRenewal(longestTtl);
    }

    /** Aborts the signal of every current and future lease, without releasing the lock. */
    interrupt(reason: Error): void {
        if (this.monitor.hasEnded) return;
        this.#interruption ??= reason;
        for (const lease of this.#leases) lease.abortWith(reason);
    }

    /**
     * Applies a change of the leases. The lock stays registered with the session only while `close` would have to act
     * on one of its leases. Automatic renewal starts, stops or changes its TTL.
     *
     * @param renewalTtl the longest TTL among the leases that ask for automatic renewal, or 0 if none does
     */
    #updateMembershipAndRenewal(renewalTtl: number): void {
        if (this.monitor.hasEnded) return;
        if (this.#isAffectedByClose()) this.#membership ??= this.session.members.add(this);
        else this.#removeFromSessionMembers();
        const wasRenewing = this.#isRenewing;
        this.monitor.setRenewalTtl(renewalTtl);
        if (this.#isRenewing !== wasRenewing) this.#reportRenewalChange();
    }

    #reportRenewalChange(): void {
        // The gauge `lease.oldest_age` reveals holders that are stuck. An elected leader holds its lock indefinitely on
        // purpose, and would look stuck. So the lock of an election is left out of that gauge.
        this.session.telemetry.renewalChanged(this.#isRenewing, this.#isElection ? undefined : this.#holdMeasurement);
    }

    /**
     * Renews the lock, or joins a renewal in flight that has at least this TTL. A renewal sends one request for each
     * key, so concurrent nested calls in a multi-key lock should not each start their own.
     */
    joinOrStartRenewal(ttl: number): Promise<boolean> {
        if (this.#sharedRenewal !== undefined && this.#sharedRenewal.ttl >= ttl) return this.#sharedRenewal.done;
        const done = this.grant.renew(ttl).finally(() => {
            if (this.#sharedRenewal?.done === done) this.#sharedRenewal = undefined;
        });
        this.#sharedRenewal = { ttl, done };
        return done;
    }

    /**
     * Renews once in the background, if the lock is not renewed automatically, and reaches its caller with over a third
     * of its TTL spent. The caller has chosen a TTL that covers its work, and does not know how much of that TTL a slow
     * reply has used up.
     *
     * The caller does not wait for this renewal, because a slow or failed renewal would cost it a lock that it already
     * has. After a failure, the lease keeps its deadline.
     */
    restartTtlIfLate(ttl: number): void {
        if (!this.#isRenewing && this.monitor.isRenewalDue(ttl)) this.joinOrStartRenewal(ttl).catch(() => undefined);
    }

    // Membership in the session

    onClosing(): void {
        for (const lease of this.#leases) lease.onClosing();
    }

    onAbandoned(): void {
        const lease = [...this.#leases].find(({ kind }) => kind === 'scoped');
        if (lease === undefined) return;
        const message =
            'Closing while a callback is still running under lock %s. The lock is no longer renewed, so another ' +
            'caller can get it once it expires. Await your work before you close the lock.';
        const { keys } = this.grant;
        const names = keys.map((key) => formatKeys([key])).join(', ');
        this.session.telemetry.log('warn', { context: lease.context, keys }, message, names);
    }

    /**
     * Renews at once if automatic renewal is on, because the server may have restarted without the key. Within
     * `options.grace_period` after such a restart, the renewal recreates the key. At any other time, a missing key
     * makes the renewal report the lock as lost.
     */
    onConnectionChange(): void {
        void this.monitor.checkExpiryAndRenew();
    }

    #isAffectedByClose(): boolean {
        for (const lease of this.#leases) if (lease.isAffectedByClose) return true;
        return false;
    }

    #removeFromSessionMembers(): void {
        this.#membership?.remove();
        this.#membership = undefined;
    }

    // Ending

    /** Called by the monitor when the deadline has passed, or when the store no longer has a key. */
    onLoss(loss: Loss, wasRenewing: boolean): void {
        this.#loss = { ...loss, isReported: false };
        this.#onGrantEnded('lost', wasRenewing);
        // A caller may let a lease without automatic renewal expire on purpose, so such an expiry is not logged here.
        // If the caller releases the lease afterwards, it has relied on the lock for too long, and `removeLease` logs
        // the loss then.
        const isUnexpected = wasRenewing || loss.cause === CAUSE_KEY_GONE;
        const [firstLease] = this.#leases;
        if (isUnexpected && firstLease !== undefined) this.#reportLossOnce(firstLease);
        for (const lease of this.#leases) lease.abortWith(this.notHeldError());
    }

    #reportLossOnce(lease: AttachedLease): void {
        if (this.#loss === undefined || this.#loss.isReported) return;
        this.#loss.isReported = true;
        const { settings, telemetry } = this.session;
        const { cause } = this.#loss;
        // The caller of `acquireLock` or `tryAcquireLock` (kind `toolkit`) gets no signal and no error when its lock
        // expires. The log is its only hint, so the message also explains how to avoid the expiry.
        const hasOutlastedTtl = cause === CAUSE_EXPIRED && lease.kind === 'toolkit' && !settings.auto_renew;
        telemetry.lockLost(lease.context, this.grant.keys, hasOutlastedTtl ? describeLateRelease(lease.ttl) : cause);
    }

    /**
     * Unregisters the lock from the session, and reports to the telemetry that the lock is no longer held.
     *
     * Call this only after the grant has ended. The application's telemetry listeners run synchronously in this method.
     * If the lock still counted as held, a listener could re-enter it just before its keys are released.
     */
    #onGrantEnded(outcome: 'released' | 'lost', wasRenewing: boolean): void {
        this.#removeFromSessionMembers();
        if (wasRenewing) this.#reportRenewalChange();
        this.#holdMeasurement?.end(outcome);
    }
}

/** Completes the sentence `Lock "key" …` for a lock of `acquireLock` or `tryAcquireLock` that is released too late. */
function describeLateRelease(ttl: number): string {
    return (
        `expired before releaseLock was called, so another caller may have held it meanwhile. Its TTL was ${ttl} ms. ` +
        'Pass a longer TTL, or set options.auto_renew.'
    );
}
