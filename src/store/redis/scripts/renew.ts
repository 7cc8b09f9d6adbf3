/* Read index.ts first. It describes the keys, and the rules for changing a script. */
import { defineScript } from '../../../connect/Script';
import { ALLOW_NONDETERMINISM, GRACE_PERIOD_HELPER, HELPERS, RETAINED_MARK } from './helpers';

/**
 * Extends a lease. An exclusive holder passes only the lock key. A shared holder passes all keys, and so does a holder
 * that may still be in this server's wait queue, which happens with Redlock.
 *
 * - ARGV[1]: holder id
 * - ARGV[2]: minimum TTL in ms
 * - ARGV[3]: (optional) grace period in ms. During it, the holder may reclaim a lock that the server has lost.
 *
 * Reply: 1, or 0 if the holder has lost the lock.
 *
 * Postconditions:
 *
 * - If the caller held the lock or could reclaim it, the caller now holds it for the TTL. If its lease had more time
 *   left, it keeps that time.
 * - If the renewal succeeded and the caller has passed all keys, the caller is not in the queue.
 * - A caller that neither held the lock nor could reclaim it has gained nothing.
 */
export const RENEW = defineScript(`
${ALLOW_NONDETERMINISM}
-- Fast path: an exclusive lock.
if #KEYS == 1 and redis.call('get', KEYS[1]) == ARGV[1] then
    redis.call('pexpire', KEYS[1], math.max(redis.call('pttl', KEYS[1]), tonumber(ARGV[2])))
    return 1
end
${GRACE_PERIOD_HELPER}
-- A restart may have erased the holder's lock. During the grace period after the restart, the holder may recreate
-- (reclaim) that lock. This is safe, because the server grants no new locks until the grace period is over.
local function mayReclaim()
    return graceRemaining(ARGV[3]) > 0
end
if #KEYS == 1 then
    -- Another holder has the key. The SET NX below would refuse as well, but at maxmemory it would fail with an error
    -- instead, and the caller would not learn that it has lost the lock.
    if redis.call('exists', KEYS[1]) == 1 then return 0 end
    return mayReclaim() and redis.call('set', KEYS[1], ARGV[1], 'px', ARGV[2], 'nx') and 1 or 0
end
${HELPERS}
local holderId, ttl = ARGV[1], tonumber(ARGV[2])

removeExpiredHolders()
local remaining = remainingTtl(holderId)
if remaining <= 0 and not (mayReclaim() and canGrant(holderId)) then return 0 end
-- grant also removes the holder from the wait queue. The holder can still be queued here if the server has loaded an
-- old snapshot, or if it won a Redlock on the other nodes. If it stayed queued, it could later get a reservation, and
-- claiming that reservation would shorten its lease.
grant(holderId, math.max(ttl, remaining))
return 1
`);

/**
 * Extends the exclusive lock of whichever holder id has the given owner. This implements `RedisLock.renew`.
 *
 * The script compares the owner itself, because `resume` can change the holder id at any moment. A client that first
 * looked the holder id up could fail although the owner has held the lock throughout.
 *
 * - ARGV[1]: owner
 * - ARGV[2]: minimum TTL in ms
 * - ARGV[3], ARGV[4]: (optional) grace period, as ARGV[6] and ARGV[7] of ACQUIRE
 *
 * Reply: 1, or 0 if the owner does not hold the lock, or a `GraceReply`.
 *
 * Postconditions:
 *
 * - If a holder id with this owner had an exclusive lease, it now holds the lock for the TTL. If its lease had more time
 *   left, it keeps that time.
 * - Otherwise nothing has changed. A reservation or a retained lock does not count as a lease.
 * - During the grace period, nothing has changed.
 */
export const RENEW_BY_OWNER = defineScript(`
${GRACE_PERIOD_HELPER}
local grace = graceRemaining(ARGV[3], ARGV[4])
if grace > 0 then return { 'grace', grace } end
${HELPERS}
local holderId, owner, ttl = truncatedLockValue(), ARGV[1], tonumber(ARGV[2])

-- This ZREM removes nothing. It is here because Redis checks maxmemory only for a script's first write. ZREM passes
-- that check, so the renewal works on a full server. As a write, the ZREM also makes the script fail on a primary that
-- has been demoted to a replica, whose data may be stale.
redis.call('zrem', queueKey, '')
-- The pattern matches only an exclusive holder id, and so leaves application data alone.
if string.match(holderId, '^[%w_.%-]*:%d+:%x+:%d+~?;.-;owner=(.*)$') ~= owner then return 0 end
local remaining = remainingTtl(holderId)
if remaining <= 0 or hasReservation(holderId) then return 0 end
if tonumber(redis.call('zscore', acquiredKey, holderId) or '') == ${RETAINED_MARK} then return 0 end
setLock(holderId, math.max(ttl, remaining))
return 1
`);

/**
 * Extends the expiry of acquiredKey, which records when the holder got the lock. An exclusive holder passes only the
 * lock key to {@link RENEW}, so without this script the record would expire while the lock is still held. acquiredKey
 * is the only key of this script.
 *
 * - ARGV[1]: holder id
 * - ARGV[2]: minimum TTL in ms
 *
 * Postcondition: if acquiredKey lists the holder, and not as retained, the key lasts for at least the TTL. Otherwise
 * nothing has changed.
 */
export const RENEW_ACQUIRED = defineScript(`
${ALLOW_NONDETERMINISM}
local score = redis.call('zscore', KEYS[1], ARGV[1])
-- A resent request can arrive after the holder has released the lock. The holder then has no entry, or one that is
-- marked as retained for minHoldTime. Do not extend acquiredKey then, or it could outlast the lock key.
if not score or tonumber(score) == ${RETAINED_MARK} then return 0 end
return redis.call('pexpire', KEYS[1], math.max(redis.call('pttl', KEYS[1]), tonumber(ARGV[2])))
`);
