/*
 * The lock protocol (see LockStore) as Lua scripts. The scripts receive these keys:
 *
 *   KEYS[1]  lockKey     A string with an expiry, as `SET NX PX` would write it. Its value is the holder id, or
 *                        SHARED_VALUE for a shared lock or semaphore.
 *   KEYS[2]  queueKey    The wait queue: a sorted set of holder ids. A positive score is a ticket (server time in µs),
 *                        plus SILENT_MARK while the waiter has not polled since the last sweep.
 *                        A negative score marks a reservation, and is its negated expiry time in ms.
 *   KEYS[3]  holdersKey  The holders of a shared lock or semaphore: a sorted set scored by expiry time in ms. It counts
 *                        only while the lock key has SHARED_VALUE. Otherwise it is left over from a deleted lock key.
 *                        A later version may add members that are not holder ids, and each must take a permit.
 *   KEYS[4]  standbyKey  `<nonce> <TTL> <holder id>` of the first waiter, for STANDBY_TTL_MS after its last poll.
 *   KEYS[5]  acquiredKey The holders that had to wait: a sorted set scored by the time of their grant in ms. Also, scored
 *                        RETAINED_MARK, a holder whose released lock is retained. It expires with the lock key, and
 *                        serves `inspect` and `resume`, so a stale entry cannot affect mutual exclusion.
 *
 * An acquire that does not queue passes only the first three.
 *
 * Rules for changing the scripts:
 *
 * - Renewals, releases, handoffs and claims must work at `maxmemory`. So their first write must be one that Redis allows
 *   there, such as ZREM, after which it allows the others. Only a new lock may be refused.
 * - After HELPERS, write the lock key only through setLock, which keeps the cached value up to date.
 * - Pass large numbers to commands as numbers. Concatenating them to a string loses digits.
 * - A successful acquire, transfer or renewal must always write, or a following WAIT has nothing to wait for.
 * - Publish a handoff only after the write that grants it, and never take it back. A message that PUBLISH delivers to
 *   no subscriber can still arrive through a replica.
 * - Only the eviction of unresponsive clients may scan the whole queue.
 *
 * Each script states its postcondition, and `npm run search` checks it. These hold after every script:
 *
 * - The other holders keep their expiry, and the lock key expires with the last holder. Every key has an expiry, and
 *   only the queue and the standby outlast the lock key. The records of former holders in acquiredKey do not pile up.
 *   If something else has deleted the lock key, the keys that it has left behind may stay until they expire.
 * - A new holder is the caller of the script or a waiter. So no script revives the holders of a deleted lock key.
 * - A new holder is within its own limit, and has overtaken no waiter, unless it comes from TRANSFER or RENEW. During
 *   the grace period, only RENEW creates one.
 * - A waiter that gets the lock is not known to be dead, and is told so: of a reservation, or of a handoff with the
 *   nonce and TTL of its standby. A client that has let a reservation expire gets no other before it polls.
 * - Every other waiter keeps its ticket, unless it is dead, is evicted and notified, or is swept.
 */
import { defineScript } from '../../connect/Script';
import { RESERVED_MARKER } from '../../keys';
import { MAX_HOLDER_ID_BYTES } from '../holderId';
import { MAX_LISTED_WAITERS, NEW_TICKET, QUEUE_TTL_MS, RESERVATION_TTL_MS } from '../LockStore';

/** The value of the lock key while it has shared holders. */
export const SHARED_VALUE = `${RESERVED_MARKER}:shared`;

/** Followed by the client id, this is the channel on which a client's waiters are notified. */
export const CHANNEL_PREFIX = 'redis-lock:';

/** The shortest time between two sweeps of a wait queue. It is several times the longest poll interval. */
export const SWEEP_INTERVAL_MS = QUEUE_TTL_MS / 2;

/** For how long a poll shows that the first waiter is alive, so that a release may grant it the lock directly. */
export const STANDBY_TTL_MS = 250;

/** Replaces the time of a grant once its holder has released the lock. */
export const RETAINED_MARK = 0;

