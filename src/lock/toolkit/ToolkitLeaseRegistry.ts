import { isContextObject, traceIdOf, type LockContext } from '../../context';
import type { Lease } from '../../lease/Lease';

/**
 * Many callers let their locks expire and never call `releaseLock`, so their leases would pile up in the registry. Once
 * it has more leases than this in total, the registry starts to evict expired ones.
 */
const MAX_TRACKED_ENTRIES = 10_000;

/** The registry never forgets a lease that is held, and reports it if more than this many are. */
export const MAX_EXPECTED_HELD_LEASES = 10_000;

/** Counting the held leases visits every entry, so at least this many leases are added between two counts. */
const MIN_ADDS_BETWEEN_COUNTS = 100;

/** Above this many leases on one key, the oldest is evicted if it has expired. */
const MAX_ENTRIES_PER_KEY = 100;

/**
 * Bounds the memory of a long-lived context. Once it has requested more different keys than this, it counts as having
 * requested every key.
 */
const MAX_KEYS_PER_CONTEXT = 100;

/**
 * How many keys the eviction checks for expired leases each time a lease is added. Each new lease can add one key, so
 * checking only one key might never shrink the registry.
 */
const EVICTION_CHECKS_PER_ADD = 2;

/** A lease from `acquireLock` or `tryAcquireLock` that has not been released. */
interface Entry<Held> {
    /** The context of the call; null if it had none. */
    readonly caller: LockContext;
    readonly lease: Held;
    /**
     * Whether a release by this caller was matched to an older, expired lease while this lease was held. See "Late
     * releases" at {@link ToolkitLeaseRegistry}.
     */
    isBypassed: boolean;
    /** What this caller has in common with another call that failed to get the key while this lease was held. */
    sharedWithFailedCall?: 'context' | 'trace-id';
}

/** The lease that a release refers to. It may have expired. */
interface Match<Held> {
    readonly lease: Held;
    /** Whether several callers seem to share the context, so that such a release can free another caller's lock. */
    readonly isContextShared: boolean;
}

/**
 * Maps a `releaseLock` call to its lease. The `ILock` methods return no handle, so the context identifies the caller:
 * the same object, an equal string, or none.
 *
 * **Matching by trace id.** Some services create a new context object for each call, so an object also matches another
 * object with the same trace id. There is one exception. A retried HTTP request has the same trace id as the original
 * request, and its `finally` block must not free the original's lock. So an object that has itself requested the key,
 * or has failed to acquire any lock, matches only itself.
 *
 * **Late releases.** A release is matched to its caller's oldest lease. A late release therefore cannot free a lock
 * that the same context has acquired since:
 *
 * 1. The caller acquires lease A, which expires.
 * 2. The caller acquires lease B on the same key.
 * 3. The first release is matched to A, and frees nothing. We say that this release has bypassed B.
 * 4. The second release is matched to B, and frees the key.
 *
 * **Forgotten releases.** Suppose that the caller has forgotten to release A, so that the release in step 3 was meant
 * for B. Every later release would then be matched to the previous lease, and would never free the key. To recover, the
 * registry discards a lease that was bypassed and has then expired:
 *
 * 1. As above, a release is matched to A and bypasses B.
 * 2. B expires, and the caller acquires lease C.
 * 3. The next release discards B, is matched to C, and frees the key.
 *
 * **The risk of a shared context.** The registry cannot tell a forgotten release from a very late one. If three callers
 * share a context, the recovery can therefore free a lock that is in use:
 *
 * 1. Caller 1 acquires lease A, and is still working when A expires.
 * 2. Caller 2 acquires lease B.
 * 3. One of the two callers releases. That release is matched to A, and bypasses B.
 * 4. B expires while the other caller is still working, and caller 3 acquires lease C.
 * 5. The caller that was still working releases. That release discards B, and frees C while caller 3 is using it.
 *
 * This can happen even if callers 1 and 2 each work only slightly longer than their TTL.
 */
