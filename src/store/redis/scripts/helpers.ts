/* Read index.ts first. It describes the keys, and the rules for changing a script. */
import { RESERVED_MARKER } from '../../../keys';
import { MAX_HOLDER_ID_BYTES } from '../../holderId';
import { RESERVATION_TTL_MS } from '../../LockStore';

/**
 * The value of the lock key of a shared lock or semaphore. If a semaphore has holders with a weight above 1, the value
 * gets a suffix such as `+7` (see WEIGHTS in index.ts).
 */
export const SHARED_VALUE = `${RESERVED_MARKER}:shared`;

/**
 * A Lua pattern that matches SHARED_VALUE with a suffix such as `+7`, and captures the number. `%` is the escape
 * character of Lua patterns.
 */
const WEIGHTED_VALUE_LUA_PATTERN = `^${SHARED_VALUE.replaceAll('-', '%-')}%+([1-9]%d*)$`;

const SHARED_VALUE_PATTERN = new RegExp(`^${SHARED_VALUE}(?:\\+[1-9]\\d*)?$`);

/** Whether a lock key with this value is a shared lock or semaphore. The value may have a suffix such as `+7`. */
export function isSharedValue(value: string): boolean {
    return SHARED_VALUE_PATTERN.test(value);
}

/** A client receives the notifications for its waiters on the channel `<CHANNEL_PREFIX><client id>`. */
export const CHANNEL_PREFIX = 'redis-lock:';

/** The score in acquiredKey of a holder that has released its lock, while the key is retained for `minHoldTime`. */
export const RETAINED_MARK = 0;

/** The server has restarted, and grants no locks for another `remaining` milliseconds. */
export type GraceReply = [status: 'grace', remaining: number];

/**
 * INFO, PTTL and TIME are nondeterministic. Before Redis 5, or with `lua-replicate-commands no`, a script may write
 * after them only if it has run this statement before its first write.
 */
export const ALLOW_NONDETERMINISM = 'if redis.replicate_commands then redis.replicate_commands() end';

export const GRACE_PERIOD_HELPER = `
-- Returns how many ms of the grace period remain. The grace period is over if the result is not positive.
local function graceRemaining(gracePeriod, isBestEffort)
    if not gracePeriod then return 0 end
    ${ALLOW_NONDETERMINISM}
    local info = (isBestEffort and redis.pcall or redis.call)('info', 'server')
    if type(info) ~= 'string' then return 0 end
    -- The reported uptime can be up to one second too high, so subtract that second.
    return gracePeriod - (string.match(info, 'uptime_in_seconds:(%d+)') - 1) * 1000
end
`;

/**
 * The Lua functions that the scripts share. A script includes them after its fast path, so that an uncontended request
 * does not spend time on defining them.
 *
 * Two mechanisms keep the waiters of a failed client from blocking the queue:
 *
 * - **Dead clients.** A client stays subscribed to its channel while it has waiters. If a notification reaches no
 *   subscriber, the client is taken to be dead, and the waiter is dropped at once. A waiter whose holder id has the
 *   flag `~` is never dropped in this way, because its client may be subscribed on another server, or not at all.
 * - **Unresponsive clients.** A client can be paused but still subscribed. The scripts notice the pause only when the
 *   client lets a reservation expire. All its waiters are then evicted from the queue together, because each of them
 *   would otherwise block the lock for another reservation. Each evicted waiter is notified. When the client runs
 *   again, these notifications make its waiters poll with their tickets, and so regain their positions.
 */
