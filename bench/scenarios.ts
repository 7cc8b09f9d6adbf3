import { onNodes, publishLimit, thisLock, thisLockGivingUp, thisLockWith, toolkitAlgorithm, TTL_MS } from './adapters';
import type { LockAdapter } from './adapters';
import { REDLOCK_NODES } from './deployments';
import type { DeploymentName } from './deployments';
import { redisSemaphore, redlock } from './peers';
import { PROCESS_ADAPTERS, PROCESSES } from './processes';
import {
    contended,
    contendedInProcesses,
    hotKey,
    OVERLOAD,
    overload,
    randomKeyPair,
    starvation,
    uncontended,
    uncontendedMultiKey,
} from './workloads';
import type { Workload } from './workloads';

/** One table of the report. */
export interface Scenario {
    readonly title: string;
    /** Describes the workload and the mechanisms involved. It must hold whatever the figures turn out to be. */
    readonly description: string;
    /** What the figures are, and which direction is better. */
    readonly legend: string;
    readonly deployment: DeploymentName;
    readonly adapters: readonly LockAdapter[];
    readonly ratios: readonly Ratio[];
    readonly workloads: readonly Workload[];
    readonly roundMs: number;
}

/** A row that divides the figures of one adapter by those of another, or by the best of several in each column. */
export interface Ratio {
    readonly of: LockAdapter;
    readonly to: readonly LockAdapter[];
}

const LIBRARIES = [redisSemaphore, redlock];
const OTHER_LOCKS = [...LIBRARIES, toolkitAlgorithm];

const defaultOptions = thisLockWith('default options', {});
const withGracePeriod = thisLockWith('`options.grace_period`', { 'options.grace_period': TTL_MS });
const withReplica = thisLockWith('`options.replicas: 1`', { 'options.replicas': 1 });

const SHORTER_TIMEOUT_MS = OVERLOAD.deadlineMs - 50;
/** As the recipe recommends. */
const MAX_WAITERS = OVERLOAD.deadlineMs / OVERLOAD.workMs / 2;

const CONTENTION_LEGEND = 'More grants per second are better; in the other columns, lower is better.';
const THROUGHPUT_LEGEND = 'Acquire-and-release cycles per second; higher is better.';