export class ToolkitLeaseRegistry<Held extends Lease = Lease> {
    /** The leases on each key, oldest first. */
    readonly #entriesByKey = new Map<string, Entry<Held>[]>();
    #entryCount = 0;
    /** The contexts that did not get a lock, because of contention or an error. */
    readonly #failedContexts = new WeakSet();
    readonly #requestedKeys = new WeakMap<object, Set<string>>();
    /**
     * The position of the eviction in `#entriesByKey`, kept from one call to the next. Starting at the beginning each
     * time would be slow, because a new Map iterator has to step over the slots of all the keys that were evicted
     * before.
     */
    #evictionCursor: Iterator<[string, Entry<Held>[]], undefined> | undefined;
    readonly #onTooManyHeld: ((lease: Held) => void) | undefined;
    #addsUntilCount = 0;

    /** @param onTooManyHeld called once, with the newest lease, if more than {@link MAX_EXPECTED_HELD_LEASES} are held */
    constructor(onTooManyHeld?: (lease: Held) => void) {
        this.#onTooManyHeld = onTooManyHeld;
    }

    /**
     * Awaits an `acquireLock` or `tryAcquireLock` call, and stores its lease for `releaseLock`.
     *
     * It also remembers which keys a context object has requested, and whether that object has ever failed to get a
     * lock. A retried request is recognized by these facts, so that it cannot release the lock of the original request,
     * which has the same trace id.
     *
     * @returns whether the call acquired the lock
     */
    async record(context: LockContext, key: string, acquiring: Promise<Held | null>): Promise<boolean> {
        if (isContextObject(context)) {
            const keys = this.#requestedKeys.get(context);
            if (keys === undefined) this.#requestedKeys.set(context, new Set([key]));
            else if (keys.size <= MAX_KEYS_PER_CONTEXT) keys.add(key);
        }
        let lease: Held | null = null;
        try {
            lease = await acquiring;
            return lease !== null;
        } finally {
            if (lease !== null) this.add(context, key, lease);
            else this.#recordFailedCall(context, key);
        }
    }

