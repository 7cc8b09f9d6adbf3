/*
 * Validates a call of any acquiring method except `campaign`, and dispatches it to the code that obtains its lease. It
 * also turns contention into the result that the method promises: an error or null.
 */
import { acquireWhileOpening } from '../acquire/acquireWhileOpening';
import { Acquisition, type AcquireResult, type Contention } from '../acquire/Acquisition';
import { findEnclosingLock, reenter, reentrySettings } from '../acquire/reentrancy';
import { resume } from '../acquire/resume';
import { traceIdOf } from '../context';
import { abortedError, formatKeys, queueFullError, timeoutError, toCallerError } from '../errors';
import type { AcquiredLock } from '../lease/AcquiredLock';
import { LeaseHandle } from '../lease/LeaseHandle';
import type { Telemetry } from '../observability/Telemetry';
import { validatedKeys, validatedRequest, type AcquireRequest, type RawAcquireCall } from '../request/AcquireRequest';
import type { SessionManager } from './SessionManager';
import { explainTimeout, logTimeout } from './timeoutMessages';

/** @param timeoutOrigin the setting that determined the timeout, to be named in `LOCK_TIMEOUT` */
export function acquireOrThrow(
    sessions: SessionManager,
    call: RawAcquireCall,
    timeoutOrigin?: string,
): Promise<LeaseHandle> {
    return dispatch(sessions, call, (request, contention) => {
        if (contention.nextStep === 'give-up') throw queueFullError(request, contention.key);
        logTimeout(sessions.telemetry, request, contention);
        const explanation = explainTimeout(request, contention, sessions.clientIds);
        throw timeoutError(request, contention.key, explanation, timeoutOrigin);
    });
}

export function acquireOrNull(sessions: SessionManager, call: RawAcquireCall): Promise<LeaseHandle | null> {
    return dispatch(sessions, call, () => null);
}

/** Validates the call, obtains a lease, and measures the outcome. */
async function dispatch<Result>(
    sessions: SessionManager,
    call: RawAcquireCall,
    onContention: (request: AcquireRequest, contention: Contention) => Result,
): Promise<LeaseHandle | Result> {
    const { telemetry } = sessions;
    const measurement = telemetry.begin('acquire', call.context, call.keys);
    try {
        const keys = validatedKeys(call);
        const enclosingLock = findEnclosingLock(call.context, keys, sessions.contextKey);
        const settings = enclosingLock === undefined ? sessions.settings : reentrySettings(enclosingLock);
        const request = validatedRequest(call, keys, settings);
        if (request.ttl < (call.options.ttl ?? 0)) warnOfCappedTtl(telemetry, request);
        if (request.signal?.aborted) throw abortedError(request.keys);
        const result = await obtainLease(sessions, request, enclosingLock);
        if (result instanceof LeaseHandle) {
            measurement?.end('acquired');
            return result;
        }
        const isQueueFull = result.nextStep === 'give-up';
        if (isQueueFull) telemetry.count('acquire.queue_full');
        const answer = onContention(request, result);
        measurement?.end(isQueueFull ? 'queue_full' : 'contended');
        return answer;
    } catch (thrown) {
        const error = await toCallerError(thrown, traceIdOf(call.context), { key: call.keys });
        telemetry.acquireFailed(measurement, error);
        throw error;
    }
}

/** Chooses how the call gets its lease: by re-entering an enclosing lock, by `resume`, or by an {@link Acquisition}. */
function obtainLease(
    sessions: SessionManager,
    request: AcquireRequest,
    enclosingLock?: AcquiredLock,
): Promise<AcquireResult> {
    if (enclosingLock !== undefined) return reenter(enclosingLock, request);
    const session = sessions.sessionFor(request.context);
    if (request.isResumption) return session.withStore((store) => resume(session, store, request));
    // The client is still connecting, and may fail to. A call with an explicit timeout then keeps trying to connect
    // until that timeout. Any other call fails together with the client's attempt, so that a wrong address is reported
    // promptly.
    if (session.status === 'opening' && request.hasExplicitTimeout) {
        return acquireWhileOpening(sessions.sessionsUntilClose(request.context), request);
    }
    return new Acquisition(session, request).run();
}

/**
 * Warns that `options.max_hold_time` has shortened the TTL of a lock that is not renewed. The caller relies on the
 * TTL that it asked for, and after `acquireLock` it has no signal that would report the earlier expiry.
 */
function warnOfCappedTtl(telemetry: Telemetry, request: AcquireRequest): void {
    const { context, keys, ttl, autoRenew, hasExplicitMaxHoldTime } = request;
    if (autoRenew || hasExplicitMaxHoldTime) return;
    const message = 'options.max_hold_time has shortened the TTL of lock %s to %d ms.';
    telemetry.warnOnce({ context, keys }, message, formatKeys(keys), ttl);
}
