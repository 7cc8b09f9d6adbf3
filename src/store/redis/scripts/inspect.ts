/* Read index.ts first. It describes the keys, and the rules for changing a script. */
import { defineScript } from '../../../connect/Script';
import { MAX_LISTED_WAITERS } from '../../LockStore';
import { HELPERS } from './helpers';

/**
 * The reply of {@link INSPECT}. `expiresIn` is -1 if the key has no expiry, and -2 if it does not exist. `acquiredAt`
 * is a flat list of pairs: a holder id, followed by its score in acquiredKey.
 */
export type InspectReply = [
    expiresIn: number,
    waiters: number,
    holderIds: string[],
    firstWaiterIds: string[],
    acquiredAt: string[],
];

/**
 * Reads the state of a lock. Takes no arguments.
 *
 * Reply: an {@link InspectReply}, with the holders that have not expired, and the waiters in their order.
 *
 * Postcondition: nothing has changed.
 */
export const INSPECT = defineScript(`
${HELPERS}
-- This write changes nothing, but it makes the script fail on a primary that has been demoted. The data of that server
-- may be stale. If resume looked for its lock there, it could miss the lock and return null.
redis.call('zrem', queueKey, '')
local expiresIn, value = redis.call('pttl', lockKey), truncatedLockValue()
local holders = expiresIn == -2 and {} or { value }
if value == SHARED_VALUE then holders = redis.call('zrangebyscore', holdersKey, nowMs + 1, '+inf') end
-- Skip the reservations, which have negative scores. A waiter with a valid reservation is already listed in holders. A
-- waiter that has let its reservation expire is unresponsive, and is not reported.
local firstWaiters = redis.call('zrangebyscore', queueKey, 1, '+inf', 'limit', 0, ${MAX_LISTED_WAITERS})
local waiters = firstWaiters[1] and redis.call('zcard', queueKey) - redis.call('zrank', queueKey, firstWaiters[1]) or 0
return { expiresIn, waiters, holders, firstWaiters, redis.call('zrange', acquiredKey, 0, -1, 'withscores') }
`);
