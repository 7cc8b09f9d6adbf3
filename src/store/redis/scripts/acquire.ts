/* Read index.ts first. It describes the keys, and the rules for changing a script. */
import { defineScript } from '../../../connect/Script';
import { NEW_TICKET, QUEUE_TTL_MS } from '../../LockStore';
import { GRACE_PERIOD_HELPER, HELPERS } from './helpers';

/**
 * The shortest time between two sweeps, which remove the waiters that have stopped polling from a wait queue. It is
 * several times the longest poll interval, so that a live waiter polls between any two sweeps.
 */
export const SWEEP_INTERVAL_MS = QUEUE_TTL_MS / 2;

/**
 * A release may grant the lock directly to the first waiter, but only if that waiter has polled within this many ms.
 * Such a recent poll shows that the waiter is probably still running.
 */
export const STANDBY_TTL_MS = 250;

/**
 * The reply of {@link ACQUIRE} to a caller that did not get the lock.
 *
 * - `status` is `full` if the caller has not been queued, because too many waiters are ahead of it.
 * - `position` is the number of queue entries ahead of the caller, including reservations.
 * - `expiresIn` is the time in ms until the lock key expires, or until the first permit of a semaphore does. It is
 *   negative if the key has no expiry or does not exist.
 * - `value` is the value of the lock key, without a total of extra permits. It is empty if the key does not exist.
 */
export type ContendedReply = [
    status: 'contended' | 'full',
    ticket: number,
    position: number,
    expiresIn: number,
    value: string,
];

/**
 * Acquires the lock. If the lock is busy, a caller with a ticket joins the wait queue, or keeps its position there. A
 * caller without a ticket passes only the first three keys.
 *
 * - ARGV[1]: holder id
 * - ARGV[2]: TTL in ms
 * - ARGV[3]: ticket. If it is empty or missing, the caller is not queued.
 * - ARGV[4]: nonce, which a handoff to this caller must quote. If it is empty or missing, the caller accepts no
 *   handoff.
 * - ARGV[5]: the caller does not join the queue behind this many waiters. If it is empty or missing, there is no limit.
 * - ARGV[6]: (optional) grace period in ms
 * - ARGV[7]: (optional) if present, the grace period is skipped on a server that does not permit INFO
 *
 * Reply: the fencing token, which is the server time in µs, or a {@link ContendedReply}, or a `GraceReply`.
 *
 * The script also sweeps the queue. Without sweeps, waiters that have stopped polling would pile up for as long as the
 * lock is held. A sweep is due when the queue has at most SWEEP_INTERVAL_MS left to live, so it needs no timer:
 *
 * 1. The sweep extends the queue's expiry, and adds SILENT_MARK to the tickets of the first SWEEP_LIMIT waiters.
 * 2. A waiter that polls writes its ticket again, which removes the mark.
 * 3. The next sweep removes the waiters that still have the mark.
 *
 * Postconditions if the caller gets the lock:
 *
 * - The caller is no longer in the queue.
 * - The caller holds the lock for the TTL. If it already had a lease with more time left, it keeps that time.
 *
 * Postconditions if the caller does not get the lock:
 *
 * - Either another holder is in the way, or a waiter is ahead of the caller.
 * - If the expiry of a lease will make room for this caller, `expiresIn` is at most the time until that expiry.
 * - The caller is queued under its ticket, unless it passed no ticket or would have joined behind too many waiters.
 *
 * Further postconditions if that caller passed a ticket:
 *
 * - The queue has been swept, if a sweep was due.
 * - The lock has no room for the waiter that is now first in the queue. If there was room for a waiter, the script has
 *   reserved the lock for it.
 * - The caller is the standby, if it is the first waiter for an exclusive lock and has passed a nonce.
 */