const GRACE_PERIOD_HELPER = `
-- The rest of the grace period after a restart, in ms. It is over if the result is not positive.
local function graceRemaining(gracePeriod, isBestEffort)
    if not gracePeriod then return 0 end
    -- Before Redis 5, a script must call this in order to write after a nondeterministic command.
    if redis.replicate_commands then redis.replicate_commands() end
    local info = (isBestEffort and redis.pcall or redis.call)('info', 'server')
    if type(info) ~= 'string' then return 0 end
    -- The reported uptime can be up to one second too high.
    return gracePeriod - (string.match(info, 'uptime_in_seconds:(%d+)') - 1) * 1000
end
`;

/** Each script includes these after its uncontended fast path, which therefore does not pay for defining them. */
const HELPERS = `
local lockKey, queueKey, holdersKey, standbyKey, acquiredKey = KEYS[1], KEYS[2], KEYS[3], KEYS[4], KEYS[5]
local SHARED_VALUE = '${SHARED_VALUE}'
local RESERVATION_TTL_MS = ${RESERVATION_TTL_MS}
-- Bounds the work of one script. Each claimed reservation makes another, so all eligible waiters are admitted.
local RESERVATION_BATCH = 64
-- With many more, a client's polls would delay its next claim past the reservation, and it would be evicted again.
local MAX_EVICTION_NOTIFICATIONS = 1000

if redis.replicate_commands then redis.replicate_commands() end
local time = redis.call('time')
local nowMs = time[1] * 1000 + math.floor(time[2] / 1000)
local nowMicros = time[1] * 1000000 + time[2]

-- The value of the lock key, or false.
local lockValue = redis.call('get', lockKey)

-- Deletes the key if the TTL is not positive.
local function setLock(value, ttl)
    lockValue = ttl > 0 and value
    if lockValue then redis.call('set', lockKey, value, 'px', ttl) else redis.call('del', lockKey) end
    if acquiredKey then redis.call('pexpire', acquiredKey, ttl) end
end

-- How many holders may share the lock: nil if it is exclusive, 0 if there is no limit.
local function sharedLimitOf(holderId)
    return tonumber(string.match(holderId, '^[^;+]*%+(%d+)') or '')
end

local function clientIdOf(holderId)
    return string.match(holderId, '^([^;]*):') or ''
end

-- The value may be application data of any size.
local function truncatedLockValue()
    return string.sub(lockValue or '', 1, ${MAX_HOLDER_ID_BYTES})
end

-- How much longer the holder holds the lock or its reservation, in ms. Not positive if it holds neither.
local function remainingTtl(holderId)
    if lockValue == SHARED_VALUE then return (redis.call('zscore', holdersKey, holderId) or 0) - nowMs end
    -- PTTL is -1 for a foreign lock without an expiry, which counts as held.
    return lockValue == holderId and math.abs(redis.call('pttl', lockKey)) or 0
end

local function isHeldExclusively()
    return lockValue and lockValue ~= SHARED_VALUE
end

-- Also removes expired shared holders, which must not be counted.
local function canGrant(holderId)
    if not lockValue then return true end
    local permits = lockValue == SHARED_VALUE and sharedLimitOf(holderId)
    if not permits then return false end
    redis.call('zremrangebyscore', holdersKey, 0, nowMs)
    -- An empty set under a shared lock key was deleted or evicted, so the number of holders is unknown.
    local holders = redis.call('zcard', holdersKey)
    return holders > 0 and (permits == 0 or holders < permits)
end

-- Makes a shared lock expire together with its longest lease.
local function syncSharedTtl()
    local lastExpiry = tonumber(redis.call('zrange', holdersKey, -1, -1, 'withscores')[2] or 0)
    setLock(SHARED_VALUE, lastExpiry - nowMs)
    redis.call('pexpire', holdersKey, lastExpiry - nowMs)
end

-- Puts a holder id into the lock. Use grant or reserve, which also update the queue.
local function addHolder(holderId, ttl)
    if not sharedLimitOf(holderId) then return setLock(holderId, ttl) end
    -- If the lock key was deleted or evicted, the set still lists the holders that lost the lock with it. Others may have
    -- held the lock since, so recreating the key must not make them holders again.
    if lockValue ~= SHARED_VALUE then redis.call('del', holdersKey) end
    redis.call('zadd', holdersKey, nowMs + ttl, holderId)
    syncSharedTtl()
end

-- Must precede addHolder, which sets the expiry. Also drops the holders that have left without a release, once the set
-- has twice as many members as the lock has holders. So it cannot grow, and a grant takes constant time on average.
local function recordAcquisition(waiter)
    if not acquiredKey then return end
    local records = redis.call('zcard', acquiredKey)
    if records > 0 and records >= 2 * redis.call('zcard', holdersKey) then
        for _, recorded in ipairs(redis.call('zrange', acquiredKey, 0, -1)) do
            if remainingTtl(recorded) <= 0 then redis.call('zrem', acquiredKey, recorded) end
        end
    end
    redis.call('zadd', acquiredKey, nowMs, waiter)
end

local function grant(holderId, ttl)
    redis.call('zrem', queueKey, holderId)
    addHolder(holderId, ttl)
end

-- Keeps the lock for a waiter, which has to claim it in time.
local function reserve(waiter)
    recordAcquisition(waiter)
    addHolder(waiter, RESERVATION_TTL_MS)
    redis.call('zadd', queueKey, -(nowMs + RESERVATION_TTL_MS), waiter)
end

-- A stale snapshot can restore the expired reservation of a holder that has claimed it.
local function hasReservation(holderId)
    return tonumber(redis.call('zscore', queueKey, holderId) or 0) < -nowMs
end

local function firstWaiter()
    return redis.call('zrangebyscore', queueKey, 1, '+inf', 'limit', 0, 1)[1]
end

local function isLivenessDetectable(waiter)
    return not string.find(waiter, '^[^;~]*~')
end

-- Tells a waiter to retry, or sends it another message. Returns false only if its client is known to be dead: the
-- channel has no subscriber, and that is conclusive for this waiter. A PUBLISH that an ACL denies proves nothing.
local function notify(waiter, message)
    local receivers = redis.pcall('publish', '${CHANNEL_PREFIX}' .. clientIdOf(waiter), message or waiter)
    return receivers ~= 0 or not isLivenessDetectable(waiter)
end

-- Follows an exclusive grant to a waiter. The next one polls, and so stands by, during the critical section.
local function advanceStandby()
    redis.call('del', standbyKey)
    local waiter = firstWaiter()
    if waiter and not sharedLimitOf(waiter) then notify(waiter) end
end

-- A client that let a reservation expire is dead or paused, so all its waiters leave the queue, in a single pass.
-- If the client resumes, their tickets restore their positions. The first ones are notified, so that this is prompt.
local function evictUnresponsiveClients(requester)
    local expired = redis.call('zrangebyscore', queueKey, -nowMs, 0)
    if #expired == 0 then return end
    local unresponsive, evicted = {}, 0
    for _, waiter in ipairs(expired) do unresponsive[clientIdOf(waiter)] = true end
    for _, waiter in ipairs(redis.call('zrange', queueKey, 0, -1)) do
        if waiter ~= requester and unresponsive[clientIdOf(waiter)] then
            redis.call('zrem', queueKey, waiter)
            evicted = evicted + 1
            if evicted <= MAX_EVICTION_NOTIFICATIONS then notify(waiter) end
        end
    end
end

-- Reserves the lock for up to 'limit' waiters in queue order, dropping dead ones. The requester, if any, is the
-- waiter that runs this script, and needs no notification.
local function reserveForNextWaiters(limit, requester)
    if isHeldExclusively() then return end
    evictUnresponsiveClients(requester)
    while limit > 0 and not isHeldExclusively() do
        local waiter = firstWaiter()
        if not waiter then return end
        local isGrantable = canGrant(waiter)
        -- Example: readers hold the lock, a writer is first in the queue, and another reader requests it. That reader
        -- must wait only if the writer is alive, so the writer is notified to find out, although it cannot be granted.
        local blocksRequester = not isGrantable and requester and waiter ~= requester and canGrant(requester)
        if not isGrantable and not blocksRequester then return end
        if waiter == requester or notify(waiter) then
            if not isGrantable then return end
            reserve(waiter)
            limit = limit - 1
        else
            redis.call('zrem', queueKey, waiter)
        end
    end
end
`;

