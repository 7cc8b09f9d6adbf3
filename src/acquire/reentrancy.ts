/*
 * The one reentrancy rule, shared by all acquiring methods:
 *
 * If the context of a call is a lease that includes the requested keys, the call gets a new lease on the same `Grant`.
 * The same applies to a context that wraps such a lease. If the lock has been lost, the call fails. Acquiring a new
 * lock instead would give a fresh fencing token to a critical section that may be working with stale data.
 *
 * Only the context argument identifies the caller. With AsyncLocalStorage, unrelated work could re-enter the lock
 * merely because it was started inside the critical section, as an event listener might be.
 */
import type { Settings } from '../config/settings';
import { isContextObject } from '../context';
import type { LockContext } from '../context';
import { badArgument, formatKeys } from '../errors';
import type { Session } from '../session/Session';
import type { AcquireRequest } from '../request/AcquireRequest';
import type { Grant } from '../lease/Grant';
import { LeaseHandle } from '../lease/LeaseHandle';

/**
 * A nested call in a multi-key lock needs no renewal if this fraction of its TTL is left. A renewal covers all keys of
 * the lock, so a loop that re-enters each of 1,000 keys would otherwise send a million requests. For the same reason,
 * concurrent nested calls share one renewal.
 */
const MULTI_KEY_TTL_FRACTION = 0.9;

const extensionsInFlight = new WeakMap<Grant, { readonly ttl: number; readonly done: Promise<boolean> }>();

/**
 * Whether a session accepts a call with this context. While `close` waits for the work in progress, the session accepts
 * only calls from inside a held lock, so that critical sections can finish.
 */
export function acceptsCall({ status, contextKey }: Session, context: LockContext): boolean {
    if (status !== 'draining') return status !== 'closed';
    return findInContext(context, contextKey, ({ grant }) => grant.isHeld()) !== undefined;
}

/** Finds the innermost grant in a context that includes any of the keys. It may have been lost. */
export function findEnclosingGrant(
    context: LockContext,
    keys: readonly string[],
    contextKey: string,
): Grant | undefined {
    const overlaps = (lease: LeaseHandle): boolean => keys.some((key) => includesKey(lease.grant, key));
    return findInContext(context, contextKey, (lease) => overlaps(lease) && lease.isReentryScope())?.grant;
}

/**
 * The defaults for a reentrant call: the settings of the session that acquired the lock, and the TTL of that lock.
 * `options.max_hold_time` does not apply, because only the outer call can limit the hold time.
 */
export function reentrySettings({ session, ttl }: Grant): Settings {
    return { ...session.settings, ttl, max_hold_time: 0 };
}

/**
 * Gives a request its own handle on an enclosing grant. The handle is added synchronously, so the grant stays held
 * even if the enclosing call returns without awaiting this one.
 *
 * @throws ConflictException `LOCK_LOST` if the grant is no longer held
 * @throws BadRequestException `BAD_ARGUMENT` if the grant cannot satisfy the request
 */
export async function reenter(grant: Grant, request: AcquireRequest): Promise<LeaseHandle> {
    if (!grant.isHeld()) throw grant.notHeldError();
    validateReentry(grant, request);
    const ttl = request.hasExplicitTtl ? request.ttl : grant.ttl;
    // A nested `acquireLock` or `tryAcquireLock` never keeps the lock renewed, because its caller may forget to release
    // it.
    const autoRenew = request.autoRenew && request.kind !== 'toolkit';
    // If the automatic renewals already maintain this TTL, the call needs no request, so it also works in an outage.
    const isTtlMaintained = autoRenew && grant.isRenewing && ttl <= grant.ttl;
    const lease = grant.addLease({ ...request, ttl, autoRenew });
    grant.holdForAtLeast(request.minHoldTime);
    const acceptedTtl = grant.isMultiKey ? ttl * MULTI_KEY_TTL_FRACTION : ttl;
    const requiredValidity = Math.max(isTtlMaintained ? 0 : acceptedTtl, request.minHoldTime);
    if (grant.untilExpiry() >= requiredValidity) return lease;
    try {
        // A call with `minHoldTime` needs its own renewal. A renewal that is already in flight was sent before this
        // call, so its TTL may not cover this call's `minHoldTime`.
        const canShare = grant.isMultiKey && request.minHoldTime === 0;
        if (await (canShare ? joinOrStartExtension(grant, ttl) : grant.renew(ttl))) return lease;
        throw grant.notHeldError();
    } catch (error) {
        lease.end().catch(() => false);
        throw error;
    }
}

/** Renews a grant, or joins an extension in flight that has at least this TTL. */
function joinOrStartExtension(grant: Grant, ttl: number): Promise<boolean> {
    const inFlight = extensionsInFlight.get(grant);
    if (inFlight !== undefined && inFlight.ttl >= ttl) return inFlight.done;
    const done = grant.renew(ttl).finally(() => {
        if (extensionsInFlight.get(grant)?.done === done) extensionsInFlight.delete(grant);
    });
    extensionsInFlight.set(grant, { ttl, done });
    return done;
}

function validateReentry(grant: Grant, request: AcquireRequest): void {
    const missingKeys = request.keys.filter((key) => !includesKey(grant, key));
    if (missingKeys.length > 0) {
        throw badArgument(
            'key',
            `partially overlaps the enclosing lock ${formatKeys(grant.keys)}, which lacks ${formatKeys(missingKeys)}. ` +
                'Acquire all keys in the outer call.',
        );
    }
    if (request.permits < grant.permits) {
        throw badArgument(
            request.permits === 1 ? 'mode' : 'permits',
            `would upgrade the enclosing lock ${formatKeys(grant.keys)}, which allows more holders. That would deadlock. ` +
                'Acquire the stricter lock in the outer call.',
        );
    }
    if (request.minHoldTime > grant.maxRemaining()) {
        throw badArgument('minHoldTime', `outlasts the maxHoldTime of the enclosing lock ${formatKeys(grant.keys)}.`);
    }
    if (request.hasExplicitMaxHoldTime && request.maxHoldTime < grant.maxRemaining()) {
        const text = `cannot shorten the enclosing lock ${formatKeys(grant.keys)}. Set it in the outer call.`;
        throw badArgument('maxHoldTime', text);
    }
    if (Math.min(request.ttl, grant.maxRemaining()) - request.renewDeadline > grant.margin) {
        const text = `cannot bring the deadline of the enclosing lock ${formatKeys(grant.keys)} forward. Set it in the outer call.`;
        throw badArgument('renewDeadline', text);
    }
    if (request.owner !== undefined && request.owner !== grant.owner) {
        throw badArgument('owner', `differs from the owner of the enclosing lock ${formatKeys(grant.keys)}.`);
    }
}

function includesKey(grant: Grant, key: string): boolean {
    return grant.fencingTokenFor(key) !== undefined;
}

/** Searches the client's leases in a context, from the innermost outwards. */
function findInContext(
    context: LockContext,
    contextKey: string,
    matches: (lease: LeaseHandle) => boolean,
): LeaseHandle | undefined {
    while (isContextObject(context)) {
        const lease: unknown = context.get(contextKey);
        if (!(lease instanceof LeaseHandle)) break;
        if (matches(lease)) return lease;
        context = lease.context;
    }
    return undefined;
}