export const ACQUIRE = defineScript(`
${GRACE_PERIOD_HELPER}
local grace = graceRemaining(ARGV[6], ARGV[7])
if grace > 0 then return { 'grace', grace } end

-- Fast path: an exclusive lock on a free key without waiters.
if not string.find(ARGV[1], '+', 1, true) and redis.call('exists', KEYS[1], KEYS[2]) == 0 then
    redis.call('set', KEYS[1], ARGV[1], 'px', ARGV[2])
    local time = redis.call('time')
    return time[1] * 1000000 + time[2]
end
${HELPERS}
local holderId, ttl, ticket = ARGV[1], tonumber(ARGV[2]), tonumber(ARGV[3] or '')
local willWait = ticket ~= nil
local nonce = ARGV[4] ~= '' and ARGV[4]
local maxWaiters = willWait and tonumber(ARGV[5] or '')

local SWEEP_INTERVAL_MS = ${SWEEP_INTERVAL_MS}
local SWEEP_LIMIT = 1000
-- Tickets are integers below 2^52 (until the year 2112), so adding 0.5 loses no precision and keeps their order.
local SILENT_MARK = 0.5

-- Removes the waiters that have not polled since the previous sweep, and marks the others for the next sweep.
local function sweepQueueIfDue()
    if redis.call('pttl', queueKey) > SWEEP_INTERVAL_MS then return end
    redis.call('pexpire', queueKey, 2 * SWEEP_INTERVAL_MS)
    local entries = redis.call('zrange', queueKey, 0, SWEEP_LIMIT - 1, 'withscores')
    for index = 1, #entries, 2 do
        local waiter, score = entries[index], tonumber(entries[index + 1])
        if score % 1 == SILENT_MARK then
            redis.call('zrem', queueKey, waiter)
        elseif score > 0 and waiter ~= holderId then
            redis.call('zadd', queueKey, score + SILENT_MARK, waiter)
        end
    end
end

local function contended()
    -- A permit of a semaphore becomes free when the earliest lease expires, which can be before the lock key does.
    local waitsForPermit = lockValue == SHARED_VALUE and (sharedLimitOf(holderId) or 0) > 0
    local firstExpiry = waitsForPermit and redis.call('zrange', holdersKey, 0, 0, 'withscores')[2]
    local expiresIn = firstExpiry and math.max(firstExpiry - nowMs, 0) or redis.call('pttl', lockKey)
    local position = ticket and redis.call('zrank', queueKey, holderId) or 0
    if nonce and position == 0 and isHeldExclusively() and not sharedLimitOf(holderId) then
        redis.call('set', standbyKey, nonce .. ' ' .. ARGV[2] .. ' ' .. holderId, 'px', ${STANDBY_TTL_MS})
    end
    return { 'contended', ticket or nowMicros, position, expiresIn, truncatedLockValue() }
end

-- Counts the waiters ahead of the caller. The queue begins with the reservations, so subtract those from the rank.
local function waitersAhead()
    return redis.call('zrank', queueKey, holderId) - redis.call('zrank', queueKey, firstWaiter())
end

local remaining, isJoining = remainingTtl(holderId), false
if remaining <= 0 then
    if not willWait then
        if not canGrant(holderId) then return contended() end
        -- The lock has room and nobody is waiting, so the caller need not pass through the queue. For a free permit or
        -- shared lock, this saves about 40% of the CPU time of an acquisition and its release.
        if redis.call('exists', queueKey) == 0 then
            addHolder(holderId, ttl)
            return nowMicros
        end
    end
    -- Queue the caller even if it will not wait, so that it gets the lock only if no live waiter is ahead of it. If
    -- such a caller is refused, it is removed from the queue again below.
    if not willWait or ticket == ${NEW_TICKET} then ticket = nowMicros end
    isJoining = redis.call('zrem', queueKey, holderId) == 0
    redis.call('zadd', queueKey, ticket, holderId)
    sweepQueueIfDue()
    reserveForNextWaiters(RESERVATION_BATCH, holderId)
    remaining = remainingTtl(holderId)
end

if remaining <= 0 then
    local reply = contended()
    local isFull = maxWaiters and isJoining and waitersAhead() >= maxWaiters
    if isFull then reply[1] = 'full' end
    if isFull or not willWait then redis.call('zrem', queueKey, holderId) end
    return reply
end

-- The lock is now either reserved for the caller or already held by it. A reservation becomes a lease with the
-- requested TTL. An existing lease, from a handoff or an earlier copy of this request, must not be shortened.
if hasReservation(holderId) then
    -- At maxmemory, Redis refuses a script whose first write may need memory, as in recordAcquisition. So run this ZREM
    -- first, although grant repeats it.
    redis.call('zrem', queueKey, holderId)
    recordAcquisition(holderId)
else
    ttl = math.max(ttl, remaining)
end
grant(holderId, ttl)
if sharedLimitOf(holderId) then
    reserveForNextWaiters(1)
elseif nonce then
    advanceStandby()
end
return nowMicros
`);
