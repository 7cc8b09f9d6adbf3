import { traceIdOf, validateContext, type LockContext } from '../../context';
import { formatKeys, toCallerError } from '../../errors';
import { validateKey } from '../../keys';
import type { LeaseHandle } from '../../lease/LeaseHandle';
import { acquireOrNull, acquireOrThrow } from '../dispatch';
import type { SessionManager } from '../SessionManager';
import type { ILock } from './ILock';
import { MAX_EXPECTED_HELD_LEASES, ToolkitLeaseRegistry } from './ToolkitLeaseRegistry';

const RETRY_BUDGET = 'options.retries × options.retry_timeout';
const MAX_LOGGED_KEYS = 10;

/**
 * Implements the toolkit's {@link ILock} on top of leases. The `ILock` methods return no lease, so this class keeps each
 * lease until its caller calls `releaseLock`. That method returns nothing either, so this class logs a warning if a
 * release looks like a mistake. `RedisLock` documents the three methods.
 */
export class ToolkitLockAdapter implements ILock {
    readonly #sessions: SessionManager;
    readonly #leases = new ToolkitLeaseRegistry<LeaseHandle>((lease) => this.#warnOfHeldLocks(lease));

    constructor(sessions: SessionManager) {
        this.#sessions = sessions;
    }

    tryAcquireLock(context: LockContext, key: string, ttl: number, surplus?: unknown): Promise<boolean> {
        const options = { ttl, timeout: 0, autoRenew: this.#sessions.settings.auto_renew };
        const call = { method: 'tryAcquireLock', context, keys: key, options, surplus } as const;
        return this.#leases.record(context, key, acquireOrNull(this.#sessions, call));
    }

    async acquireLock(
        context: LockContext,
        key: string,
        ttl: number,
        timeout?: number,
        surplus?: unknown,
    ): Promise<void> {
        const budget = this.#applicableRetryBudget(context, key, timeout);
        const options = { ttl, timeout: budget ?? timeout, autoRenew: this.#sessions.settings.auto_renew };
        const timeoutOrigin = budget === undefined ? undefined : RETRY_BUDGET;
        const call = { method: 'acquireLock', context, keys: key, options, surplus } as const;
        await this.#leases.record(context, key, acquireOrThrow(this.#sessions, call, timeoutOrigin));
    }

    async releaseLock(context: LockContext, key: string): Promise<void> {
        try {
            validateContext(context);
            validateKey(context, key);
            const match = this.#leases.take(context, key);
            if (match !== undefined) {
                if (match.isContextShared) this.#warnOfSharedContext(context, key);
                await match.lease.releaseDirectly();
            } else if (this.#leases.isCallerMismatch(context, key)) {
                const message = 'releaseLock did nothing: lock %s is held under a different context';
                this.#sessions.telemetry.log('warn', { context, keys: key }, message, formatKeys([key]));
            }
        } catch (error) {
            throw await toCallerError(error, traceIdOf(context), { key });
        }
    }

    /** Reports the locks that closing the component leaves in Redis. */
    logRetainedLocks(context: LockContext): void {
        const leases = this.#leases.heldLeases();
        if (leases.length === 0) return;
        const sample = leases
            .slice(0, MAX_LOGGED_KEYS)
            .map((lease) => `${formatKeys(lease.keys)} (${Math.ceil(lease.remaining())} ms)`);
        const message = 'Closing with %d locks that stay held until releaseLock or their expiry: %s';
        const keys = leases.flatMap((lease) => lease.keys);
        this.#sessions.telemetry.log('info', { context, keys }, message, leases.length, sample.join(', '));
    }

    /**
     * Returns the retry budget in milliseconds if `acquireLock` must use it as its timeout, and undefined otherwise.
     * Logs a warning the first time that the budget shortens a caller's timeout.
     */
    #applicableRetryBudget(context: LockContext, key: string, timeout: number | undefined): number | undefined {
        const { retries, retry_timeout, isRetryBudgetConfigured } = this.#sessions.settings;
        const budget = retries * retry_timeout;
        if (timeout === undefined) return budget;
        const isShortened = isRetryBudgetConfigured && typeof timeout === 'number' && timeout > budget;
        if (!isShortened) return undefined;
        const message =
            'acquireLock was called with a timeout of %d ms, but %s limits the wait to %d ms. ' +
            'Raise or remove options.retries to wait longer.';
        this.#sessions.telemetry.warnOnce({ context, keys: key }, message, timeout, RETRY_BUDGET, budget);
        return budget;
    }

    #warnOfHeldLocks({ context, keys }: LeaseHandle): void {
        const message =
            'More than %d locks from acquireLock or tryAcquireLock are held. ' +
            'Each takes about 2 kB of memory until it is released or expires. If you never release them, use tryAcquire, ' +
            'as pip-services4-redis-lock-node shows under "Suppress duplicates" in docs/recipes.md.';
        this.#sessions.telemetry.warnOnce({ context, keys }, message, MAX_EXPECTED_HELD_LEASES);
    }

    #warnOfSharedContext(context: LockContext, key: string): void {
        const message =
            'Lock %s was released under a context that callers seem to share. ' +
            "A release after a failed acquisition, or after the TTL, can then free another caller's lock. " +
            'Give each request its own trace id and its own context, or use withLock.';
        this.#sessions.telemetry.warnOnce({ context, keys: key }, message, formatKeys([key]));
    }
}