export const HELPERS = `
local lockKey, queueKey, holdersKey, standbyKey, acquiredKey = KEYS[1], KEYS[2], KEYS[3], KEYS[4], KEYS[5]
local SHARED_VALUE = '${SHARED_VALUE}'
local RESERVATION_TTL_MS = ${RESERVATION_TTL_MS}
-- One script reserves a shared lock for at most this many waiters, so that it does not block Redis for long. The others
-- still get their turn: each time a waiter claims its reservation, ACQUIRE makes one more.
local RESERVATION_BATCH = 64
-- When a paused client's waiters are evicted from the queue, at most this many are notified. Each notification causes a
-- poll. A flood of polls would make the client miss its next reservation, and be evicted again.
local MAX_EVICTION_NOTIFICATIONS = 1000

${ALLOW_NONDETERMINISM}
local time = redis.call('time')
local nowMs = time[1] * 1000 + math.floor(time[2] / 1000)
local nowMicros = time[1] * 1000000 + time[2]

-- The value of the lock key, or false if the key does not exist.
local lockValue = redis.call('get', lockKey)
-- A semaphore holder of weight 3 takes 2 extra permits. The lock key stores the total for all holders as a suffix, such
-- as '+7'. Move that number from lockValue to extraPermits.
local extraPermits = 0
if lockValue and lockValue ~= SHARED_VALUE then
    local total = string.match(lockValue, '${WEIGHTED_VALUE_LUA_PATTERN}')
    if total then lockValue, extraPermits = SHARED_VALUE, tonumber(total) end
end

-- Writes the lock key, or deletes it if the TTL is not positive. acquiredKey gets the same expiry.
local function setLock(value, ttl)
    lockValue = ttl > 0 and value
    if lockValue ~= SHARED_VALUE then extraPermits = 0 end
    if extraPermits > 0 then value = string.format('%s+%.0f', value, extraPermits) end
    if lockValue then redis.call('set', lockKey, value, 'px', ttl) else redis.call('del', lockKey) end
    if acquiredKey then redis.call('pexpire', acquiredKey, ttl) end
end

-- How many permits the holders may share: nil if the lock is exclusive, 0 if there is no limit.
local function sharedLimitOf(holderId)
    return tonumber(string.match(holderId, '^[^;+]*%+(%d+)') or '')
end

-- How many permits the holder takes beyond the first.
local function extraPermitsOf(holderId)
    -- Most holders have no weight, and a plain search finds that out faster than the pattern.
    if not string.find(holderId, ';weight=', 1, true) then return 0 end
    -- Only the first attribute can be the weight. The same text may also occur in the owner.
    return (string.match(holderId, '^[^;]*;weight=(%d+)') or 1) - 1
end

local function clientIdOf(holderId)
    return string.match(holderId, '^([^;]*):') or ''
end

-- Returns the lock key's value, cut to the maximum length of a holder id. The key may contain huge application data.
local function truncatedLockValue()
    return string.sub(lockValue or '', 1, ${MAX_HOLDER_ID_BYTES})
end

-- Returns how many ms the holder's lock or reservation has left. The result is not positive if it has neither.
local function remainingTtl(holderId)
    if lockValue == SHARED_VALUE then return (redis.call('zscore', holdersKey, holderId) or 0) - nowMs end
    -- PTTL is -1 if another program has left the key without an expiry. math.abs makes that 1, so it counts as held.
    return lockValue == holderId and math.abs(redis.call('pttl', lockKey)) or 0
end

local function isHeldExclusively()
    return lockValue and lockValue ~= SHARED_VALUE
end

-- Makes a shared lock expire together with its longest lease, and stores extraPermits.
local function syncSharedTtl()
    local lastExpiry = tonumber(redis.call('zrange', holdersKey, '-1', '-1', 'withscores')[2] or 0)
    setLock(SHARED_VALUE, lastExpiry - nowMs)
    redis.call('pexpire', holdersKey, lastExpiry - nowMs)
end

-- Removes the shared holders whose leases have expired. All permits that such a holder took become free again.
local function removeExpiredHolders()
    local expired = extraPermits > 0 and redis.call('zrangebyscore', holdersKey, 0, nowMs)
    if redis.call('zremrangebyscore', holdersKey, 0, nowMs) == 0 or not expired then return end
    for _, holderId in ipairs(expired) do extraPermits = extraPermits - extraPermitsOf(holderId) end
    -- If the last holder has just expired, leave the lock key to expire too, which takes at most 1 ms. syncSharedTtl
    -- would delete the key now. But canGrant refuses whenever holdersKey is empty, so it would refuse a free lock.
    if redis.call('exists', holdersKey) == 1 then syncSharedTtl() end
end

-- Whether the lock has room for this holder, ignoring the queue. Removes expired shared holders before it counts.
local function canGrant(holderId)
    if not lockValue then return true end
    local permits = lockValue == SHARED_VALUE and sharedLimitOf(holderId)
    if not permits then return false end
    removeExpiredHolders()
    -- If holdersKey is empty, it may have been deleted or evicted while holders are still working. Their number is then
    -- unknown, so admit nobody until the lock key expires.
    local holders = redis.call('zcard', holdersKey)
    return holders > 0 and (permits == 0 or extraPermitsOf(holderId) + extraPermits + holders < permits)
end

-- Makes the holder id a holder of the lock. If the holder id may be queued, use grant or reserve, which update the queue.
local function addHolder(holderId, ttl)
    if not sharedLimitOf(holderId) then return setLock(holderId, ttl) end
    -- If the lock key was deleted or evicted, its holders have lost the lock, but holdersKey still lists them. Somebody
    -- else may have held the lock since. So clear the list, or recreating the lock key would make them holders again.
    if lockValue ~= SHARED_VALUE then redis.call('del', holdersKey) end
    -- Count each holder's weight only once. A holder that renews or claims a reservation is already in holdersKey.
    local ownExtraPermits = extraPermitsOf(holderId)
    if ownExtraPermits > 0 and not redis.call('zscore', holdersKey, holderId) then
        extraPermits = extraPermits + ownExtraPermits
        -- Write the higher total before the ZADD below. If the script fails in between, too many permits count as
        -- taken, which is safe. In the other order, the semaphore could admit too many holders.
        setLock(SHARED_VALUE, math.max(ttl, redis.call('pttl', lockKey)))
    end
    redis.call('zadd', holdersKey, nowMs + ttl, holderId)
    syncSharedTtl()
end

-- Records in acquiredKey when a waiter got the lock. Call it before addHolder, which sets the expiry of acquiredKey.
-- A holder that expires leaves its record behind. So once there are twice as many records as holders, this function
-- removes the stale ones. That happens rarely enough to take constant time on average.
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

-- Reserves the lock for a waiter, which must claim it within RESERVATION_TTL_MS.
local function reserve(waiter)
    recordAcquisition(waiter)
    addHolder(waiter, RESERVATION_TTL_MS)
    redis.call('zadd', queueKey, -(nowMs + RESERVATION_TTL_MS), waiter)
end

-- Whether the lock is reserved for this holder id. An expired reservation does not count. A restart from an old
-- snapshot can restore a reservation that was claimed long ago, and the holder's lease must not be mistaken for it.
local function hasReservation(holderId)
    return tonumber(redis.call('zscore', queueKey, holderId) or 0) < -nowMs
end

local function firstWaiter()
    return redis.call('zrangebyscore', queueKey, '1', '+inf', 'limit', '0', '1')[1]
end

local function isLivenessDetectable(waiter)
    return not string.find(waiter, '^[^;~]*~')
end

-- Tells a waiter to poll, or sends it the given message. Returns false only if its client is known to be dead, because
-- the channel has no subscriber. If an ACL denies the PUBLISH, the client counts as alive.
local function notify(waiter, message)
    local receivers = redis.pcall('publish', '${CHANNEL_PREFIX}' .. clientIdOf(waiter), message or waiter)
    return receivers ~= 0 or not isLivenessDetectable(waiter)
end

-- Call this after a waiter got an exclusive lock. It tells the next waiter to poll, if that waiter wants an exclusive
-- lock too. The poll stores the waiter in standbyKey, so that the next release can hand it the lock directly.
local function advanceStandby()
    redis.call('del', standbyKey)
    local waiter = firstWaiter()
    if waiter and not sharedLimitOf(waiter) then notify(waiter) end
end

-- Removes all waiters of each client that has let a reservation expire, except the waiter that runs this script.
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

-- Reserves the lock for up to 'limit' waiters in queue order, and drops the dead waiters that it meets. The requester,
-- if given, is the waiter that runs this script. It needs no notification.
local function reserveForNextWaiters(limit, requester)
    if isHeldExclusively() then return end
    evictUnresponsiveClients(requester)
    while limit > 0 and not isHeldExclusively() do
        local waiter = firstWaiter()
        if not waiter then return end
        local isGrantable = canGrant(waiter)
        -- Suppose that readers hold the lock, a writer is first in the queue, and the requester is another reader. The
        -- requester must wait only if the writer is alive. So notify the writer to find out, although it cannot have
        -- the lock. The same applies to a heavy waiter, if a semaphore has room only for the lighter requester.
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