    add(context: LockContext, key: string, lease: Held): void {
        const entry: Entry<Held> = { caller: context || null, lease, isBypassed: false };
        const entries = this.#entriesByKey.get(key);
        this.#entryCount += 1;
        if (entries === undefined) {
            this.#entriesByKey.set(key, [entry]);
        } else if (entries.push(entry) > MAX_ENTRIES_PER_KEY && entries[0]?.lease.isHeld() === false) {
            entries.shift();
            this.#entryCount -= 1;
        }
        if (this.#entryCount > MAX_TRACKED_ENTRIES) this.#evictExpired();
        else this.#evictionCursor = undefined;
        this.#addsUntilCount -= 1;
        if (this.#addsUntilCount <= 0 && this.#entryCount > MAX_EXPECTED_HELD_LEASES) this.#countHeldLeases(lease);
    }

    /** Removes and returns the lease that a release by this context refers to. */
    take(context: LockContext, key: string): Match<Held> | undefined {
        const entries = this.#entriesByKey.get(key) ?? [];
        const ownEntries = this.#entriesOf(context, key, entries);
        // A release normally applies to the caller's oldest lease. If the caller has forgotten one release, all its
        // later releases would therefore be one lease behind. The sign of this is an expired lease with `isBypassed`,
        // so discard all leases up to and including the last such lease. Always keep the newest lease, so that this
        // release has a lease to apply to. See "Forgotten releases" above.
        const writtenOff =
            ownEntries.slice(0, -1).findLastIndex((entry) => entry.isBypassed && !entry.lease.isHeld()) + 1;
        const match = ownEntries[writtenOff];
        if (match === undefined) return undefined;
        const removed = ownEntries.splice(0, writtenOff + 1);
        this.#retain(key, entries, (entry) => !removed.includes(entry));
        const { lease } = match;
        if (lease.isHeld()) return { lease, isContextShared: mayComeFromFailedCall(context, match) };
        for (const newerEntry of ownEntries) newerEntry.isBypassed ||= newerEntry.lease.isHeld();
        // The release is late. Assume that callers share the context if it is absent, or if it has a further lease.
        return { lease, isContextShared: !context || ownEntries.length > 0 };
    }

    /**
     * Whether `releaseLock` has probably been given the wrong context. Call this when {@link take} has found no lease.
     * The result is true if the key is held under another context. The exception is a context object that has failed to
     * get a lock, because its `finally` block is expected to release a lock that it never had.
     */
    isCallerMismatch(context: LockContext, key: string): boolean {
        if (isContextObject(context) && this.#failedContexts.has(context)) return false;
        return this.#entriesByKey.get(key)?.some(({ lease }) => lease.isHeld()) ?? false;
    }

    heldLeases(): Held[] {
        return [...this.#entriesByKey.values()].flat().flatMap(({ lease }) => (lease.isHeld() ? [lease] : []));
    }

    #recordFailedCall(context: LockContext, key: string): void {
        if (isContextObject(context)) this.#failedContexts.add(context);
        const holder = this.#entriesByKey.get(key)?.at(-1);
        if (!holder?.lease.isHeld()) return;
        const traceId = traceIdOf(context);
        const sharesTraceId = traceId !== undefined && traceId === traceIdOf(holder.caller);
        if (holder.caller === (context || null)) holder.sharedWithFailedCall = 'context';
        else if (sharesTraceId) holder.sharedWithFailedCall ??= 'trace-id';
    }

    #entriesOf(context: LockContext, key: string, entries: readonly Entry<Held>[]): Entry<Held>[] {
        const exactMatches = entries.filter(({ caller }) => caller === (context || null));
        if (exactMatches.length > 0 || !isContextObject(context)) return exactMatches;
        const keys = this.#requestedKeys.get(context);
        const mayHaveRequested = keys !== undefined && (keys.has(key) || keys.size > MAX_KEYS_PER_CONTEXT);
        if (mayHaveRequested || this.#failedContexts.has(context)) return [];
        const traceId = traceIdOf(context);
        return traceId === undefined ? [] : entries.filter(({ caller }) => traceIdOf(caller) === traceId);
    }

    /** Nothing tells the registry when a lease expires, so it counts again when the limit could have been exceeded. */
    #countHeldLeases(newest: Held): void {
        const room = MAX_EXPECTED_HELD_LEASES - this.heldLeases().length;
        this.#addsUntilCount = room < 0 ? Infinity : Math.max(room + 1, MIN_ADDS_BETWEEN_COUNTS);
        if (room < 0) this.#onTooManyHeld?.(newest);
    }

    #evictExpired(): void {
        for (let checks = 0; checks < EVICTION_CHECKS_PER_ADD; checks++) {
            const next = (this.#evictionCursor ??= this.#entriesByKey.entries()).next().value;
            if (next === undefined) {
                this.#evictionCursor = undefined;
                continue;
            }
            const [key, entries] = next;
            // A lease is needed if it is held, or if the next lease in the list is held. Suppose that lease A has
            // expired, and the same context now holds lease B. If A were evicted, a late release that is meant for A
            // would free B.
            const isNeeded = (index: number): boolean =>
                entries.slice(index, index + 2).some(({ lease }) => lease.isHeld());
            // Scan the key's list only if its oldest lease can be evicted. Each reentrant call adds a lease, so the
            // list of a held lock can be long, and scanning it every time would be slow.
            if (!isNeeded(0)) this.#retain(key, entries, (_entry, index) => isNeeded(index));
        }
    }

    #retain(key: string, entries: Entry<Held>[], isRetained: (entry: Entry<Held>, index: number) => boolean): void {
        const retained = entries.filter(isRetained);
        if (retained.length === entries.length) return;
        this.#entryCount -= entries.length - retained.length;
        if (retained.length > 0) this.#entriesByKey.set(key, retained);
        else this.#entriesByKey.delete(key);
        // Empty the old array. When a Map is resized, the engine can keep its old hash table in memory. That table
        // still refers to this array, so the leases in the array could not be garbage-collected.
        entries.length = 0;
    }
}

/**
 * Whether the release of a held lease may come from a call that has failed to get the key, and not from the holder.
 *
 * Such a release cannot be refused. The toolkit's tests of a lock acquire a key, fail to acquire it again, and release
 * it, all under one context, and then expect the key to be free.
 */
function mayComeFromFailedCall(context: LockContext, { caller, sharedWithFailedCall }: Entry<Lease>): boolean {
    // If the failed call had only the same trace id, a release with the holder's own context comes from the holder.
    return sharedWithFailedCall === 'context' || (sharedWithFailedCall === 'trace-id' && context !== caller);
}