/** The server is within its grace period for this many more milliseconds. */
export type GraceReply = [status: 'grace', remaining: number];

/**
 * The status is `full` if the caller has not been queued, because too many waiters are ahead of it. `expiresIn` is
 * negative if the key has no expiry. `value` is empty if the key does not exist.
 */
export type ContendedReply = [
    status: 'contended' | 'full',
    ticket: number,
    position: number,
    expiresIn: number,
    value: string,
];

/**
 * Acquires the lock, or joins or polls its wait queue.
 *
 * - ARGV[1]: holder id
 * - ARGV[2]: TTL in ms
 * - ARGV[3]: ticket. If it is empty or missing, the caller is not queued
 * - ARGV[4]: nonce. Unless it is empty or missing, the caller accepts a handoff that quotes it, and passes standbyKey
 * - ARGV[5]: unless it is empty or missing, the caller does not join the queue behind this many waiters
 * - ARGV[6]: (optional) grace period in ms
 * - ARGV[7]: (optional) if present, the grace period is skipped where INFO is not permitted
 *
 * Reply: the fencing token, which is the server time in µs; a {@link ContendedReply}; or a {@link GraceReply}.
 *
 * Postcondition: a caller that is granted has left the queue, and holds the lock for the TTL, or for the rest of its
 * lease if that is longer. A refusal is due to a holder or an earlier waiter, and its `expiresIn` is no later than the
 * lock expires for this caller. A refused caller is queued under its ticket, unless it has none or would join behind
 * too many waiters. After a refused poll, the queue has been swept if that was due, the first waiter cannot have the
 * lock yet, and the caller stands by if it is first for an exclusive lock and has passed a nonce.
 */
