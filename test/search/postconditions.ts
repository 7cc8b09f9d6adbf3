import { NEW_TICKET, QUEUE_TTL_MS, RESERVATION_TTL_MS } from '../../src/store/LockStore';
import {
    RETAINED_MARK,
    SHARED_VALUE,
    STANDBY_TTL_MS,
    SWEEP_INTERVAL_MS,
    type ContendedReply,
    type InspectReply,
} from '../../src/store/redis/scripts';
import type { Reply } from '../simulation/lua';
import { identityOf, OWNER, type Request, type ScriptName } from './requests';
import {
    ACQUIRED_KEY,
    fingerprintOf,
    HOLDERS_KEY,
    KEYS,
    LOCK_KEY,
    NOW_MS,
    QUEUE_KEY,
    STANDBY_KEY,
    type ServerState,
} from './ServerState';

/** One run of a script. */
export interface Run<Kind extends Request = Request> {
    readonly before: ServerState;
    readonly request: Kind;
    readonly after: ServerState;
    readonly reply: Reply;
    /** The notifications and handoffs that were published to their waiter's channel, whether or not it is alive. */
    readonly messages: readonly string[];
    readonly nowMicros: number;
    readonly hasWritten: boolean;
    /** The name of the first write command, whether or not it has changed anything. */
    readonly firstWrite: string | undefined;
}

type Postcondition = (run: Run) => boolean;

