import {
    bareLock,
    publishLimit,
    thisLock,
    thisLockGivingUp,
    thisLockWith,
    thisLockWithoutPubSub,
    TTL_MS,
    type IoredisAdapter,
    type LockAdapter,
} from './adapters';
import { REDLOCK_NODES, type DeploymentName } from './deployments';
import { redisSemaphore, redlock } from './peers';
import { PROCESS_ADAPTERS, PROCESSES } from './processes';
import {
    contended,
    contendedInProcesses,
    freePermits,
    hotKey,
    OVERLOAD,
    overload,
    randomArrivals,
    randomKeyPair,
    starvation,
    uncontended,
    uncontendedMultiKey,
    weighted,
    type Workload,
} from './workloads';

/** One table of the report. */
export interface Scenario {
    readonly title: string;
    /** Describes the workload and the mechanisms involved. It must hold whatever the figures turn out to be. */
    readonly description: string;
    /** What the figures are, and which direction is better, unless the page's introduction says so. */
    readonly legend?: string;
    readonly deployment: DeploymentName;
    readonly adapters: readonly LockAdapter[];
    readonly ratios: readonly Ratio[];
    readonly workloads: readonly Workload[];
    /** Odd, so that the median is a measured value. */
    readonly rounds: number;
    /** At least 1 s. A shorter round measures how quickly a lock gets up to speed, and not its steady state. */
    readonly roundMs: number;
    /** For a workload that warms up within each round. */
    readonly skipsWarmUp?: boolean;
}

/** A row that divides the figures of one adapter by those of another, or by the best of several in each column. */
export interface Ratio {
    readonly of: LockAdapter;
    readonly to: readonly LockAdapter[];
    /** What the row calls the adapters in `to`. The default for several adapters is "best other lock". */
    readonly label?: string;
}

const LIBRARIES = [redisSemaphore, redlock];
const OTHER_LOCKS = [...LIBRARIES, bareLock];

const UNCONTENDED_RATIOS: readonly Ratio[] = [
    { of: thisLock, to: withBothSettings(LIBRARIES), label: 'best library' },
    { of: thisLock, to: withBothSettings([bareLock]), label: bareLock.name },
];

const defaultOptions = thisLockWith('default options', {});
const withGracePeriod = thisLockWith('`options.grace_period`', { 'options.grace_period': TTL_MS });
const withReplica = thisLockWith('`options.replicas: 1`', { 'options.replicas': 1 });

const SHORTER_TIMEOUT_MS = OVERLOAD.deadlineMs - 50;
/** Half as many waiters as can be served within the deadline, as the recipe "Shed load on a busy key" recommends. */
const MAX_WAITERS = OVERLOAD.deadlineMs / OVERLOAD.workMs / 2;