export const ACQUIRE = defineScript(`
${GRACE_PERIOD_HELPER}
local grace = graceRemaining(ARGV[6], ARGV[7])
if grace > 0 then return { 'grace', grace } end

-- Fast path: an exclusive lock on a free key without waiters.
if redis.call('exists', KEYS[1], KEYS[2]) == 0 and not string.find(ARGV[1], '+', 1, true) then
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
-- Tickets are integers below 2^52 (until the year 2112), so adding this is exact and keeps their order.
local SILENT_MARK = 0.5

-- Removes waiters that have stopped polling, which would otherwise pile up for as long as the lock is held. Each sweep
-- marks the front of the queue, a poll clears the mark, and the next sweep removes the waiters that still have it.
-- The queue's own expiry serves as the timer.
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
    -- A semaphore has a permit as soon as its first lease expires.
    local waitsForPermit = lockValue == SHARED_VALUE and (sharedLimitOf(holderId) or 0) > 0
    local firstExpiry = waitsForPermit and redis.call('zrange', holdersKey, 0, 0, 'withscores')[2]
    local expiresIn = firstExpiry and math.max(firstExpiry - nowMs, 0) or redis.call('pttl', lockKey)
    local position = ticket and redis.call('zrank', queueKey, holderId) or 0
    if nonce and position == 0 and isHeldExclusively() and not sharedLimitOf(holderId) then
        redis.call('set', standbyKey, nonce .. ' ' .. ARGV[2] .. ' ' .. holderId, 'px', ${STANDBY_TTL_MS})
    end
    return { 'contended', ticket or nowMicros, position, expiresIn, truncatedLockValue() }
end

-- Reservations sort before the waiters, and are not counted.
local function waitersAhead()
    return redis.call('zrank', queueKey, holderId) - redis.call('zrank', queueKey, firstWaiter())
end

local remaining, isJoining = remainingTtl(holderId), false
if remaining <= 0 then
    if not willWait and not canGrant(holderId) then return contended() end
    -- Even a caller that will not wait passes through the queue, so that it cannot overtake a live waiter.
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

-- Claiming a reservation sets the TTL. Any other request repeats an earlier one, and must not shorten the lease.
if hasReservation(holderId) then
    -- The grant repeats this, but at maxmemory it must be the first write.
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

/**
 * Runs the commands of an uncontended {@link ACQUIRE}, and undoes the write before another client can see it. Its only
 * key is one that no lock can have.
 *
 * - ARGV[1], ARGV[2]: (optional) grace period, as ARGV[6] and ARGV[7] of {@link ACQUIRE}
 *
 * Reply: 1, or a {@link GraceReply}.
 *
 * Postcondition: nothing has changed.
 */
export const CHECK_HEALTH = defineScript(`
${GRACE_PERIOD_HELPER}
local grace = graceRemaining(ARGV[1], ARGV[2])
if grace > 0 then return { 'grace', grace } end
redis.call('exists', KEYS[1])
redis.call('set', KEYS[1], '', 'px', ${RESERVATION_TTL_MS})
redis.call('del', KEYS[1])
redis.call('time')
return 1
`);

/**
 * Transfers an exclusive lock to a new holder id.
 *
 * - ARGV[1]: previous holder id
 * - ARGV[2]: new holder id
 * - ARGV[3]: minimum TTL in ms
 * - ARGV[4], ARGV[5]: (optional) grace period, as ARGV[6] and ARGV[7] of {@link ACQUIRE}
 *
 * Reply: the new fencing token; 0 if the previous holder does not hold the lock; or a {@link GraceReply}.
 *
 * Postcondition: if either id had a lease, the new one has it for no less time, and the previous one has no record in
 * acquiredKey. Otherwise, as for a reservation or a retained lock, and during the grace period, nothing has changed.
 */
export const TRANSFER = defineScript(`
${GRACE_PERIOD_HELPER}
local grace = graceRemaining(ARGV[4], ARGV[5])
if grace > 0 then return { 'grace', grace } end
${HELPERS}
local previousHolderId, holderId, ttl = ARGV[1], ARGV[2], tonumber(ARGV[3])

-- The new holder already holds the lock if this request is a repetition.
local remaining = math.max(remainingTtl(previousHolderId), remainingTtl(holderId))
-- Neither a reservation nor a released lock that minHoldTime retains can be transferred.
if remaining <= 0 or hasReservation(previousHolderId) then return 0 end
if tonumber(redis.call('zscore', acquiredKey, previousHolderId) or '') == ${RETAINED_MARK} then return 0 end
redis.call('zrem', acquiredKey, previousHolderId)
grant(holderId, math.max(ttl, remaining))
return nowMicros
`);

/**
 * Extends a lease. An exclusive holder passes only the lock key, unless it may also be in the queue.
 *
 * - ARGV[1]: holder id
 * - ARGV[2]: minimum TTL in ms
 * - ARGV[3]: (optional) grace period in ms, during which the holder may reclaim a lock that the server has lost
 *
 * Reply: 1, or 0 if the holder has lost the lock.
 *
 * Postcondition: a holder that had the lock, or could reclaim it, has it for the TTL or for as long as before,
 * whichever is longer. If it has passed all keys, it is not in the queue. Any other caller has gained nothing.
 */
export const RENEW = defineScript(`
-- Fast path: an exclusive lock.
if #KEYS == 1 and redis.call('get', KEYS[1]) == ARGV[1] then
    redis.call('pexpire', KEYS[1], math.max(redis.call('pttl', KEYS[1]), tonumber(ARGV[2])))
    return 1
end
${GRACE_PERIOD_HELPER}
-- Reclaiming a lost lock is safe, because the server has granted nothing since it started.
local function mayReclaim()
    return graceRemaining(ARGV[3]) > 0
end
if #KEYS == 1 then
    return mayReclaim() and redis.call('set', KEYS[1], ARGV[1], 'px', ARGV[2], 'nx') and 1 or 0
end
${HELPERS}
local holderId, ttl = ARGV[1], tonumber(ARGV[2])

redis.call('zremrangebyscore', holdersKey, 0, nowMs)
local remaining = remainingTtl(holderId)
if remaining <= 0 and not (mayReclaim() and canGrant(holderId)) then return 0 end
-- This also dequeues the holder. A stale snapshot or a Redlock node may list it as a waiter, and the claim of its
-- reservation would shorten the lease.
grant(holderId, math.max(ttl, remaining))
return 1
`);

/**
 * Extends the acquiredKey, its only key, which the renewal of an exclusive lock does not pass.
 *
 * - ARGV[1]: holder id, which must still be listed
 * - ARGV[2]: minimum TTL in ms
 *
 * Postcondition: if the key lists the holder, it lasts for at least the TTL. Otherwise nothing has changed.
 */
export const RENEW_ACQUIRED = defineScript(`
if not redis.call('zscore', KEYS[1], ARGV[1]) then return 0 end
return redis.call('pexpire', KEYS[1], math.max(redis.call('pttl', KEYS[1]), tonumber(ARGV[2])))
`);

/**
 * Releases a lock, a reservation or a queue position, and hands the lock to the next waiters.
 *
 * - ARGV[1]: holder id
 * - ARGV[2]: (optional) how much longer the key stays locked, in ms
 * - ARGV[3]: (optional) grace period in ms, during which the lock is not handed off
 *
 * Reply: 1, or 0 if the holder did not hold the lock and could not have reclaimed it.
 *
 * Postcondition: nothing names this holder, unless the lock is retained, which it is for exactly the given time. Outside
 * the grace period, every waiter that can have the lock in its turn has been given a reservation or a handoff.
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

local wasFirstWaiter = firstWaiter() == holderId
redis.call('zrem', queueKey, holderId)
redis.call('zrem', acquiredKey, holderId)

local nonce, ttl, waiter = string.match(redis.call('get', standbyKey) or '', '^(%S+) (%d+) (.*)$')
if waiter == holderId then
    -- The caller may have been given a reservation since it stood by, and must not hand the lock to itself.
    redis.call('del', standbyKey)
elseif waiter and lockValue == holderId and retainFor == 0 and graceRemaining(ARGV[3]) <= 0 then
    -- Hands an exclusive lock to the first waiter, if it stands by.
    local isFirst = waiter == redis.call('zrange', queueKey, 0, 0)[1]
    -- Clients ignore the empty message, which only finds out whether the waiter is dead.
    if isFirst and (not isLivenessDetectable(waiter) or notify(waiter, '')) then
        recordAcquisition(waiter)
        grant(waiter, tonumber(ttl))
        notify(waiter, string.format('%.0f %s ', nowMicros, nonce) .. waiter)
        advanceStandby()
        return 1
    end
end

-- The caller is one of:
--   a waiter                       has left the queue
--   a shared holder                leaves the set of holders, or stays in it for retainFor
--   an exclusive holder            deletes the key, or shortens its expiry to retainFor
--   the owner of a reservation     as a holder
--   none of these                  changes nothing: the release is late or repeated
local wasHeld = remainingTtl(holderId) > 0
local wasShared = redis.call('zrem', holdersKey, holderId) == 1
if wasHeld and wasShared then
    if retainFor > 0 then redis.call('zadd', holdersKey, nowMs + retainFor, holderId) end
    syncSharedTtl()
elseif wasHeld then
    -- A retained key keeps its value, so record that the lock was released and can no longer be resumed.
    if retainFor > 0 and string.find(holderId, ';owner=', 1, true) then
        redis.call('zadd', acquiredKey, ${RETAINED_MARK}, holderId)
    end
    setLock(holderId, retainFor)
end

local nextWaiter = firstWaiter()
-- A reservation during the grace period would keep the rightful holder from reclaiming the lock.
if nextWaiter and graceRemaining(ARGV[3]) <= 0 then
    reserveForNextWaiters(RESERVATION_BATCH)
    -- If it has to keep waiting, it must still learn that it is now first, or that the lock expires sooner.
    if (wasHeld or wasFirstWaiter) and nextWaiter == firstWaiter() then notify(nextWaiter) end
end
-- A holder that could still reclaim its lock after a restart has not lost it.
if not wasHeld and ARGV[3] and canGrant(holderId) and graceRemaining(ARGV[3]) > 0 then return 1 end
return wasHeld and 1 or 0
`,
    { hasIdempotentReply: false },
);

/** `expiresIn` is -1 if the key has no expiry, and -2 if it does not exist. `acquiredAt` alternates ids and times. */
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
-- Changes nothing, but a demoted primary rejects it. Its data may be stale, and would make resume refuse a job.
redis.call('zrem', queueKey, '')
local expiresIn, value = redis.call('pttl', lockKey), truncatedLockValue()
local holders = expiresIn == -2 and {} or { value }
if value == SHARED_VALUE then holders = redis.call('zrangebyscore', holdersKey, nowMs + 1, '+inf') end
-- Reservations sort before the waiters, and are not counted: their owners are among the holders, or unresponsive.
local firstWaiters = redis.call('zrangebyscore', queueKey, 1, '+inf', 'limit', 0, ${MAX_LISTED_WAITERS})
local waiters = firstWaiters[1] and redis.call('zcard', queueKey) - redis.call('zrank', queueKey, firstWaiters[1]) or 0
return { expiresIn, waiters, holders, firstWaiters, redis.call('zrange', acquiredKey, 0, -1, 'withscores') }
`);
