import { error, ok, warning, type Finding, type Verdict } from './Finding';
import { checkFailover, checkRestart, connectedReplicas } from './guarantees';
import type { Observations } from './observe';

const MAX_CLOCK_SKEW_MS = 1000;
/** The clock skew is derived from a single fencing token, so it describes only the server that issued the token. */
const UNSEEN_CLOCKS = 'This check cannot see the clocks of replicas or other nodes.';

/** Roughly how long it takes to promote a replica and to reconnect, once a crash has been detected. */
const PROMOTION_MS = 2000;
/** A Cluster node may ping a peer only after half of `cluster-node-timeout`, and then waits for the whole timeout. */
const CLUSTER_DETECTION_FACTOR = 1.5;
/** An outage can begin just before a renewal is due, when only two thirds of the TTL are left. */
const TTL_PER_OUTAGE = 1.5;

/** The checks by name, in the order of the report. A check that has nothing to judge returns no verdict. */
const CHECKS: Record<string, (observations: Observations) => Verdict[]> = {
    connection: checkConnections,
    sentinels: checkSentinels,
    prefix: describePrefix,
    locking: checkLocking,
    notifications: checkNotifications,
    clock: checkClock,
    eviction: checkEviction,
    restart: checkRestart,
    failover: (observations) => [...checkFailover(observations), ...checkFailoverTime(observations)],
};

export function runChecks(observations: Observations): Finding[] {
    return Object.entries(CHECKS).flatMap(([check, judge]) =>
        judge(observations).map((verdict) => ({ check, ...verdict })),
    );
}

function checkConnections({ connections, settings }: Observations): Verdict[] {
    return connections.map((connection) =>
        connection.status === 'connected'
            ? ok(`Connected to ${connection.address} (${settings.topology}).`)
            : error(connection.reason),
    );
}

function checkSentinels({ sentinels }: Observations): Verdict[] {
    const verdicts = sentinels.map((sentinel) => {
        const subject = `The Sentinel at ${sentinel.address}`;
        if (sentinel.status === 'failed') return warning(`${subject} names no primary: ${sentinel.reason}`);
        const epoch = sentinel.epoch === undefined ? 'and hides its epoch' : `at epoch ${sentinel.epoch}`;
        return ok(`${subject} names the primary ${sentinel.primary}, ${epoch}.`);
    });
    const primaries = new Set(
        sentinels.flatMap((sentinel) => (sentinel.status === 'answered' ? [sentinel.primary] : [])),
    );
    if (primaries.size <= 1) return verdicts;
    return [
        ...verdicts,
        warning(
            `The Sentinels name different primaries: ${[...primaries].join(', ')}.`,
            'Unless a failover is in progress, repoint the Sentinels that name the wrong server (see docs/runbook.md#outage).',
        ),
    ];
}

/** Only the user knows the right prefix. The double quotes make stray quotes in it visible. */
function describePrefix({ settings: { key_prefix: prefix }, connections }: Observations): Verdict[] {
    if (connections.every(({ status }) => status === 'failed')) return [];
    return [ok(prefix === '' ? 'There is no key prefix.' : `The key prefix is ${JSON.stringify(prefix)}.`)];
}

function checkLocking({ locking, connections }: Observations): Verdict[] {
    if (locking.status === 'works') return [ok('Exclusive and shared locks can be acquired, renewed and released.')];
    const isAlreadyReported = connections.every(({ status }) => status === 'failed');
    return isAlreadyReported ? [] : [error(locking.reason)];
}

function checkNotifications({ connections, settings }: Observations): Verdict[] {
    return connections
        .filter((connection) => connection.status === 'connected')
        .map(({ address, receivesNotifications }) => {
            // A client subscribes on only one node of a Cluster.
            const source = settings.topology === 'cluster' ? 'the Cluster' : address;
            return receivesNotifications
                ? ok(`Waiters receive notifications from ${source}.`)
                : warning(
                      `No notifications arrive from ${source}, so waiters poll instead.`,
                      'Allow SUBSCRIBE, and PUBLISH in scripts, on the channels redis-lock:*. A proxy or a managed service may not support them.',
                  );
        });
}

function checkClock({ locking }: Observations): Verdict[] {
    if (locking.status === 'failed') return [];
    const skew = Math.abs(locking.clockSkew);
    if (skew <= MAX_CLOCK_SKEW_MS) return [ok(`The server's clock agrees with this host's. ${UNSEEN_CLOCKS}`)];
    return [
        warning(
            `The server's clock is ${skew} ms ${locking.clockSkew > 0 ? 'ahead of' : 'behind'} this host's. ${UNSEEN_CLOCKS}`,
            'Synchronize both clocks gradually, changing their speed by less than 1%, or locks can expire early. ' +
                'Fencing tokens can go backwards after a failover between unsynchronized servers.',
        ),
    ];
}

function checkEviction({ primaries }: Observations): Verdict[] {
    const remedy =
        'Locks need a server whose maxmemory-policy is noeviction. ' +
        'A cache that needs eviction needs a different server from the locks (see docs/recipes.md#keep-locks-apart-from-a-cache).';
    return primaries.map(({ address, info: { maxmemory, maxmemory_policy: policy } }) => {
        if (policy === 'noeviction') return ok(`${address} never evicts keys.`);
        if (policy === undefined) {
            return warning(`${address} does not report its eviction policy through INFO.`, remedy);
        }
        if (maxmemory === '0') {
            return warning(`${address} will evict locks if it gets a memory limit (${policy}).`, remedy);
        }
        return error(`${address} evicts locks when it reaches maxmemory (${policy}).`, remedy);
    });
}

/** Judges the server that is slowest to detect a crash, because the failover may need its vote. */
function checkFailoverTime({ settings, sentinels, primaries }: Observations): Verdict[] {
    const { topology, ttl, replicas } = settings;
    // A Cluster without replicas cannot fail over, so it has no failover that could be too slow.
    const hasNoReplicas = replicas === 0 && primaries.every((primary) => connectedReplicas(primary) === 0);
    if (topology === 'cluster' && hasNoReplicas) return [];
    const timeouts = [
        ...sentinels.flatMap((sentinel) => (sentinel.status === 'answered' ? (sentinel.downAfterMs ?? []) : [])),
        ...primaries.flatMap(({ nodeTimeoutMs }) => nodeTimeoutMs ?? []),
    ];
    if (timeouts.length === 0) return [];
    const timeoutMs = Math.max(...timeouts);
    const [setting, server, detectionMs] =
        topology === 'cluster'
            ? ['cluster-node-timeout', 'node', Math.ceil(CLUSTER_DETECTION_FACTOR * timeoutMs)]
            : ['down-after-milliseconds', 'Sentinel', timeoutMs];
    const outageMs = detectionMs + PROMOTION_MS;
    const requiredTtl = Math.ceil(TTL_PER_OUTAGE * outageMs);
    if (ttl >= requiredTtl) return [];
    return [
        warning(
            `With ${setting} at ${timeoutMs}, replacing a crashed primary can take about ${outageMs} ms. ` +
                `A lease with a TTL of ${ttl} ms can be lost in that time.`,
            `Lower ${setting} on every ${server} (see docs/topologies.md), or raise options.ttl to ${requiredTtl}. ` +
                `If you set options.grace_period, it must then be at least ${requiredTtl} too. ` +
                'An elected leader and redis-lock run need twice these values.',
        ),
    ];
}
