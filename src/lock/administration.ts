/* Operations on locks that any process may hold. */
import { badArgument } from '../errors';
import { parseHolderId } from '../store/holderId';
import type { LockStore } from '../store/LockStore';
import type { ForeignHolder, LockHolder, LockInfo } from './LockInfo';

/** Unbounded, a large listing would block the event loop and delay the client's own renewals. */
const INSPECT_BATCH_SIZE = 1000;

export async function inspectLock(store: LockStore, key: string): Promise<LockInfo> {
    const { holderIds, expiresIn, waiters } = await store.inspect(key);
    return { key, holders: holderIds.map(describeHolder), expiresIn, waiters };
}

export async function listLocks(store: LockStore, pattern: string): Promise<LockInfo[]> {
    const keys = await store.list(pattern);
    const locks: LockInfo[] = [];
    for (let start = 0; start < keys.length; start += INSPECT_BATCH_SIZE) {
        const batch = keys.slice(start, start + INSPECT_BATCH_SIZE);
        locks.push(...(await Promise.all(batch.map((key) => inspectLock(store, key)))));
    }
    return locks.filter(({ holders }) => holders.some((holder) => !holder.foreign));
}

/** @param owner an owner, a holder id, or the exact value of a foreign lock */
export async function forceRelease(store: LockStore, key: string, owner: string): Promise<boolean> {
    if (typeof owner !== 'string' || owner === '') {
        throw badArgument('owner', 'must be an owner or a holder id: forceRelease(context, key, owner).');
    }
    const { holderIds } = await store.inspect(key);
    // The store compares exact values itself: `inspect` truncates a foreign one, and omits a Redlock minority.
    const isExactValue = parseHolderId(owner) !== undefined || holderIds.some((id) => parseHolderId(id) === undefined);
    if (isExactValue) return (await store.release(key, owner, 0)) && holderIds.length > 0;
    const matches = holderIds.filter((id) => parseHolderId(id)?.owner === owner);
    const releases = await Promise.all(matches.map((id) => store.release(key, id, 0)));
    return releases.includes(true);
}

function describeHolder(id: string): LockHolder | ForeignHolder {
    const holder = parseHolderId(id);
    if (holder === undefined) return { foreign: true };
    const { host, pid, owner, traceId, permits, requestedAt } = holder;
    return { foreign: false, id, host, pid, owner, traceId, mode: modeOf(permits), requestedAt: new Date(requestedAt) };
}

function modeOf(permits: number): LockHolder['mode'] {
    if (permits === 1) return 'exclusive';
    return permits === Infinity ? 'shared' : 'semaphore';
}
