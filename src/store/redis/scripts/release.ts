/* Read index.ts first. It describes the keys, and the rules for changing a script. */
import { defineScript } from '../../../connect/Script';
import { GRACE_PERIOD_HELPER, HELPERS, RETAINED_MARK } from './helpers';

/**
 * Releases a lock, a reservation or a queue position, and passes the lock on to the next waiters.
 *
 * - ARGV[1]: holder id
 * - ARGV[2]: (optional) how much longer the lock is retained for `minHoldTime`, in ms
 * - ARGV[3]: (optional) grace period in ms. During it, no waiter gets the lock.
 *
 * Reply: 1 if the holder held the lock. The reply is also 1 during the grace period, if a restart has lost the lock and
 * the holder could still have reclaimed it. Otherwise the reply is 0.
 *
 * Postconditions:
 *
 * - No key contains this holder id any more, unless the lock is retained.
 * - A retained lock expires after exactly the given time.
 * - Outside the grace period, every waiter whose turn it is, and for which the lock has room, has been given a
 *   reservation or a handoff.
 */
export const RELEASE = defineScript(
    `
-- Fast path: an exclusive lock without waiters.
if (ARGV[2] or '0') == '0' and redis.call('get', KEYS[1]) == ARGV[1] and redis.call('exists', KEYS[2]) == 0 then
    redis.call('del', KEYS[1], KEYS[4], KEYS[5])
    return 1
end
${GRACE_PERIOD_HELPER}
${HELPERS}
local holderId, retainFor = ARGV[1], tonumber(ARGV[2] or 0)

local formerFirstWaiter = firstWaiter()
local wasFirstWaiter = formerFirstWaiter == holderId
redis.call('zrem', queueKey, holderId)
redis.call('zrem', acquiredKey, holderId)

local nonce, ttl, waiter = string.match(redis.call('get', standbyKey) or '', '^(%S+) (%d+) (.*)$')
if waiter == holderId then
    -- standbyKey names the caller as the next holder, but the caller is leaving. Delete the key, so that no release,
    -- not even this one, hands the lock to the caller.
    redis.call('del', standbyKey)
elseif waiter and lockValue == holderId and retainFor == 0 and graceRemaining(ARGV[3]) <= 0 then
    -- Handoff: grant the exclusive lock directly to the waiter named in standbyKey, if it is still first in the queue.
    local isFirst = waiter == redis.call('zrange', queueKey, 0, 0)[1]
    -- A handoff cannot be undone, so first publish an empty message, which clients ignore. If the message reaches no
    -- subscriber, the waiter is dead and gets no handoff.
    if isFirst and (not isLivenessDetectable(waiter) or notify(waiter, '')) then
        recordAcquisition(waiter)
        grant(waiter, tonumber(ttl))
        notify(waiter, string.format('%.0f %s ', nowMicros, nonce) .. waiter)
        advanceStandby()
        return 1
    end
end

-- If the caller's lease has expired, the code below would remove the caller from holdersKey but leave its weight
-- counted in extraPermits. So remove the expired holders first, which subtracts their weights.
if extraPermits > 0 then removeExpiredHolders() end

-- What happens next depends on the caller:
--   a waiter                       has already been removed from the queue, above
--   a shared holder                leaves the set of holders, or stays in it for retainFor
--   an exclusive holder            deletes the key, or sets its expiry to retainFor
--   the owner of a reservation     is treated as a holder
--   none of these                  has nothing to give up, because the release is late or repeated
local wasHeld = remainingTtl(holderId) > 0
local wasShared = redis.call('zrem', holdersKey, holderId) == 1
if wasHeld and wasShared then
    if retainFor > 0 then
        redis.call('zadd', holdersKey, nowMs + retainFor, holderId)
    elseif extraPermits > 0 then
        extraPermits = extraPermits - extraPermitsOf(holderId)
    end
    syncSharedTtl()
elseif wasHeld then
    -- For minHoldTime, the lock key stays after the release, and looks as if it were still held. Mark the holder id as
    -- released, so that its owner can no longer resume or renew the lock.
    if retainFor > 0 and string.find(holderId, ';owner=', 1, true) then
        redis.call('zadd', acquiredKey, ${RETAINED_MARK}, holderId)
    end
    setLock(holderId, retainFor)
end

-- This script adds no waiters. If there were none at its start, save the command that would look for one.
local nextWaiter = formerFirstWaiter and firstWaiter()
-- During the grace period after a restart, a holder may come back to recreate a lock that the restart erased. A
-- reservation for a waiter would block that holder, so make none.
if nextWaiter and graceRemaining(ARGV[3]) <= 0 then
    reserveForNextWaiters(RESERVATION_BATCH)
    -- Tell the first waiter to poll even if it got no reservation, so that it learns when the lock expires. This
    -- release may have shortened the expiry, or may just have made that waiter the first.
    if (wasHeld or wasFirstWaiter) and nextWaiter == firstWaiter() then notify(nextWaiter) end
end
-- A restart may have erased the caller's lock. If the caller could still have recreated it by renewing, then nobody has
-- taken its place. So report that the lock was held.
if not wasHeld and ARGV[3] and canGrant(holderId) and graceRemaining(ARGV[3]) > 0 then return 1 end
return wasHeld and 1 or 0
`,
    { hasIdempotentReply: false },
);