export const SCENARIOS = {
    contended: {
        title: 'One contended key',
        description: `50 callers compete for one key across a simulated network. Each holds the lock for 5 ms, releases \
it and requests it again. This lock serves its waiters in FIFO order. The other locks poll, and the first request to \
arrive after a release wins. The PUBLISH limit is a reference, not a lock: it keeps its queue in local memory and wakes \
the next waiter with one \`PUBLISH\`, the least that a handoff through Redis can cost.`,
        legend: CONTENTION_LEGEND,
        deployment: 'network',
        adapters: [thisLock, ...OTHER_LOCKS, publishLimit],
        ratios: [
            { of: thisLock, to: OTHER_LOCKS },
            { of: thisLock, to: [publishLimit] },
        ],
        workloads: [contended(50, 5, (client) => client.acquire('contended'))],
        roundMs: 2500,
    },
    processes: {
        title: 'One contended key, from separate processes',
        description: `The same 50 callers, divided among ${PROCESSES} processes with one client each.`,
        legend: CONTENTION_LEGEND,
        deployment: 'network',
        adapters: PROCESS_ADAPTERS,
        ratios: [{ of: thisLock, to: LIBRARIES }],
        workloads: [contendedInProcesses(50, 5)],
        roundMs: 2500,
    },
    hotKey: {
        title: 'Hot key with an empty critical section',
        description: `50 callers on loopback release one key as soon as they get it, and request it again. In a fair \
lock every grant is then a handoff, whereas a polling lock lets the previous holder take the key straight back. A caller \
is served if it gets the lock at least once in the round.`,
        legend: 'Higher is better.',
        deployment: 'loopback',
        adapters: [thisLock, ...OTHER_LOCKS],
        ratios: [{ of: thisLock, to: OTHER_LOCKS }],
        workloads: [hotKey(50)],
        roundMs: 1000,
    },
    overload: {
        title: 'Overload',
        description: `One key of this lock gets ${OVERLOAD.factor} times the requests that it can serve. Each round first \
measures its capacity with ${OVERLOAD.capacityCallers} callers that never give up. Requests then arrive evenly, \
whether or not earlier ones have been served. Each needs the lock for ${OVERLOAD.workMs} ms, and has a signal that aborts \
${OVERLOAD.deadlineMs} ms after its arrival. The work stops when that signal aborts, as in \
[Cancel a wait](recipes.md#cancel-a-wait). The rows differ in the options that end the wait.`,
        legend: 'More completed critical sections are better. One that starts but misses its deadline is wasted work.',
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
        roundMs: 1500,
    },
    transfers: {
        title: 'Two random keys of 20',
        description: `50 callers each lock two random keys out of 20 for 5 ms, like transfers between accounts. This \
lock queues for each key. redlock takes both keys or neither, and polls. redis-semaphore has no multi-key lock, so the \
benchmark takes its mutexes one at a time in sorted order.`,
        legend: CONTENTION_LEGEND,
        deployment: 'network',
        adapters: [thisLock, ...LIBRARIES],
        ratios: [{ of: thisLock, to: LIBRARIES }],
        workloads: [contended(50, 5, (client) => client.acquireAll(randomKeyPair(20)))],
        roundMs: 2000,
    },
    starvation: {
        title: 'A 10-key caller among single-key callers',
        description: `40 callers each lock a random key out of 10 for 5 ms, while one more caller locks all 10 for 5 ms. \
If it has no grants, it starved until the others stopped at the end of the round.`,
        legend: 'More grants per second and a shorter wait are better.',
        deployment: 'network',
        adapters: [thisLock, ...LIBRARIES],
        ratios: [],
        workloads: [starvation(10, 40, 5)],
        roundMs: 2000,
    },
    freeKeys: {
        title: 'Several free keys',
        description: `One caller locks a set of free keys and releases them. This lock runs one script per key, so that \
the keys may be in different Cluster slots. redlock locks all keys in one script, which in a Cluster requires them to \
share a slot.`,
        legend: 'Round trips per acquire-and-release cycle: its duration divided by that of a `PING`. Lower is better.',
        deployment: 'network',
        adapters: [thisLock, redlock],
        ratios: [{ of: thisLock, to: [redlock] }],
        workloads: [2, 100].map(uncontendedMultiKey),
        roundMs: 1000,
    },
    uncontended: {
        title: 'Uncontended locks',
        description: `Concurrent callers on loopback share one client. Each acquires a key that no other caller wants, \
and releases it immediately. The toolkit algorithm then sends only the two commands that any Redis lock needs. This lock \
also checks the wait queue and issues a fencing token, and it batches socket writes under load.`,
        legend: THROUGHPUT_LEGEND,
        deployment: 'loopback',
        adapters: [thisLock, ...OTHER_LOCKS],
        ratios: [{ of: thisLock, to: OTHER_LOCKS }],
        workloads: [1, 100].map(uncontended),
        roundMs: 1000,
    },
    failover: {
        title: 'Failover options',
        description: `Uncontended locks on a primary with one replica on the same machine. With \
\`options.grace_period\`, each acquisition also reads the server's uptime. \`options.replicas\` implies a grace period, \
and each acquisition also waits for the replica, so in production add the round trip between primary and replica. See \
[Guarantees](guarantees.md) for what the options protect against.`,
        legend: THROUGHPUT_LEGEND,
        deployment: 'replicated',
        adapters: [defaultOptions, withGracePeriod, withReplica],
        ratios: [
            { of: withGracePeriod, to: [defaultOptions] },
            { of: withReplica, to: [defaultOptions] },
        ],
        workloads: [1, 100].map(uncontended),
        roundMs: 1000,
    },
    redlock: {
        title: 'Redlock',
        description: `Uncontended locks on a majority of ${REDLOCK_NODES} independent servers, all on the same machine. \
Every request goes to every node. This lock also checks each node's uptime, and delays a release until the clocks of the \
granting nodes have passed the fencing token.`,
        legend: THROUGHPUT_LEGEND,
        deployment: 'redlock',
        adapters: [thisLock, redlock].map((adapter) => onNodes(REDLOCK_NODES, adapter)),
        ratios: [{ of: thisLock, to: [redlock] }],
        workloads: [1, 100].map(uncontended),
        roundMs: 1000,
    },
} satisfies Record<string, Scenario>;

export type ScenarioName = keyof typeof SCENARIOS;
