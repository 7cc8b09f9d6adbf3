/*
 * Explains a timeout. There are two usual causes, with different remedies. Either one holder is slow or stuck, or the
 * key changes hands but has more callers than it can serve. If Redis has stopped answering, the cause is unknown.
 */
import type { Contention, Overrun } from '../acquire/Acquisition';
import { traceIdOf } from '../context';
import { formatKeys, STILL_COLLECTING_KEYS } from '../errors';
import type { Telemetry } from '../observability/Telemetry';
import type { AcquireRequest } from '../request/AcquireRequest';
import { parseHolderId } from '../store/holderId';
import { wallClockNow } from '../util/time';

const OWN_HOLDER_HINT =
    'The holder is this process. ' +
    'Either it still holds the lock, or it has released the lock and minHoldTime still keeps the key. ' +
    'If this call is nested inside that lock, pass its lease as the context. ' +
    'acquireLock returns no lease, so with that method, lock the key only in the outer call.';

const OVERRUNS: Record<Overrun, string> = {
    unanswered:
        'The lock was busy earlier, but Redis did not answer the last poll in time, so it may have become free since.',
    'collecting-keys': `The key was busy earlier, and may have become free since. ${STILL_COLLECTING_KEYS}`,
};

/**
 * Returns the sentences that follow "Timed out …" in the error. The toolkit sends that message to HTTP clients, so it
 * does not identify the holder.
 *
 * @param clientIds the ids that the caller's `RedisLock` has used
 */
export function explainTimeout(request: AcquireRequest, contention: Contention, clientIds: readonly string[]): string {
    if (contention.overrun) return OVERRUNS[contention.overrun];
    const description = describeWait(contention);
    return mayBeNested(request, contention, clientIds) ? `${description} ${OWN_HOLDER_HINT}` : description;
}

/**
 * Logs a timeout. Unlike the error, the line says who held the lock, if that is known. For a semaphore, it also says
 * what the call asked for.
 */
export function logTimeout(telemetry: Telemetry, request: AcquireRequest, contention: Contention): void {
    const { permits, weight } = request;
    let explanation = contention.overrun ? OVERRUNS[contention.overrun] : describeWaitAndHolder(contention);
    if (permits > 1 && permits < Infinity) explanation += ` This call had permits: ${permits} and weight: ${weight}.`;
    telemetry.log('info', request, 'Timed out waiting for lock %s. %s', formatKeys([contention.key]), explanation);
}

function describeWaitAndHolder(contention: Contention): string {
    const holder = parseHolderId(contention.holderId ?? '');
    if (holder === undefined) return describeWait(contention);
    let holderText = `${holder.host} (pid ${holder.pid})`;
    if (holder.traceId !== undefined) holderText += `, with trace id ${JSON.stringify(holder.traceId)}`;
    const age = Math.max(0, wallClockNow() - holder.requestedAt);
    // `age` is the time since the holder requested the lock, so it includes the holder's own wait in the queue. If the
    // key changed hands while this call waited, the latest holder may have only just got the lock. A large `age` would
    // then wrongly suggest a slow holder, so the message leaves `age` out.
    const whoHolds = contention.hasChangedHands
        ? `The latest holder is ${holderText}.`
        : `The holder is ${holderText}, and requested the lock ${age} ms ago.`;
    return `${describeWait(contention)} ${whoHolds}`;
}

function describeWait(contention: Contention): string {
    const { waitersAhead } = contention;
    const holders = describeHolders(contention);
    if (waitersAhead === undefined) return holders;
    if (waitersAhead === 0) return `${holders} No other waiter was ahead of this call at the end.`;
    const waiters = waitersAhead === 1 ? '1 waiter was' : `${waitersAhead} waiters were`;
    return `${holders} ${waiters} still ahead of this call.`;
}

function describeHolders({ holderId, hasChangedHands, waitersAhead }: Contention): string {
    if (holderId === undefined) return 'It is held or awaited by other callers.';
    // If another library holds the key, do not say whether the key has changed hands. That library may write the same
    // value for every holder, so several holders in a row would look like one.
    if (parseHolderId(holderId) === undefined) return 'It is held by a foreign holder.';
    const hasWaited = waitersAhead !== undefined;
    if (!hasWaited) return 'It is held by another caller.';
    return hasChangedHands ? 'It changed hands during the wait.' : 'One holder kept it for the whole wait.';
}

/**
 * Whether the call may have blocked itself. That happens if code that holds a lock requests the same key again, without
 * passing its lease as the context.
 */
function mayBeNested({ context }: AcquireRequest, contention: Contention, clientIds: readonly string[]): boolean {
    const holder = parseHolderId(contention.holderId ?? '');
    if (holder === undefined || contention.hasChangedHands || !clientIds.includes(holder.clientId)) return false;
    // The holder is this client, but unrelated requests in one process often compete for a key. If the holder has a
    // different trace id than this call, it is such a request, and the call is not nested in it.
    const traceId = traceIdOf(context);
    return traceId === undefined || holder.traceId === undefined || traceId === holder.traceId;
}
