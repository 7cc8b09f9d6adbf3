import { traceIdOf } from '../context';
import { formatKeys } from '../errors';
import type { TimeoutHolder } from '../errors';
import type { AcquireRequest } from '../lease/AcquireRequest';
import type { ContendedKey } from '../lease/Grant';
import { parseHolderId } from '../store/holderId';
import type { Telemetry } from '../observability/Telemetry';
import { wallClockNow } from '../util/time';

/** Logs who held the lock, because the error does not say so. */
export function logTimeout(telemetry: Telemetry, request: AcquireRequest, { key, holderId }: ContendedKey): void {
    const holder = parseHolderId(holderId ?? '');
    if (holder === undefined) return;
    const age = Math.max(0, wallClockNow() - holder.requestedAt);
    const message = 'Timed out waiting for lock %s, held by %s (pid %d), which requested it %d ms ago%s';
    const trace = holder.traceId === undefined ? '' : ` with trace id ${JSON.stringify(holder.traceId)}`;
    telemetry.log('info', request, message, formatKeys([key]), holder.host, holder.pid, age, trace);
}

/** Tells how the holder that caused a timeout is related to the caller, whose RedisLock has used `clientIds`. */
export function classifyHolder(
    { context }: AcquireRequest,
    { holderId }: ContendedKey,
    clientIds: readonly string[],
): TimeoutHolder {
    if (holderId === undefined) return 'unknown';
    const holder = parseHolderId(holderId);
    if (holder === undefined) return 'foreign';
    // Requests of one process contend routinely, so a different trace id rules out a self-deadlock.
    const traceId = traceIdOf(context);
    const mayBeSameRequest = traceId === undefined || holder.traceId === undefined || traceId === holder.traceId;
    return clientIds.includes(holder.clientId) && mayBeSameRequest ? 'maybe-caller' : 'other';
}
