import type { LockContext } from '../context';
import { lockError } from '../errors';
import { formatKeys } from '../keys';
import type { ListEntry } from '../LinkedList';
import type { EndMeasurement } from '../Telemetry';
import type { HeldKeys, LockTerms } from './HeldKeys';
import type { AutoRenewedGrant, LeaseBackend } from './LeaseBackend';
import { Watchdog } from './Watchdog';
import type { WatchdogMode, WatchdogTarget } from './Watchdog';

/** What a grant needs from each call that holds it. Implemented by `LeaseHandle`. */
export interface GrantHandle {
    readonly context: LockContext;
    readonly ttl: number;
    readonly autoRenew: boolean;
    /** False for `acquireLock` and `tryAcquireLock`, whose callers often omit the release. */
    readonly isReleaseExpected: boolean;
    /** Aborts the signal of the lease. */
    abort(reason: Error): void;
    /** The handle's release revealed that the store no longer had the lock. */
    onReleaseFoundLoss(): void;
    onSessionClosing(reason: Error): void;
}

type GrantState =
    | { readonly status: 'held'; readonly interruption?: Error }
    | { readonly status: 'released' }
    | { readonly status: 'lost'; readonly cause: string; isReported: boolean };

const HELD: GrantState = { status: 'held' };
const RELEASED: GrantState = { status: 'released' };
const OWNERSHIP_LOST = 'was lost: Redis no longer has it under this holder';

/**
 * An acquired lock, shared by the call that acquired it and all reentrant calls. Each of them has a `LeaseHandle`. The
 * grant is renewed while any handle asks for that, and is released with its last handle.
 *
 *     held ──(last handle released)──▶ released
 *       │                                 │ (the store no longer had it)
 *       └──(deadline passed, or a renewal found it gone)──▶ lost ◀┘
 */
export class Grant implements WatchdogTarget, AutoRenewedGrant {
    readonly #heldKeys: HeldKeys;
    readonly #endHoldTiming: EndMeasurement | undefined;
    /** The open handle of the call that acquired the lock. */
    #outerHandle: GrantHandle | undefined;
    /** The open handles of reentrant calls. Created on demand, because most locks are never re-entered. */
    #nestedHandles: Set<GrantHandle> | undefined;
    #state = HELD;
    /** Created on demand: a lock that is neither renewed nor observed needs no timer. */
    #watchdog: Watchdog | undefined;
    /** Present while the session tracks the grant as auto-renewed. */
    #trackingEntry: ListEntry | undefined;

    constructor(heldKeys: HeldKeys) {
        this.#heldKeys = heldKeys;
        this.#endHoldTiming = heldKeys.backend.telemetry.beginTiming('lease.hold_time');
    }

    get terms(): LockTerms {
        return this.#heldKeys;
    }

    get backend(): LeaseBackend {
        return this.#heldKeys.backend;
    }

    get keys(): string[] {
        return this.#heldKeys.keys;
    }

    get isMultiKey(): boolean {
        return this.#heldKeys.isMultiKey;
    }

    /** Why the holders were asked to stop, although the grant is still held. */
    get interruption(): Error | undefined {
        return this.#state.status === 'held' ? this.#state.interruption : undefined;
    }

    /** Returns undefined if the grant does not include the key. */
    fencingTokenFor(key: string): number | undefined {
        return this.#heldKeys.fencingTokenFor(key);
    }

    isAutoRenewed(): boolean {
        return this.#watchdog?.mode === 'renewing';
    }