/** What the doc comments of the scripts promise, by statement. */
export const POSTCONDITIONS = {
    // Every script

    "a script changes no other holder's expiry": ({ before, after, request }) =>
        [...before.holders].every(
            ([holderId, remaining]) =>
                after.remaining(holderId) === remaining ||
                holderId === request.holderId ||
                (request.script === 'TRANSFER' && holderId === request.previousId) ||
                (request.script === 'RENEW_BY_OWNER' && request.owner === OWNER),
        ),

    'a script makes nobody a holder but its caller and the waiters': (run) =>
        newHolders(run).every((holderId) => {
            const { before, request } = run;
            // A waiter whose reservation was deleted with the lock key is still first, and can receive a handoff.
            const standsBy = before.standby?.holderId === holderId && before.queueScore(holderId) !== 0;
            return holderId === request.holderId || before.waiters.includes(holderId) || standsBy;
        }),

    'a new holder is within its own limit': (run) =>
        newHolders(run).every((holderId) => {
            const { permits } = identityOf(holderId);
            if (permits === 1) return run.after.lockValue === holderId;
            // One script can admit several waiters in turn.
            const later = newHolders(run).filter((other) => !isAhead(run, other, holderId) && other !== holderId);
            const permitsInUse = totalWeight(run.after.holders.keys()) - totalWeight(later);
            return run.after.lockValue === SHARED_VALUE && permitsInUse <= permits;
        }),

    'the total in the lock key equals the extra permits of the members': ({ after }) => {
        const members = after.members(HOLDERS_KEY);
        if (after.lockValue !== SHARED_VALUE || (members.size === 0 && after.ttlOf(LOCK_KEY) === 0)) return true;
        return after.extraPermits === totalWeight(members.keys()) - members.size;
    },

    'no waiter is overtaken': (run) =>
        run.request.script === 'TRANSFER' ||
        run.request.script === 'RENEW' ||
        newHolders(run).every((holderId) => run.after.waiters.every((waiter) => isAhead(run, holderId, waiter))),

    'a waiter keeps its place unless it is dead or unresponsive': (run) =>
        otherWaiters(run).every((waiter) => {
            const { before, after } = run;
            if (Math.floor(after.queueScore(waiter)) === Math.floor(before.queueScore(waiter))) return true;
            if (after.holders.has(waiter)) return true;
            const isSwept = isSweepDue(run) && isSilent(before, waiter);
            const isEvicted = hasUnresponsiveClient(before, waiter) && run.messages.includes(waiter);
            return after.queueScore(waiter) === 0 && (isSwept || isEvicted || isKnownDead(before, waiter));
        }),

    'a waiter that gets the lock is told so, and is not known to be dead': (run) =>
        newHolders(run).every((holderId) => {
            const { before, after, messages, request } = run;
            if (holderId === request.holderId) return true;
            if (isKnownDead(before, holderId)) return false;
            if (!after.hasReservation(holderId)) return messages.some((message) => message.endsWith(` ${holderId}`));
            return after.remaining(holderId) === RESERVATION_TTL_MS && messages.includes(holderId);
        }),

    'a handoff grants what the standby asked for': ({ before: { standby }, after, messages, nowMicros }) =>
        messages.every(
            (message) =>
                !message.includes(' ') ||
                (message === `${nowMicros} ${standby?.nonce} ${standby?.holderId}` &&
                    after.remaining(standby?.holderId ?? '') === standby?.ttl &&
                    after.queueScore(standby.holderId) === 0),
        ),

    'only a renewal gets the lock during the grace period': (run) =>
        !run.before.isInGracePeriod || run.request.script === 'RENEW' || newHolders(run).length === 0,

    'a successful request writes': ({ request: { script }, reply, hasWritten }) =>
        hasWritten || !isSuccess(reply) || script === 'RELEASE',

    'only a new lock is refused at maxmemory': ({ before, firstWrite }) =>
        (firstWrite !== 'set' && firstWrite !== 'zadd') || before.lockValue === undefined,

    'every key expires, and only the queue and the standby outlast the lock': ({ after }) => {
        if (KEYS.some((key) => after.ttlOf(key) === Infinity)) return false;
        if (after.ttlOf(QUEUE_KEY) > QUEUE_TTL_MS || after.ttlOf(STANDBY_KEY) > STANDBY_TTL_MS) return false;
        const isShared = after.lockValue === SHARED_VALUE;
        if (isShared && Math.max(after.ttlOf(HOLDERS_KEY), 0) !== after.ttlOf(LOCK_KEY)) return false;
        // The keys that a deletion has left behind may stay until they expire.
        if (after.data.wasLockKeyDeleted) return true;
        return after.ttlOf(ACQUIRED_KEY) <= after.ttlOf(LOCK_KEY) && (isShared || after.ttlOf(HOLDERS_KEY) <= 0);
    },

    'the lock key expires with its last holder': ({ after }) =>
        after.ttlOf(LOCK_KEY) <= 0 || after.ttlOf(LOCK_KEY) === Math.max(...after.holders.values()),

    'the records of former holders do not pile up': (run) => {
        const { after } = run;
        const records = after.members(ACQUIRED_KEY);
        const isRecorded = newHolders(run).some((id) => records.has(id) && !run.before.members(ACQUIRED_KEY).has(id));
        // The bound depends on the size of the holders set, which a deletion of the lock key makes too large.
        const hasStaleHolders = run.before.lockValue !== SHARED_VALUE && run.before.members(HOLDERS_KEY).size > 0;
        if (!isRecorded || (hasStaleHolders && after.data.wasLockKeyDeleted)) return true;
        const hasExpiredHolders = after.members(HOLDERS_KEY).size > after.holders.size;
        return !hasExpiredHolders && records.size <= Math.max(1, 2 * (after.holders.size - 1));
    },

    // ACQUIRE

    'ACQUIRE grants the TTL, and shortens nothing but a reservation': of('ACQUIRE', (run) => {
        const { before, after, reply, request } = run;
        const { holderId, ttl } = request;
        if (!isSuccess(reply)) return after.remaining(holderId) <= before.remaining(holderId);
        const expected = before.hasReservation(holderId) ? ttl : Math.max(ttl, before.remaining(holderId));
        return reply === run.nowMicros && after.remaining(holderId) === expected && after.queueScore(holderId) === 0;
    }),

    'ACQUIRE refuses only because of a holder or an earlier waiter': of('ACQUIRE', (run) => {
        const { before, after, reply, request } = run;
        const { holderId } = request;
        if (isSuccess(reply)) return true;
        if (contentionOf(reply) === undefined) return before.isInGracePeriod && after === before;
        if (before.holders.has(holderId)) return false;
        const [first = holderId] = after.waiters;
        return !isGrantable(after, holderId) || (isAhead(run, first, holderId) && !isKnownDead(after, first));
    }),

    'ACQUIRE queues a refused waiter under its ticket, and no other refused caller': of('ACQUIRE', (run) => {
        const { before, after, request } = run;
        const { holderId } = request;
        const [status, ticket, position] = contentionOf(run.reply) ?? [];
        if (status === undefined) return true;
        if (status === 'full' || request.ticket === undefined) {
            return after.queueScore(holderId) === 0 || after === before;
        }
        const reservations = after.members(QUEUE_KEY).size - after.waiters.length;
        return (
            ticket === ticketOf(run, holderId) &&
            after.queueScore(holderId) === ticket &&
            position === reservations + after.waiters.indexOf(holderId) &&
            after.ttlOf(QUEUE_KEY) > SWEEP_INTERVAL_MS
        );
    }),

    'ACQUIRE turns away exactly the callers that would join behind maxWaiters': of('ACQUIRE', (run) => {
        const { holderId, maxWaiters = Infinity } = run.request;
        const [status] = contentionOf(run.reply) ?? [];
        const waitersAhead = run.after.waiters.filter((waiter) => isAhead(run, waiter, holderId)).length;
        const isFull = run.before.queueScore(holderId) === 0 && waitersAhead >= maxWaiters;
        return status === undefined || isFull === (status === 'full');
    }),

    'ACQUIRE tells a refused caller to return no later than the lock expires for it': of('ACQUIRE', (run) => {
        const [, , , expiresIn = -1] = contentionOf(run.reply) ?? [];
        const timeUntilFree = run.after.timeUntilFree(identityOf(run.request.holderId));
        return timeUntilFree < 0 || expiresIn <= timeUntilFree;
    }),

    'ACQUIRE lets the first waiter for an exclusive lock stand by': of('ACQUIRE', ({ after, reply, request }) => {
        const { holderId, nonce, ttl } = request;
        const [status, , position, , value] = contentionOf(reply) ?? [];
        if (status !== 'contended' || nonce === undefined || position !== 0) return true;
        if (value === SHARED_VALUE || identityOf(holderId).permits > 1) return true;
        return after.standby?.holderId === holderId && after.standby.nonce === nonce && after.standby.ttl === ttl;
    }),

    'a poll sweeps the queue when that is due': of('ACQUIRE', (run) => {
        const { before, after } = run;
        if (!isSweepDue(run) || contentionOf(run.reply) === undefined || run.request.ticket === undefined) return true;
        return otherWaiters(run).every((waiter) =>
            isSilent(before, waiter)
                ? !after.names(waiter)
                : isSilent(after, waiter) || !after.waiters.includes(waiter),
        );
    }),

    'a refused poll and a release leave no lock idle that the first waiter could have': (run) => {
        const { after, reply, request } = run;
        const isPoll =
            request.script === 'ACQUIRE' && request.ticket !== undefined && contentionOf(reply) !== undefined;
        const [first] = after.waiters;
        if (first === undefined || after.isInGracePeriod || !(isPoll || request.script === 'RELEASE')) return true;
        return !isGrantable(after, first);
    },

    'a client that has let a reservation expire gets no other before it polls': (run) =>
        newHolders(run).every(
            (holderId) =>
                holderId === run.request.holderId ||
                !run.after.hasReservation(holderId) ||
                !hasUnresponsiveClient(run.before, holderId, run.request.holderId),
        ),

    // The other scripts

    'TRANSFER moves a lease, and nothing else, without shortening it': of('TRANSFER', (run) => {
        const { before, after, reply, request } = run;
        const { previousId, holderId, ttl } = request;
        const remaining = Math.max(before.remaining(previousId), before.remaining(holderId));
        const isRetained = before.members(ACQUIRED_KEY).get(previousId) === RETAINED_MARK;
        if (before.isInGracePeriod || remaining === 0 || before.hasReservation(previousId) || isRetained) {
            return !isSuccess(reply) && after === before;
        }
        const isMoved =
            after.remaining(holderId) === Math.max(ttl, remaining) && !after.members(ACQUIRED_KEY).has(previousId);
        return reply === run.nowMicros && isMoved;
    }),

    'RENEW extends a lock that is held or may be reclaimed, and no other': of('RENEW', (run) => {
        const { before, after, reply, request } = run;
        const { holderId, ttl } = request;
        const isHeld = before.holders.has(holderId) || (!request.hasAllKeys && before.lockValue === holderId);
        if (!isHeld && !mayReclaim(before, holderId)) return reply === 0 && !after.holders.has(holderId);
        const isDequeued = after.queueScore(holderId) === 0 || !request.hasAllKeys;
        return reply === 1 && after.remaining(holderId) === Math.max(ttl, before.remaining(holderId)) && isDequeued;
    }),

    "RENEW_BY_OWNER extends its owner's exclusive lease, and changes nothing else": of('RENEW_BY_OWNER', (run) => {
        const { before, after, reply, request } = run;
        if (before.isInGracePeriod) return Array.isArray(reply) && after === before;
        const holderId = before.lockValue ?? '';
        const isRetained = before.members(ACQUIRED_KEY).get(holderId) === RETAINED_MARK;
        const isLease = before.holders.has(holderId) && !before.hasReservation(holderId) && !isRetained;
        if (!isLease || request.owner !== OWNER) return reply === 0 && after === before;
        const remaining = Math.max(request.ttl, before.remaining(holderId));
        const entries = new Map(before.data.entries);
        for (const [key, entry] of entries) {
            if (key === LOCK_KEY || key === ACQUIRED_KEY) entries.set(key, { ...entry, expiresAt: NOW_MS + remaining });
        }
        return reply === 1 && fingerprintOf(after.data) === fingerprintOf({ ...before.data, entries });
    }),

    'RENEW_ACQUIRED keeps the record of a listed holder': of('RENEW_ACQUIRED', ({ before, after, request }) =>
        (before.members(ACQUIRED_KEY).get(request.holderId) ?? RETAINED_MARK) !== RETAINED_MARK
            ? after.ttlOf(ACQUIRED_KEY) === Math.max(before.ttlOf(ACQUIRED_KEY), request.ttl)
            : after === before,
    ),

    'after RELEASE nothing names the holder, unless the lock is retained': of('RELEASE', (run) => {
        const { before, after, request } = run;
        const { holderId, retainFor } = request;
        if (retainFor === 0 || !before.holders.has(holderId)) return !after.names(holderId);
        return after.remaining(holderId) === retainFor && after.queueScore(holderId) === 0;
    }),

    'RELEASE replies whether the lock was held or could have been reclaimed': of('RELEASE', (run) => {
        const { before, reply, request } = run;
        const { holderId } = request;
        // In the last millisecond of the key, either reply is right. The lease has already ended by then, and the
        // lock is free afterwards in both cases.
        if (before.lockValue === holderId && before.ttlOf(LOCK_KEY) === 0) return true;
        return reply === Number(before.holders.has(holderId) || mayReclaim(before, holderId));
    }),

    'INSPECT lists the holders and waiters, and changes nothing': of('INSPECT', ({ before, after, reply }) => {
        const [expiresIn, waiters, holderIds, firstWaiterIds] = reply as InspectReply;
        // An exclusive lock is listed for as long as its key exists, which includes the last millisecond.
        const { holders, lockValue = SHARED_VALUE } = before;
        const expected = lockValue === SHARED_VALUE ? [...holders.keys()] : [lockValue];
        return (
            after === before &&
            expiresIn === before.ttlOf(LOCK_KEY) &&
            holderIds.toSorted().join() === expected.sort().join() &&
            waiters === before.waiters.length &&
            firstWaiterIds.join() === before.waiters.join()
        );
    }),
} satisfies Record<string, Postcondition>;

