/**
 * States whether mutual exclusion survives a restart and a failover. The full conditions are in
 * docs/guarantees.md#restart-and-failover.
 */
import type { Settings } from '../../config/settings';
import { error, ok, warning, type Verdict } from './Finding';
import { isWritableReplica, type Observations, type PrimaryObservation } from './observe';

/** Begins each advice to set `options.grace_period` or `options.replicas`, which many services do not need. */
const IF_NEEDED =
    'If some work checks no fencing token, and a second holder is worse than a pause ' +
    '(see docs/guarantees.md#which-option-to-set),';

const FORMER_PRIMARY_DEFINITION =
    'A former primary is a server that has already been the primary since it last started.';

/**
 * Follows each advice to set `options.replicas`. INFO shows only the connected replicas, so the true number may be
 * higher than the one that these checks see.
 */
const REPLICAS_CAVEATS =
    'Count every replica, including those that are down. ' +
    'The option turns on a grace period, which no ttl or minHoldTime may exceed, and locking stops while a replica is down. ' +
    'A replica that is promoted for the first time may grant locks alone. ' +
    'But if a crash promotes a former primary, all locking stops until the crashed server is back. ' +
    FORMER_PRIMARY_DEFINITION;

const ONE_WRITABLE_SERVER_PAGE = 'docs/guarantees.md#one-writable-server-for-each-key';

export function checkRestart({ settings, primaries }: Observations): Verdict[] {
    if (primaries.length === 0) return [];
    if (settings.grace_period > 0) {
        // A writable replica admits a second holder even without a restart. checkFailover reports that error.
        if (primaries.some(isWritableReplica)) return [];
        return [
            ok(
                `Mutual exclusion survives one restart, if all clients use this grace period (${settings.grace_period} ms).`,
            ),
        ];
    }
    return [warning('A lock can have two holders after a restart that loses data.', gracePeriodRemedy(settings))];
}

function gracePeriodRemedy({ ttl }: Settings): string {
    return (
        `${IF_NEEDED} set options.grace_period on all clients. ` +
        `It must cover options.ttl (now ${ttl}), and the ttl and minHoldTime of every call.`
    );
}

export function checkFailover(observations: Observations): Verdict[] {
    const { settings, primaries } = observations;
    if (primaries.length === 0) return [];
    const writableReplicas = primaries.filter(isWritableReplica);
    if (writableReplicas.length > 0) return judgeWritableReplicas(writableReplicas, observations);
    if (settings.topology === 'redlock') return judgeRedlock(observations);

    // options.replicas applies to every primary of a Cluster. If their numbers of replicas differ, no value fits all.
    const counts = primaries.flatMap((primary) => connectedReplicas(primary) ?? []);
    if (settings.replicas === 0 && new Set(counts).size > 1) {
        return [
            warning(
                `The primaries have ${counts.join(', ')} replicas, and a lock can have two holders after a failover.`,
                `${IF_NEEDED} give every primary the same number of replicas, and set options.replicas to that number. ${REPLICAS_CAVEATS}`,
            ),
        ];
    }
    return primaries.flatMap((primary) => [judgeReplication(primary, settings), ...judgeDemotion(primary)]);
}

function judgeWritableReplicas(replicas: readonly PrimaryObservation[], observations: Observations): Verdict[] {
    const isRedlock = observations.settings.topology === 'redlock';
    const requirement = isRedlock
        ? 'Each Redlock node must be an independent server'
        : 'The address must lead to a single primary, with replica-read-only yes and without active-active replication';
    const errors = replicas.map(({ address }) =>
        error(
            `${address} is a replica that accepts writes, so it can grant a lock that another server has granted too.`,
            `${requirement} (see ${ONE_WRITABLE_SERVER_PAGE}). ` +
                'If you must change an address, stop all clients first (see docs/operations.md#changing-the-keys-or-the-server).',
        ),
    );
    const otherProblems = isRedlock ? judgeRedlock(observations).filter(({ status }) => status !== 'ok') : [];
    return [...errors, ...otherProblems];
}