export const SCENARIOS = {
    contended: {
        title: 'One contended key',
        description: `50 callers compete for one key across a simulated network. Each caller holds the lock for 5 ms, \
releases it, and requests it again.

This lock serves its waiters in the order of its queue, so they all wait about equally long. The other locks poll, \
and the first request that arrives after a release wins. Some of their callers therefore get the lock at once, while \
others wait for a long time.

The row "PUBLISH limit" is not a distributed lock. It keeps its queue in local memory, and wakes the next waiter with \
one \`PUBLISH\`. It shows the best speed that a lock could reach if every handover to the next holder goes through \
Redis.`,
        deployment: 'network',
        adapters: [thisLock, ...OTHER_LOCKS, publishLimit],
        ratios: [
            { of: thisLock, to: OTHER_LOCKS },
            { of: thisLock, to: [publishLimit] },
        ],
        workloads: [contended(50, 5, (client) => client.acquire('contended'))],
        rounds: 5,
        roundMs: 1000,
    },
    processes: {
        title: 'One contended key, from separate processes',
        description: `The same 50 callers run in ${PROCESSES} processes with one client each, as the instances of a service \
would. This shows whether the previous table depends on the callers sharing one event loop.`,
        deployment: 'network',
        adapters: PROCESS_ADAPTERS,
        ratios: [{ of: thisLock, to: LIBRARIES }],
        workloads: [contendedInProcesses(50, 5)],
        rounds: 3,
        roundMs: 1000,
    },
    fewCallers: {
        title: 'One key with four callers',
        description: `Only four callers compete for the key across the simulated network, and each holds it for 5 ms. \
With so few waiters, polling costs Redis little. This lock still maintains its queue and notifies a waiter for every \
grant.`,
        deployment: 'network',
        adapters: [thisLock, ...OTHER_LOCKS],
        ratios: [{ of: thisLock, to: OTHER_LOCKS }],
        workloads: [contended(4, 5, (client) => client.acquire('few'))],
        rounds: 7,
        roundMs: 1000,
    },
    arrivals: {
        title: 'One key with random arrivals',
        description: `One key on loopback receives 40 requests a second at random times, and each request holds it for \
10 ms. Requests arrive whether or not the earlier ones have been served, so a lock that is slow to pass the key on builds \
a backlog. In the row without pub/sub, the Redis user may use no channel, so the waiters \
[poll](configuration.md#polling), as they do behind Codis or twemproxy.`,
        deployment: 'loopback',
        adapters: [thisLock, thisLockWithoutPubSub, redisSemaphore],
        ratios: [
            { of: thisLock, to: [redisSemaphore] },
            { of: thisLockWithoutPubSub, to: [redisSemaphore] },
        ],
        workloads: [randomArrivals(40, 10)],
        rounds: 3,
        roundMs: 10_000,
    },
    hotKey: {
        title: 'Hot key with an empty critical section',
        description: `50 callers on loopback compete for one key. Each caller releases the lock as soon as it has it, and \
requests it again. This lock passes the key to the next waiter every time. A polling lock lets the previous holder take \
the key straight back, which is quicker but leaves the other callers waiting. A caller counts as served if it gets the \
lock at least once in a round. A polling lock can serve more callers in a longer round.`,
        legend: 'Higher is better in both columns.',
        deployment: 'loopback',
        adapters: [thisLock, ...withBothSettings(OTHER_LOCKS)],
        ratios: [{ of: thisLock, to: withBothSettings(OTHER_LOCKS) }],
        workloads: [hotKey(50)],
        rounds: 3,
        roundMs: 1000,
    },
    overload: {
        title: 'Overload',
        description: `One key receives ${OVERLOAD.factor} times as many requests as it can serve. All rows use this lock, \
and differ in the options that make a request stop waiting. \`signal\` cancels the wait at the request's deadline. \
\`timeout\` ends the wait after that many milliseconds. \`maxWaiters\` turns a request away at once if that many \
others are already waiting.

Each round first measures the capacity of the key, with ${OVERLOAD.capacityCallers} callers that never give up. Requests \
then arrive at even intervals, whether or not the earlier ones have been served. Each request needs the lock for \
${OVERLOAD.workMs} ms, and has a deadline ${OVERLOAD.deadlineMs} ms after its arrival. At the deadline its signal aborts and \
its work stops. A request that gets the lock just before its deadline \
therefore starts its work, but cannot complete it.`,
        legend: 'More completed requests per second are better. A request that starts but does not complete is wasted work.',
        deployment: 'network',
        adapters: [
            thisLockGivingUp('`signal`', (signal) => ({ signal })),
            thisLockGivingUp(`\`timeout: ${OVERLOAD.deadlineMs}\``, () => ({ timeout: OVERLOAD.deadlineMs })),
            thisLockGivingUp(`\`signal\` and \`timeout: ${SHORTER_TIMEOUT_MS}\``, (signal) => ({
                signal,
                timeout: SHORTER_TIMEOUT_MS,
            })),
            thisLockGivingUp(`\`signal\` and \`maxWaiters: ${MAX_WAITERS}\``, (signal) => ({
                signal,
                maxWaiters: MAX_WAITERS,
            })),
        ],
        ratios: [],
        workloads: [overload],
        rounds: 1,
        roundMs: 1500,
        skipsWarmUp: true,
    },
    transfers: {
        title: 'Two random keys of 20',
        description: `50 callers each lock two random keys out of 20 for 5 ms, as a transfer between two accounts would. \
This lock waits in the queue of each key. redlock takes both keys or neither, and polls until both are free. \
redis-semaphore cannot lock several keys in one call, so the benchmark locks them one after the other, in sorted order.`,
        deployment: 'network',
        adapters: [thisLock, ...LIBRARIES],
        ratios: [{ of: thisLock, to: LIBRARIES }],
        workloads: [contended(50, 5, (client) => client.acquireAll(randomKeyPair(20)))],
        rounds: 7,
        roundMs: 1000,
    },
    starvation: {
        title: 'A 10-key caller among single-key callers',
        description: `40 callers each lock one random key out of 10 for 5 ms. One more caller needs all 10 keys at once, \
also for 5 ms, although they are hardly ever free at the same time. If the table shows no grants for that caller, it got \
its keys only when the others stopped at the end of the round.`,
        deployment: 'network',
        adapters: [thisLock, ...LIBRARIES],
        ratios: [],
        workloads: [starvation(10, 40, 5)],
        rounds: 3,
        roundMs: 1000,
    },
    freeKeys: {
        title: 'Several free keys',
        description: `One caller locks several keys that nobody else wants, and releases them. This lock runs one script \
for each key, which allows the keys to be in different Cluster slots. redlock locks all keys in one script, so in a \
Cluster they must share a slot.`,
        legend: `Each figure is the time to acquire and release the keys, divided by the time of a \`PING\`. Lower is better. \
The acquisition and the release each need a round trip, so the ideal is 2.`,
        deployment: 'network',
        adapters: [thisLock, redlock],
        ratios: [{ of: thisLock, to: [redlock] }],
        workloads: [2, 100].map(uncontendedMultiKey),
        rounds: 5,
        roundMs: 1000,
    },
    oneCaller: {
        title: 'One caller across a network',
        description: `One caller acquires a key that nobody else wants across the simulated network, and releases it \
immediately. This is the most common use of a lock. Each of these locks needs one round trip to acquire the key, and \
one to release it. The longer a round trip takes, the less their own work matters.`,
        deployment: 'network',
        adapters: [thisLock, ...OTHER_LOCKS],
        ratios: [
            { of: thisLock, to: LIBRARIES, label: 'best library' },
            { of: thisLock, to: [bareLock] },
        ],
        workloads: [uncontended(1)],
        rounds: 7,
        roundMs: 1000,
    },
    uncontended: {
        title: 'Uncontended locks',
        description: `One or 100 callers share one client on loopback. Each caller acquires a key that nobody else wants, \
and releases it immediately.

Without contention, the bare SET NX does the least that any Redis lock must do: one \`SET\`, and one short \
script to release. This lock sends two requests as well, but both are scripts, which also check the wait queue and \
issue a fencing token. When it has many requests to send, it combines them into fewer socket writes, much as \
auto-pipelining does.`,
        deployment: 'loopback',
        adapters: [thisLock, ...withBothSettings(OTHER_LOCKS)],
        ratios: UNCONTENDED_RATIOS,
        workloads: [1, 100].map(uncontended),
        rounds: 7,
        roundMs: 1000,
    },
    cluster: {
        title: 'Uncontended locks in a Cluster',
        description: `The same callers use a Cluster with three primaries, all on the same machine, and their keys are \
spread over all three. This lock combines its requests into fewer socket writes for each primary separately.`,
        deployment: 'cluster',
        adapters: [thisLock, ...withBothSettings(OTHER_LOCKS)],
        ratios: UNCONTENDED_RATIOS,
        workloads: [1, 100].map(uncontended),
        rounds: 7,
        roundMs: 1000,
    },
    semaphore: {
        title: 'A contended semaphore',
        description: `48 callers compete for 5 permits across the simulated network, and each holds its permit for 5 ms. \
This lock reserves a released permit for the first waiter, and the permit is idle for the round trip in which that \
waiter claims it. The longer a permit is held, the less that round trip matters. redis-semaphore gives the permit to \
whichever caller polls next.`,
        deployment: 'network',
        adapters: [thisLock, redisSemaphore],
        ratios: [{ of: thisLock, to: [redisSemaphore] }],
        workloads: [contended(48, 5, (client) => client.acquirePermits('permits', 5, 1))],
        rounds: 7,
        roundMs: 1000,
    },
    weights: {
        title: 'A semaphore with weights',
        description: `24 callers compete for 16 permits across the simulated network, and hold them for 20 ms. Eight \
callers take 1 permit at a time, eight take 2, and eight take 12. This lock serves them in order, so it leaves permits \
idle until there are enough for a heavy caller. redis-semaphore admits any caller that fits, so light callers can keep \
the heavy ones out.`,
        legend: `"Permits/s" counts each grant with its weight. A caller counts as served if it gets its permits at least \
once in a round. Higher is better in both columns.`,
        deployment: 'network',
        adapters: [thisLock, redisSemaphore],
        ratios: [{ of: thisLock, to: [redisSemaphore] }],
        workloads: [weighted(16, [1, 2, 12], 8, 20)],
        rounds: 5,
        roundMs: 1000,
    },
    freePermits: {
        title: 'Free permits',
        description: `One or 100 callers share one client on loopback, and one semaphore that has permits for all of them. \
Each caller takes a permit and releases it immediately. redis-semaphore updates one sorted set. This lock also checks \
the wait queue, issues a fencing token, and maintains the key that keeps exclusive callers out.`,
        deployment: 'loopback',
        adapters: [thisLock, ...withBothSettings([redisSemaphore])],
        ratios: [{ of: thisLock, to: withBothSettings([redisSemaphore]), label: redisSemaphore.name }],
        workloads: [1, 100].map(freePermits),
        rounds: 7,
        roundMs: 1000,
    },
    failover: {
        title: 'Failover options',
        description: `This table shows what it costs to make this lock \
[survive a restart or a failover](guarantees.md#restart-and-failover). The callers take uncontended locks on a primary \
that has one replica.

With \`options.grace_period\`, each acquisition also reads the uptime of the server. With \`options.replicas\`, it reads \
the uptime and also waits for the replica to confirm the lock. Here the replica runs on the same machine. In production, \
each acquisition takes longer by the round trip between your primary and its replica.`,
        legend: 'The CPU time is that of the primary alone.',
        deployment: 'replicated',
        adapters: [defaultOptions, withGracePeriod, withReplica],
        ratios: [
            { of: withGracePeriod, to: [defaultOptions] },
            { of: withReplica, to: [defaultOptions] },
        ],
        workloads: [1, 100].map(uncontended),
        rounds: 7,
        roundMs: 1000,
    },
    redlock: {
        title: 'Redlock',
        description: `The callers take uncontended locks on ${REDLOCK_NODES} independent servers, all on the same machine. \
Every request goes to every server, and a majority must grant the lock.

This lock runs with \`options.topology: redlock\`, and does two things that the \`redlock\` package does not. It \
checks the uptime of each server, so that a server which has just restarted cannot grant a lock twice. It also makes \
sure that the next holder gets a higher [fencing token](design.md#fencing-tokens-in-redlock), which can delay a release.`,
        deployment: 'redlock',
        adapters: [thisLock, ...withBothSettings([redlock])],
        ratios: [{ of: thisLock, to: withBothSettings([redlock]) }],
        workloads: [1, 100].map(uncontended),
        rounds: 7,
        roundMs: 1000,
    },
} satisfies Record<string, Scenario>;

export type ScenarioName = keyof typeof SCENARIOS;

/** Lists each lock twice: on ordinary connections, and with auto-pipelining. */
function withBothSettings(adapters: readonly IoredisAdapter[]): LockAdapter[] {
    return adapters.flatMap((adapter) => [adapter, adapter.autoPipelined]);
}
