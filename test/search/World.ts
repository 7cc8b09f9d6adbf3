import type { Identity } from './requests';
import type { ServerState } from './ServerState';

/** Where a call is. After a lost reply it is `trying`, `waiting` or `resuming`, and repeats its request or rolls back. */
export type Status =
    | 'trying'
    /** Its try was refused. It may join the queue with the ticket from that reply, or never return. */
    | 'refused'
    | 'waiting'
    /** A handoff with the nonce of its latest poll has arrived. */
    | 'handedOff'
    | 'resuming'
    /** It has been given a lease, which may have ended since, and has not released it. */
    | 'holding'
    /** It has released the lock, but Redis may name it again, so its client will repeat the release. */
    | 'leaving'
    | 'left'
    /** It has rolled back a `resume`. */
    | 'returned'
    /** It sends nothing more, whatever Redis still has for it. */
    | 'gone';

/** What one call knows. Durations are in milliseconds, and stop at 0. */
export interface Caller {
    readonly name: string;
    readonly identity: Identity;
    readonly ttl: number;
    /** The index of the caller whose lock it resumes, or -1. */
    readonly resumes: number;
    readonly status: Status;
    /** Undefined if it has only tried. */
    readonly ticket: number | undefined;
    /** The rest of its lease, or of the lease that a handoff would give it. */
    readonly validFor: number;
    /** Until its next poll, unless it is notified. It can always poll sooner, or later. */
    readonly sleepsFor: number;
    /** The rest of its `minHoldTime` after the release. */
    readonly retainsFor: number;
    /** Whether Redis has restarted since it last confirmed the lease. */
    readonly mayBeErased: boolean;
}

/** One state of the search. */
export interface World {
    readonly redis: ServerState;
    /** What a restart would load, as it has aged since it was saved. Undefined once the server has restarted. */
    readonly snapshot: ServerState | undefined;
    /** In the order of their first requests. */
    readonly callers: readonly Caller[];
}

/** Equal exactly for equal worlds. */
export function fingerprintOf({ redis, snapshot, callers }: World): string {
    const parts: unknown[] = [redis.id, snapshot?.id];
    for (const { identity, ttl, resumes, status, ticket, validFor, sleepsFor, retainsFor, mayBeErased } of callers) {
        parts.push(identity.holderId, ttl, resumes, status, ticket, validFor, sleepsFor, retainsFor, mayBeErased);
    }
    return parts.join();
}

export function hasValidLease({ status, validFor }: Caller): boolean {
    return validFor > 0 && (status === 'holding' || status === 'handedOff');
}
