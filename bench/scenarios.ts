import {
    onNodes,
    pubSubBaseline,
    toolkitAlgorithm,
    thisLock,
    thisLockGivingUp,
    thisLockWith,
    TTL_MS,
} from './adapters';
import type { LockAdapter } from './adapters';
import type { DeploymentName } from './deployments';
import { redisSemaphore, redlock } from './peers';
import {
    contended,
    handoff,
    hotKey,
    ORDER_TOLERANCE_MS,
    OVERLOAD,
    overload,
    randomKeyPair,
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
    /** Ratios are relative to the first adapter. */
    readonly adapters: readonly LockAdapter[];
    readonly workloads: readonly Workload[];
    /** Odd, so that the median is a measured value. */
    readonly rounds: number;
    readonly roundMs: number;
}

const PEERS = [redisSemaphore, redlock, toolkitAlgorithm];

const SHORTER_TIMEOUT_MS = OVERLOAD.deadlineMs - 50;

const CONTENTION_LEGEND = 'More grants per second are better; in the other columns, lower is better.';
const THROUGHPUT_LEGEND = 'Acquire-and-release cycles per second; higher is better.';

export const SCENARIOS = {
    contended: {
        title: 'Contended lock',
        description: `50 callers compete for one key across a simulated network. Each holds the lock for 5 ms, releases \
it and requests it again. This lock serves its waiters in FIFO order and notifies the next one, so a handoff takes two \
round trips. The other libraries poll, and the first request to arrive after a release wins.`,
        legend: CONTENTION_LEGEND,
        deployment: 'network',
        adapters: [thisLock, ...PEERS],
        workloads: [contended(50, 5, (client) => client.acquire('contended'))],
        rounds: 3,
        roundMs: 7000,
    },
    uncontended: {
        title: 'Uncontended locks',
        description: `Concurrent callers share one client. Each acquires a key that no other caller wants, and releases \
it immediately. The toolkit algorithm is ioredis sending \`SET NX PX\` and then a compare-and-delete script. This lock also \
checks the wait queue and issues a fencing token, and it batches socket writes under load.`,
        legend: THROUGHPUT_LEGEND,
        deployment: 'loopback',
        adapters: [thisLock, ...PEERS],
        workloads: [1, 10, 30, 100, 1000].map(uncontended),
        rounds: 25,
        roundMs: 80,
    },
    handoff: {
        title: 'Handoff latency',
        description: `A constant number of callers wait for one key, and each holder keeps it for 2 to 12 ms. The \
pub/sub baseline is not a lock: it is a single \`PUBLISH\` from one client to another.`,
        legend: 'Median time from a release to the next grant, in ms; lower is better.',
        deployment: 'loopback',
        adapters: [pubSubBaseline, thisLock, ...PEERS],
        workloads: [1, 10, 100, 300].map(handoff),
        rounds: 3,
        roundMs: 300,
    },
    hotKey: {
        title: 'Hot key with an empty critical section',
        description: `100 callers release one key as soon as they get it, and request it again. This is the worst case \
for a fair lock: every grant is a handoff, whereas a polling lock lets the previous holder take the key straight back. A \
grant is in order if no other caller had been waiting over ${ORDER_TOLERANCE_MS} ms longer. A caller is served if it \
gets the lock at least once in the round.`,
        legend: 'Higher is better.',
        deployment: 'loopback',
        adapters: [thisLock, ...PEERS],
        workloads: [hotKey(100)],
        rounds: 3,
        roundMs: 1000,
    },
    multiKey: {
        title: 'Uncontended multi-key locks',
        description: `One caller locks a set of free keys and releases them. This lock runs one script per key, so that \
the keys may be in different Cluster slots: it requests the first key, and then the others in one pipeline. redlock \
locks all keys in one script, which in a Cluster requires them to share a slot. redis-semaphore has no multi-key lock, \
so the benchmark takes its mutexes one at a time in sorted order.`,
        legend: 'Duration of one acquire-and-release cycle, in ms; lower is better.',
        deployment: 'network',
        adapters: [thisLock, redlock, redisSemaphore],
        workloads: [2, 10, 100, 1000].map(uncontendedMultiKey),
        rounds: 3,
        roundMs: 200,
    },
    transfers: {
        title: 'Contended multi-key locks',
        description: `50 callers each lock two random keys out of 20 for 5 ms, like transfers between accounts. This \
lock and redis-semaphore keep the first key while they wait for the second, which blocks other callers of the first \
key. redlock takes both keys or neither, and polls.`,
        legend: CONTENTION_LEGEND,
        deployment: 'network',
        adapters: [thisLock, redlock, redisSemaphore],
        workloads: [contended(50, 5, (client) => client.acquireAll(randomKeyPair(20)))],
        rounds: 3,
        roundMs: 3000,
    },
    overload: {
        title: 'Overload',
        description: `One key of this lock gets ${OVERLOAD.factor} times the requests that it can serve. Each round first \
measures its capacity with ${OVERLOAD.capacityCallers} callers that never give up. Requests then arrive evenly, \
whether or not earlier ones have been served. Each needs the lock for ${OVERLOAD.workMs} ms, and has a signal that aborts \
${OVERLOAD.deadlineMs} ms after its arrival. The work stops when that signal aborts, as in \
[Cancel a wait](recipes.md#cancel-a-wait). The rows differ in the options that end the wait.`,
        legend: 'Critical sections that started, and that completed before their deadline; higher is better.',
        deployment: 'network',
        adapters: [
            thisLockGivingUp('`signal`', (signal) => ({ signal })),
            thisLockGivingUp(`\`timeout: ${OVERLOAD.deadlineMs}\``, () => ({ timeout: OVERLOAD.deadlineMs })),
            thisLockGivingUp(`\`signal\` and \`timeout: ${SHORTER_TIMEOUT_MS}\``, (signal) => ({
                signal,
                timeout: SHORTER_TIMEOUT_MS,
            })),
        ],
        workloads: [overload],
        rounds: 3,
        roundMs: 2000,
    },
    failover: {
        title: 'Failover options',
        description: `Uncontended locks on a primary with one replica on the same machine. With \
\`options.grace_period\`, each acquisition also reads the server's uptime. \`options.replicas\` implies a grace period, \
and each acquisition also waits for the replica, so in production add the round trip between primary and replica. See \
[Guarantees](guarantees.md) for what the options protect against.`,
        legend: THROUGHPUT_LEGEND,
        deployment: 'replicated',
        adapters: [
            thisLockWith('default options', {}),
            thisLockWith('`options.grace_period`', { 'options.grace_period': TTL_MS }),
            thisLockWith('`options.replicas: 1`', { 'options.replicas': 1 }),
        ],
        workloads: [1, 10, 100].map(uncontended),
        rounds: 41,
        roundMs: 60,
    },
    redlock: {
        title: 'Redlock',
        description: `Uncontended locks on a majority of independent servers, all on the same machine. Every request \
goes to every node. This lock also checks each node's uptime, and delays a release until the clocks of the granting \
nodes have passed the fencing token. The toolkit algorithm uses one node.`,
        legend: THROUGHPUT_LEGEND,
        deployment: 'redlock',
        adapters: [toolkitAlgorithm, ...[3, 5].flatMap((nodes) => [onNodes(nodes, thisLock), onNodes(nodes, redlock)])],
        workloads: [1, 10, 100].map(uncontended),
        rounds: 7,
        roundMs: 200,
    },
} satisfies Record<string, Scenario>;

export type ScenarioName = keyof typeof SCENARIOS;