/** Warns of a primary that a failover would turn into a writable replica. */
function judgeDemotion({ address, replicaReadOnly }: PrimaryObservation): Verdict[] {
    if (replicaReadOnly !== 'no') return [];
    return [
        warning(
            `${address} has replica-read-only set to no, so open clients stay on it after a failover has made it a replica. ` +
                'Without options.replicas, a lock can then have two holders. With options.replicas, those clients cannot lock.',
            `Locks need replica-read-only yes on the primary and on every replica (see ${ONE_WRITABLE_SERVER_PAGE}).`,
        ),
    ];
}

function judgeRedlock({ primaries, connections }: Observations): Verdict[] {
    const duplicates = addressesOfSameServer(primaries);
    if (duplicates.length > 0) {
        return duplicates.map((addresses) =>
            error(
                `The Redlock nodes ${addresses.join(', ')} have the same run_id, so they are one server. ` +
                    'Its vote counts more than once, so a lock can have two holders.',
                'Give each node an independent server.',
            ),
        );
    }
    const replicated = primaries.filter((primary) => (connectedReplicas(primary) ?? 0) > 0);
    if (replicated.length > 0) {
        return replicated.map(({ address }) =>
            warning(
                `Redlock node ${address} has a replica, which could be promoted without the node's locks and grant them a second time.`,
                'Run Redlock nodes without replicas.',
            ),
        );
    }
    const tolerated = Math.floor((connections.length - 1) / 2);
    return [
        ok(`Redlock needs no failover, and tolerates the loss of ${tolerated} of its ${connections.length} nodes.`),
    ];
}

/** Returns each group of addresses that lead to one server. A node that does not reveal its `run_id` is in no group. */
function addressesOfSameServer(primaries: readonly PrimaryObservation[]): string[][] {
    const addressesByRunId = new Map<string, string[]>();
    for (const { address, info } of primaries) {
        const runId = info['run_id'];
        if (runId) addressesByRunId.set(runId, [...(addressesByRunId.get(runId) ?? []), address]);
    }
    return [...addressesByRunId.values()].filter((addresses) => addresses.length > 1);
}

function judgeReplication(primary: PrimaryObservation, settings: Settings): Verdict {
    const { address } = primary;
    const { replicas: required, grace_period: gracePeriod } = settings;
    const connected = connectedReplicas(primary);
    if (connected === undefined) {
        return warning(
            `${address} does not report its replicas through INFO, so the effect of a failover is unknown.`,
            `${IF_NEEDED} set options.replicas to the server's number of replicas. ${REPLICAS_CAVEATS}`,
        );
    }

    const state = `${address} has ${connected} connected ${connected === 1 ? 'replica' : 'replicas'}`;
    if (connected > required) {
        return warning(
            `${state} but options.replicas is ${required}, so a lock can have two holders after a failover.`,
            `${IF_NEEDED} set options.replicas to the number of replicas on all clients. ${REPLICAS_CAVEATS}`,
        );
    }
    if (connected < required) {
        return warning(
            `${state} but options.replicas is ${required}, so it normally grants no locks. ` +
                'A newly promoted replica may grant them, but a former primary that is promoted again waits for every replica. ' +
                FORMER_PRIMARY_DEFINITION,
            'Restore the missing replicas, or lower options.replicas if they were removed on purpose.',
        );
    }
    if (connected === 0 && settings.topology === 'sentinel') {
        return warning(
            `${state}, and a lock can have two holders if Sentinel promotes a disconnected replica.`,
            `Restore the replicas. ${IF_NEEDED} set options.replicas to the number of replicas. ${REPLICAS_CAVEATS}`,
        );
    }
    if (connected === 0) {
        return ok(
            `${address} has no connected replicas, so it cannot fail over, unless it has a replica that is down.`,
        );
    }
    if (gracePeriod === 0) {
        return warning(
            `${state}, but there is no grace period. If the primary restarts without its data, the replicas lose their locks too.`,
            gracePeriodRemedy(settings),
        );
    }
    return ok(
        `${state}. Mutual exclusion survives one failover or partition, if all clients use these options ` +
            'and options.replicas counts every replica, including those that are down. ' +
            'Every replica must also replicate directly from the primary.',
    );
}

export function connectedReplicas({ info }: PrimaryObservation): number | undefined {
    return info['connected_slaves'] === undefined ? undefined : Number(info['connected_slaves']);
}