    /** Whether some critical section that was entered under this grant is known to be still running. */
    isInUse(): boolean {
        return [...this.#handles()].some((handle) => handle.isReleaseExpected);
    }

    /** Keeps the keys locked for at least this many milliseconds from now, even if the grant is released earlier. */
    holdForAtLeast(duration: number): void {
        this.#heldKeys.holdForAtLeast(duration);
    }

    remaining(): number {
        return this.#state.status === 'held' ? this.#heldKeys.remaining() : 0;
    }

    isHeld(): boolean {
        return this.remaining() > 0;
    }

    /** Whether a loss has been detected. Call {@link Grant.checkExpiry} first to take the deadline into account. */
    isLost(): boolean {
        return this.#state.status === 'lost';
    }

    isReleased(): boolean {
        return this.#state.status === 'released';
    }

    /** Creates the `LOCK_LOST` error that explains why the grant is no longer held. */
    notHeldError(): Error {
        this.checkExpiry();
        const { keys } = this;
        const cause = this.#state.status === 'lost' ? this.#state.cause : 'was released';
        return lockError('LOCK_LOST', `Lock ${formatKeys(keys)} ${cause}.`, { key: keys[0] });
    }

    attach(handle: GrantHandle): void {
        if (this.#outerHandle === undefined && this.#nestedHandles === undefined) this.#outerHandle = handle;
        else (this.#nestedHandles ??= new Set()).add(handle);
        if (handle.autoRenew) this.#setWatchdogMode('renewing');
    }

    /**
     * Removes a handle, and releases the lock if it was the last one. Call {@link Grant.checkExpiry} first.
     *
     * @returns whether the lock was held until now
     */
    async detach(handle: GrantHandle): Promise<boolean> {
        this.#reportLossOnce(handle);
        if (handle === this.#outerHandle) this.#outerHandle = undefined;
        else this.#nestedHandles?.delete(handle);
        const wasHeld = this.#state.status === 'held';
        if (this.#outerHandle !== undefined || this.#nestedHandles?.size) {
            if (handle.autoRenew) this.updateAutoRenewal();
            return wasHeld;
        }
        this.#end(RELEASED);
        // Release even after a loss, which may have affected only some of the keys.
        const wasHeldInStore = await this.#heldKeys.release();
        if (!wasHeld) return false;
        if (wasHeldInStore) {
            this.backend.telemetry.lockReleased(handle.context, this);
        } else {
            this.#state = { status: 'lost', cause: OWNERSHIP_LOST, isReported: false };
            this.#reportLossOnce(handle);
            handle.onReleaseFoundLoss();
        }
        return wasHeldInStore;
    }

    /** Aborts the signal of every current and future handle, without releasing the lock. */
    interrupt(reason: Error): void {
        if (this.#state.status !== 'held') return;
        this.#state = { status: 'held', interruption: this.#state.interruption ?? reason };
        for (const handle of this.#handles()) handle.abort(reason);
    }

    onSessionClosing(reason: Error): void {
        for (const handle of this.#handles()) handle.onSessionClosing(reason);
    }

    /** @throws ConflictException `LOCK_LOST`, or the store's error */
    async renew(ttl: number): Promise<void> {
        if (this.isHeld() && !(await this.#heldKeys.renew(ttl))) this.#lose(OWNERSHIP_LOST);
        if (!this.isHeld()) throw this.notHeldError();
    }

    renewalTtl(): number {
        let longest = 0;
        for (const handle of this.#handles()) if (handle.autoRenew) longest = Math.max(longest, handle.ttl);
        return longest;
    }

    renewNow(): void {
        this.#watchdog?.runNow();
    }

    /** Starts or stops automatic renewal, according to the handles. */
    updateAutoRenewal(): void {
        for (const handle of this.#handles()) {
            if (handle.autoRenew) return this.#setWatchdogMode('renewing');
        }
        if (this.#watchdog !== undefined) this.#setWatchdogMode('observing');
    }

    /** Ensures that the handles are aborted at the deadline, even if the grant is not renewed. */
    observeExpiry(): void {
        if (this.#watchdog === undefined) this.#setWatchdogMode('observing');
    }

    checkExpiry(): void {
        if (this.#state.status !== 'held' || this.isHeld()) return;
        const renewalError = this.#watchdog?.lastError?.message.replace(/\.$/, '');
        this.#lose(renewalError === undefined ? 'expired' : `expired because it could not be renewed: ${renewalError}`);
    }

    *#handles(): Generator<GrantHandle, void> {
        if (this.#outerHandle !== undefined) yield this.#outerHandle;
        yield* this.#nestedHandles ?? [];
    }

    #lose(cause: string): void {
        if (this.#state.status !== 'held') return;
        // A lease that is not renewed may be meant to expire, so its expiry is reported only if it is released late.
        const isUnexpected = this.isAutoRenewed() || cause === OWNERSHIP_LOST;
        this.#end({ status: 'lost', cause, isReported: false });
        const [firstHandle] = this.#handles();
        if (isUnexpected && firstHandle !== undefined) this.#reportLossOnce(firstHandle);
        for (const handle of this.#handles()) handle.abort(this.notHeldError());
    }

    #reportLossOnce(handle: GrantHandle): void {
        if (this.#state.status !== 'lost' || this.#state.isReported) return;
        this.#state.isReported = true;
        this.backend.telemetry.lockLost(handle.context, this.keys, this.#state.cause);
    }

    /** Leaves the held state. Does nothing if the grant has already ended. */
    #end(finalState: GrantState): void {
        if (this.#state.status !== 'held') return;
        if (this.#watchdog !== undefined) this.#setWatchdogMode('stopped');
        this.#endHoldTiming?.();
        this.#state = finalState;
    }

    #setWatchdogMode(mode: WatchdogMode): void {
        if (this.#state.status !== 'held') return;
        this.#watchdog ??= new Watchdog(this);
        this.#watchdog.setMode(mode);
        if (mode === 'renewing') {
            this.#trackingEntry ??= this.backend.trackAutoRenewal(this);
        } else if (this.#trackingEntry !== undefined) {
            this.backend.untrackAutoRenewal(this.#trackingEntry);
            this.#trackingEntry = undefined;
        }
    }
}
