/*
 * The one reentrancy rule, shared by all acquiring methods:
 *
 * If the context of a call is a lease (or wraps one) that covers the requested keys, the call gets a new handle on the
 * same grant. If that lease has been lost, the call fails: silently acquiring a new lock would give a stale critical
 * section a fresh fencing token.
 *
 * Caller identity comes only from the context argument. AsyncLocalStorage would also admit unrelated work that merely
 * started inside the critical section, such as an event listener.
 */
import type { Settings } from '../config/settings';
import { isContextObject } from '../context';
import type { LockContext } from '../context';
import { badArgument, formatKeys } from '../errors';
import type { Session } from '../session/Session';
import type { AcquireRequest } from '../lease/AcquireRequest';
import type { Grant } from '../lease/Grant';
import { LeaseHandle } from '../lease/LeaseHandle';

/**
 * Extending a multi-key lock renews all of its keys, so re-entering it once per key would be quadratic. A nested call
 * therefore accepts this fraction of its TTL, and concurrent calls share an extension.
 */
const MULTI_KEY_TTL_FRACTION = 0.9;

const extensionsInFlight = new WeakMap<Grant, { readonly ttl: number; readonly done: Promise<boolean> }>();

/** While a session drains, it admits only calls from inside a held lock, so that critical sections can finish. */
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

/** A reentrant call has the settings and the TTL of its grant, but no default `maxHoldTime`: only the outer call sets a limit. */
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
    // A nested ILock call never keeps the watchdog running, because callers forget to release it.
    const autoRenew = request.autoRenew && request.kind !== 'toolkit';
    // If the watchdog already maintains this TTL, the call needs no round trip, and so also works during an outage.
    const isTtlMaintained = autoRenew && grant.isRenewing && ttl <= grant.ttl;
    const lease = grant.addLease({ ...request, ttl, autoRenew });
    grant.holdForAtLeast(request.minHoldTime);
    const acceptedTtl = grant.isMultiKey ? ttl * MULTI_KEY_TTL_FRACTION : ttl;
    const requiredValidity = Math.max(isTtlMaintained ? 0 : acceptedTtl, request.minHoldTime);
    if (grant.untilExpiry() >= requiredValidity) return lease;
    try {
        // An earlier request does not carry this call's minHoldTime to the store.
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
            `would upgrade the enclosing lock ${formatKeys(grant.keys)}, which admits more holders, and deadlock. ` +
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