/** Whether ACQUIRE, TRANSFER, RENEW or RENEW_BY_OWNER succeeded. */
export function isSuccess(reply: Reply): boolean {
    return typeof reply === 'number' && reply > 0;
}

/** Undefined unless the reply says that the lock is contended. */
export function contentionOf(reply: Reply): ContendedReply | undefined {
    return Array.isArray(reply) && reply[0] !== 'grace' ? (reply as ContendedReply) : undefined;
}

/** Restricts a postcondition to one script. */
function of<Name extends ScriptName>(
    script: Name,
    holds: (run: Run<Request & { script: Name }>) => boolean,
): Postcondition {
    return (run) => run.request.script !== script || holds(run as Run<Request & { script: Name }>);
}

function newHolders({ before, after }: Run): string[] {
    return [...after.holders.keys()].filter((holderId) => !before.holders.has(holderId));
}

function totalWeight(holderIds: Iterable<string>): number {
    return [...holderIds].reduce((sum, holderId) => sum + identityOf(holderId).weight, 0);
}

function otherWaiters({ before, request }: Run): string[] {
    return before.waiters.filter((waiter) => waiter !== request.holderId);
}

function ticketOf({ before, request, nowMicros }: Run, holderId: string): number {
    if (request.script !== 'ACQUIRE' || holderId !== request.holderId) return Math.floor(before.queueScore(holderId));
    return request.ticket === undefined || request.ticket === NEW_TICKET ? nowMicros : request.ticket;
}

