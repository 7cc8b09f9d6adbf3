/* Read index.ts first. It describes the keys, and the rules for changing a script. */
import { defineScript } from '../../../connect/Script';
import { GRACE_PERIOD_HELPER, HELPERS, RETAINED_MARK } from './helpers';

/**
 * Transfers an exclusive lock to a new holder id. This implements `resume`.
 *
 * - ARGV[1]: previous holder id
 * - ARGV[2]: new holder id
 * - ARGV[3]: minimum TTL in ms
 * - ARGV[4], ARGV[5]: (optional) grace period, as ARGV[6] and ARGV[7] of ACQUIRE
 *
 * Reply: the new fencing token, or 0 if the previous holder does not hold the lock, or a `GraceReply`.
 *
 * Postconditions:
 *
 * - If either holder id had a lease, the new holder id now holds the lock for at least the rest of that lease. The
 *   previous holder id has no record in acquiredKey.
 * - If neither holder id had a lease, nothing has changed. A reservation or a retained lock does not count as a lease.
 * - During the grace period, nothing has changed.
 */
export const TRANSFER = defineScript(`
${GRACE_PERIOD_HELPER}
local grace = graceRemaining(ARGV[4], ARGV[5])
if grace > 0 then return { 'grace', grace } end
${HELPERS}
local previousHolderId, holderId, ttl = ARGV[1], ARGV[2], tonumber(ARGV[3])

-- If this request was resent, its first copy may have transferred the lock already. So check both holder ids.
local remaining = math.max(remainingTtl(previousHolderId), remainingTtl(holderId))
-- Neither a reservation nor a released lock that minHoldTime retains can be transferred.
if remaining <= 0 or hasReservation(previousHolderId) then return 0 end
if tonumber(redis.call('zscore', acquiredKey, previousHolderId) or '') == ${RETAINED_MARK} then return 0 end
redis.call('zrem', acquiredKey, previousHolderId)
grant(holderId, math.max(ttl, remaining))
return nowMicros
`);
