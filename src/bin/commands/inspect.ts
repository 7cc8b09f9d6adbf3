import type { LockHolder, LockInfo, LockWaiter, RedisLock } from '../../index';
import { isBlocked } from '../blockedKey';
import { ExitCode } from '../exitCodes';
import {
    formatAge,
    formatDuration,
    formatForeignValues,
    formatHolders,
    formatLimit,
    formatWaiters,
    shortIdOf,
} from '../format';
import { formatTable, print, printJson } from '../output';
import { describeTarget, type Target } from '../target';

const FOREIGN_NOTE =
    'This library did not write the value of this key, so it is not shown.\n' +
    'It is either a lock of another library or application data.';

/** Prints the state of one key. Unlike `list`, it also shows a key that another library has locked. */
export async function inspect(
    lock: RedisLock,
    target: Target,
    key: string,
    options: { readonly json?: boolean },
): Promise<number> {
    const info = await lock.inspect(null, key);
    if (options.json) printJson(info);
    else if (info.holders.length > 0) print(formatLock(info));
    else print(`${formatLock(info)}\n\n${await describeTarget(target)}`);
    return ExitCode.OK;
}

function formatLock(info: LockInfo): string {
    const { key, holders, waiters, firstWaiters, expiresIn } = info;
    const ownHolders = holders.filter((holder) => !holder.foreign);
    const limits = semaphoreLimits([...ownHolders, ...firstWaiters]);
    const showsPermits = limits.length > 1;
    const summary = [['Key:', key]];
    const details: string[] = [];
    if (isBlocked(info)) {
        // A holder that the key does not list cannot renew it, so this expiry is final.
        const expiry = expiresIn === Infinity ? 'never' : `in ${formatDuration(expiresIn)}`;
        summary.push(
            ['State:', 'blocked (the key exists but lists no holder, so every caller is refused)'],
            ['Expires:', expiry],
        );
    } else if (holders.length === 0) {
        summary.push(['State:', 'free']);
    } else if (ownHolders.length === 0) {
        summary.push(['State:', 'held by a foreign holder'], ['Expires:', formatExpiry(expiresIn)]);
        details.push(FOREIGN_NOTE);
    } else {
        const since = ownHolders.map(({ acquiredAt }) => acquiredAt).reduce((a, b) => (a < b ? a : b));
        summary.push(['State:', `held since ${formatPastTime(since)}`], ['Expires:', formatExpiry(expiresIn)]);
        const isExclusive = ownHolders.some(({ mode }) => mode === 'exclusive');
        if (limits.length > 0 && !isExclusive) summary.push(['Permits:', formatUsage(ownHolders, limits)]);
        details.push(formatHolders(ownHolders, showsPermits));
        const owners = ownHolders.flatMap((holder) => (holder.owner ? [[shortIdOf(holder), holder.owner]] : []));
        if (owners.length > 0) details.push(formatTable([['HOLDER', 'OWNER'], ...owners]));
        if (ownHolders.length < holders.length) details.push(formatForeignValues(holders.length - ownHolders.length));
    }
    const isCut = waiters > firstWaiters.length;
    summary.push(['Waiters:', isCut ? `${waiters} (the first ${firstWaiters.length} are shown)` : String(waiters)]);
    if (firstWaiters.length > 0) details.push(formatWaiters(firstWaiters, showsPermits));
    return [formatTable(summary), ...details].join('\n\n');
}

/**
 * The different `permits` of the callers, in ascending order. Empty if no caller uses the key as a semaphore. An
 * exclusive caller takes the whole key whatever its limit is, so it does not disagree with anyone.
 */
function semaphoreLimits(callers: readonly LockWaiter[]): number[] {
    if (!callers.some(({ mode }) => mode === 'semaphore')) return [];
    const limits = callers.filter(({ mode }) => mode !== 'exclusive').map(({ permits }) => permits);
    return [...new Set(limits)].sort((a, b) => a - b);
}

function formatUsage(holders: readonly LockHolder[], limits: readonly number[]): string {
    const inUse = holders.reduce((total, { weight }) => total + weight, 0);
    if (limits.length === 1) return `${inUse} of ${limits[0]} in use`;
    return `${inUse} in use, but the callers disagree on the limit: ${limits.map(formatLimit).join(', ')}`;
}

/** Redis cannot tell whether a holder is still renewing its lock, so a held key's TTL always says "unless renewed". */
function formatExpiry(expiresIn: number): string {
    return expiresIn === Infinity ? 'never' : `in ${formatDuration(expiresIn)} unless renewed`;
}

/** For example `2026-03-01T14:02:11Z (3m 5s ago)`. */
function formatPastTime(time: Date): string {
    return `${time.toISOString().replace(/\.\d+/, '')} (${formatAge(time)} ago)`;
}