/** Redis orders equal tickets by holder id. */
function isAhead(run: Run, holderId: string, other: string): boolean {
    const difference = ticketOf(run, holderId) - ticketOf(run, other);
    return difference < 0 || (difference === 0 && holderId < other);
}

function isGrantable(state: ServerState, holderId: string): boolean {
    return state.timeUntilFree(identityOf(holderId)) < 0;
}

function mayReclaim(state: ServerState, holderId: string): boolean {
    return state.isInGracePeriod && isGrantable(state, holderId);
}

function isKnownDead({ data }: ServerState, holderId: string): boolean {
    const { client, isLivenessDetectable } = identityOf(holderId);
    return isLivenessDetectable && data.deadClients.includes(client);
}

/** @param requester a caller whose request shows that it responds after all */
function hasUnresponsiveClient(state: ServerState, holderId: string, requester?: string): boolean {
    return [...state.members(QUEUE_KEY)].some(
        ([other, score]) =>
            score < 0 &&
            -score <= NOW_MS &&
            other !== requester &&
            identityOf(other).client === identityOf(holderId).client,
    );
}

function isSweepDue({ before, request }: Run): boolean {
    return request.script === 'ACQUIRE' && before.ttlOf(QUEUE_KEY) <= SWEEP_INTERVAL_MS;
}

function isSilent(state: ServerState, waiter: string): boolean {
    return !Number.isInteger(state.queueScore(waiter));
}
