/*
 * The lock protocol as Lua scripts. Read the comment on LockStore first. It explains the protocol, and defines waiter,
 * ticket, poll, reservation, standby, handoff and retained lock. GracePeriod explains the grace period and reclaiming.
 * A lease is one holder's right to the lock until its expiry time.
 *
 * KEYS
 *
 * The scripts receive these five keys, unless the comment on a script says otherwise:
 *
 * 1. lockKey is a string with an expiry, as `SET NX PX` would write it. Its value is the holder id, or SHARED_VALUE for
 *    a shared lock or semaphore. If a holder has a weight above 1, SHARED_VALUE is followed by `+<n>` (see WEIGHTS).
 * 2. queueKey is the wait queue, a sorted set of holder ids. A positive score is the ticket of a waiter, which is a
 *    server time in µs. A negative score marks a reservation: -t means that the reservation expires at time t, in ms. A
 *    periodic sweep (see ACQUIRE) adds the fraction SILENT_MARK to tickets, and a waiter's next poll removes that mark.
 *    If a ticket still has the mark at the next sweep, its waiter has stopped polling.
 * 3. holdersKey lists the holders of a shared lock or semaphore. It is a sorted set, scored by expiry time in ms. The
 *    set is valid only while the lock key has SHARED_VALUE. At any other time, it is left over from a lock key that was
 *    deleted.
 * 4. standbyKey is the string `<nonce> <TTL> <holder id>`, which a release needs for a handoff to the first waiter. It
 *    exists for STANDBY_TTL_MS after that waiter's latest poll.
 * 5. acquiredKey records when each holder that had to wait was granted the lock. It is a sorted set, scored by that
 *    time in ms, and expires with the lock key. The set has a second purpose. A retained exclusive lock looks the same
 *    as a held one, but TRANSFER and RENEW_BY_OWNER must refuse it. So if its holder id has an `owner`, RELEASE gives
 *    that id the score RETAINED_MARK. No decision to admit a further holder depends on the set, so a stale entry cannot
 *    affect mutual exclusion.
 *
 * WEIGHTS
 *
 * A holder of a semaphore is one member of holdersKey, whatever its weight. The permits that it takes beyond the first
 * are its extra permits. The lock key stores the total of the extra permits of all members, unless that total is 0. For
 * example, with holders of the weights 1, 3 and 6, the value ends in `+7`. The permits in use are that total plus the
 * size of holdersKey, so no script has to read all holders. An expired member counts until a script removes it.
 *
 * HELPERS splits the value: lockValue is then SHARED_VALUE, and extraPermits is the total. setLock joins them again.
 *
 * RULES FOR CHANGING THE SCRIPTS
 *
 * - Renewals, releases, handoffs and claims of reservations must work when Redis has reached `maxmemory`. Only a new
 *   lock may be refused then. Redis checks the memory limit only for the first write of a script. So that write must be
 *   a command that is allowed at the limit, such as ZREM.
 * - A script that writes after INFO, PTTL or TIME needs ALLOW_NONDETERMINISM, which HELPERS includes.
 * - HELPERS caches the value of the lock key in lockValue. After HELPERS, write the lock key only through setLock,
 *   which keeps lockValue up to date.
 * - Store a higher total of extra permits before you add a member to holdersKey, and a lower total after you remove
 *   one. Redis does not undo the writes of a script that fails halfway. In this order, such a failure leaves the total
 *   too high until the last holder has left. In the other order, the semaphore would admit too many holders.
 * - Pass large numbers to commands as numbers. Lua loses digits when it concatenates a large number to a string.
 * - syncSharedTtl and firstWaiter pass their constants as strings, because Redis would format a number at every call.
 *   That saves 5% of the CPU time of a free permit.
 * - A successful acquire, transfer or renewal must always write something. The client may follow the script with WAIT,
 *   which confirms nothing unless there was a write.
 * - Publish a handoff only after the write that grants the lock, and never undo that write. Even if PUBLISH reports no
 *   subscribers, the message can still reach a client that has subscribed on a replica. That client then starts to work
 *   under the lock.
 * - Do not scan the whole queue, which can be long. The only exception is evictUnresponsiveClients.
 *
 * POSTCONDITIONS
 *
 * The comment on each script states its postconditions, and `npm run search` checks them. In addition, the following
 * statements hold after every script.
 *
 * About expiry:
 *
 * - A script does not change the expiry of a holder unless that holder's id or owner is among its arguments.
 * - The lock key expires together with its last holder.
 * - Every key has an expiry, and only queueKey and standbyKey outlast the lock key. There is one exception: if
 *   something else has deleted the lock key, the remaining keys may stay until they expire.
 * - The records of former holders do not pile up in acquiredKey.
 *
 * About weights:
 *
 * - The total in the lock key equals the extra permits of the members of holdersKey. There is one exception: once the
 *   last member has expired, the lock key may keep its total during its last millisecond.
 *
 * About a new holder:
 *
 * - The new holder is either the caller of the script or a waiter. For example, if the lock key of a shared lock was
 *   deleted, holdersKey may still list the former holders. Recreating the lock key does not make them holders again.
 * - The weights of all holders add up to no more than the permits in the new holder's id.
 * - The new holder has overtaken no waiter. TRANSFER and RENEW are exempt from this statement, because they continue a
 *   lock that was granted earlier.
 * - During the grace period, only RENEW creates a holder.
 *
 * About waiters:
 *
 * - A waiter that is known to be dead does not get the lock.
 * - A waiter that gets the lock is told so. It is either notified of its reservation, or sent a handoff. A handoff uses
 *   the nonce and the TTL that the waiter stored in standbyKey.
 * - A client that has let a reservation expire gets no further reservation until it polls again.
 * - A waiter that does not get the lock keeps its ticket. It is removed from the queue only in three cases: its client
 *   is dead, its client is unresponsive (see HELPERS), or a sweep finds that it has stopped polling.
 * - A waiter that is evicted because its client is unresponsive is notified. One script notifies at most 1,000 of these
 *   waiters.
 */
export * from './acquire';
export * from './checkHealth';
export * from './inspect';
export * from './release';
export * from './renew';
export * from './transfer';
export { CHANNEL_PREFIX, isSharedValue, RETAINED_MARK, SHARED_VALUE } from './helpers';
export type { GraceReply } from './helpers';
