import { RETAINED_MARK } from '../../src/store/redis/scripts';
import { ACQUIRED_KEY } from './ServerState';
import { hasValidLease, type Caller, type World } from './World';

/** What must hold in every state, by statement. These compare Redis with what the callers know. */
export const INVARIANTS = {
    'no more leases are valid than their limits allow': ({ callers }) => {
        const holders = callers.filter(hasValidLease).map(({ identity }) => identity);
        const limits = holders.map(({ permits }) => permits);
        const permitsInUse = holders.reduce((sum, { weight }) => sum + weight, 0);
        // Each caller enforces only its own limit, so among unequal semaphores the most generous one counts.
        return permitsInUse <= (limits.includes(1) ? 1 : Math.max(0, ...limits));
    },

    'Redis keeps every valid lease until its deadline': ({ callers, redis }) =>
        callers.every((caller) => !isConfirmed(caller) || redis.remaining(caller.identity.holderId) >= caller.validFor),

    'a caller that has left is neither queued nor a holder beyond its retention': ({ callers, redis }) =>
        callers.every(
            ({ status, retainsFor, identity: { holderId } }) =>
                (status !== 'left' && status !== 'refused' && status !== 'returned') ||
                (redis.remaining(holderId) <= retainsFor && redis.queueScore(holderId) === 0),
        ),

    'a valid lease can be resumed, and a retained lock cannot': ({ callers, redis }) =>
        callers.every((caller) => {
            const { holderId, permits } = caller.identity;
            if (permits > 1 || !redis.holders.has(holderId)) return true;
            const isMarked = redis.members(ACQUIRED_KEY).get(holderId) === RETAINED_MARK;
            if (caller.status === 'left') return isMarked;
            return !isConfirmed(caller) || !(isMarked || redis.hasReservation(holderId)) || redis.isInGracePeriod;
        }),

    'a sleeping waiter is in the queue': ({ callers, redis }) =>
        callers.every((caller) => !isAsleep(caller) || redis.queueScore(caller.identity.holderId) > 0),

    'the first waiter does not sleep past a release or the end of a retention': ({ callers, redis }) => {
        const callerOf = (id: string | undefined): Caller | undefined =>
            callers.find(({ identity }) => identity.holderId === id);
        const first = callerOf(redis.waiters[0]);
        if (first === undefined || !isAsleep(first)) return true;
        // The owner of a reservation is awake, and admits the next waiter when it claims it or gives up.
        if ([...redis.holders.keys()].some((holderId) => redis.hasReservation(holderId))) return true;
        const isRetained = (holderId: string): boolean => callerOf(holderId)?.status === 'left';
        return first.sleepsFor <= Math.max(redis.timeUntilFree(first.identity, isRetained), 0) + 1;
    },
} satisfies Record<string, (world: World) => boolean>;

function isConfirmed(caller: Caller): boolean {
    return hasValidLease(caller) && !caller.mayBeErased;
}

function isAsleep({ status, sleepsFor }: Caller): boolean {
    return status === 'waiting' && sleepsFor > 0;
}
