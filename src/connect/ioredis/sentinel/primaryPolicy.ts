/*
 * Decides which server is the primary, from what the Sentinels report. It does no I/O and reads no clock.
 *
 * One Sentinel's word proves nothing. The Sentinel may have missed a failover, or may have restarted from an old
 * configuration file. Its address may also have passed to a Sentinel of another deployment, whose primary has the same
 * name. A client that took locks on the wrong server would no longer exclude the other clients.
 *
 * The Sentinels that monitor one deployment form a group, and list each other as peers. The seeds, which are the
 * configured addresses, decide which group is ours. A process that has just started knows only the seeds, so any other
 * rule could send old and new processes to different primaries.
 */
import { formatAddress, type HostPort } from '../../../config/Endpoint';

/**
 * A Sentinel. Only its id and its address together identify it: addresses are reused, and some Helm charts derive the
 * id from the name of the pod, so that it repeats in each namespace.
 */
interface Member {
    /** Undefined if the Sentinel does not let us read its id. */
    readonly id: string | undefined;
    readonly hostPort: HostPort;
}

/** A Sentinel, as another Sentinel of its group describes it. */
export interface Peer extends Member {
    readonly isConnected: boolean;
}

/** What one Sentinel knows. */
export interface Report extends Member {
    readonly isSeed: boolean;
    readonly primary: HostPort;
    /** Whether the server in `primary` has told the Sentinel that it is in fact a replica. */
    readonly namesReplica: boolean;
    /** The `config-epoch`, which each failover raises. Undefined if the Sentinel does not let us read it. */
    readonly epoch: number | undefined;
    /** Empty if the Sentinel is the only one, has just been created or reset, or does not let us read its peers. */
    readonly peers: readonly Peer[];
    /** Whether the Sentinel has no peers yet, but may find some within seconds, because it was just started or reset. */
    readonly isDiscovering: boolean;
}

/** What the client knows about the Sentinels. */
export interface Knowledge {
    /** The latest report of each Sentinel that has not failed since. The seeds come first, in the configured order. */
    readonly reports: readonly Report[];
    /** The reports that have named the primary to which the client was last connected. See {@link updateWitnesses}. */
    readonly witnesses: readonly Report[];
    /** How many seeds have failed at their latest attempt. */
    readonly failedSeeds: number;
    /** How many seeds have neither answered nor failed so far. */
    readonly pendingSeeds: number;
}

/** Sentinels never forget a dead peer, so their lists can be long. */
const MAX_PEERS_TO_ASK = 10;

/**
 * Returns the server to which the client should connect, or undefined if no Sentinel that may vote has answered.
 *
 * If the vote is tied, the order of the seeds decides, so that all clients choose alike. The next server gets its turn
 * only if a connection fails.
 *
 * @param failed the server at which a connection has last failed
 */
export function choosePrimary(known: Knowledge, failed?: HostPort): HostPort | undefined {
    const winners = vote(known);
    return winners[(winners.findIndex((winner) => isSameHostPort(winner, failed)) + 1) % winners.length];
}

/**
 * Whether the client must end its connection to a server. A connection attempt simply follows the vote. But a working
 * primary has the locks of all clients, so the client leaves it only on one of three kinds of evidence:
 *
 * - A Sentinel has just announced that a failover has replaced this very server.
 * - Another server wins the vote, and has a higher epoch in the group that named ours.
 * - Another server wins the vote, with a majority of Sentinels that have peers, and at an epoch that is not lower.
 *
 * Sentinels that restart from an old file rarely provide any of these. They have no peers if the file names a dead server,
 * and do not count for the majority if it names a replica. After a failover, their epoch is also too low.
 *
 * @param replaced the former primary, if a Sentinel has just announced a failover
 */
export function mustLeave(known: Knowledge, server: HostPort, isWorking: boolean, replaced?: HostPort): boolean {
    if (isSameHostPort(server, replaced)) return true;
    const winners = vote(known);
    if (winners.some((winner) => isSameHostPort(winner, server))) return false;
    return winners.some((winner) => !isWorking || hasHigherEpoch(known, winner) || hasMajority(known, winner, server));
}

/**
 * Whether the client may connect without waiting for slow Sentinels. It must wait if the Sentinels that name the primary
 * reach none of their peers, because they may have missed a failover. It must also wait if the seeds that it has never
 * heard could match their votes.
 */
export function isConclusive(known: Knowledge): boolean {
    const supporters = naming(choosePrimary(known), known.reports);
    const isInformed = supporters.some(reachesPeer);
    return isInformed && supporters.filter(({ isSeed }) => isSeed).length > known.pendingSeeds;
}

/**
 * Whether the client must ask again before it connects, because the vote may turn once some seeds have found their peers.
 * For example, an operator resets all our Sentinels at once. For two seconds, a single stale or foreign Sentinel is then
 * the only one with peers. A client that followed it might never get the evidence that it needs to leave again.
 *
 * A client may always return to its last primary, because these seeds could not have made it leave that server either.
 */
export function isPremature(known: Knowledge, choice: HostPort): boolean {
    if (naming(choice, known.witnesses).length > 0) return false;
    const dissenters = known.reports.filter(
        ({ isSeed, isDiscovering, primary }) => isSeed && isDiscovering && !isSameHostPort(primary, choice),
    );
    const voters = votersOf(known);
    const support = countSentinels(naming(choice, voters));
    // A voter that has missed a failover still names the old primary, but its vote goes to the new one.
    const hasMissedFailover = (voter: Report): boolean =>
        naming(choice, known.reports).some((other) => isSameGroup(voter, other) && epochOf(other) > epochOf(voter));
    const futureVoters = [...dissenters, ...voters.filter((voter) => !hasMissedFailover(voter))];
    return dissenters.some(({ primary }) => countSentinels(naming(primary, futureVoters)) >= support);
}

/**
 * Returns the reports by which the client will recognize the group of its primary. They are the current reports that
 * name the primary, because the ids and addresses of the Sentinels change over time. Earlier witnesses remain while the
 * current reports describe no group, as during a restart of the Sentinels.
 *
 * A witness keeps the highest epoch at which its group has named the primary. SENTINEL REMOVE and MONITOR set the epoch
 * back to 0, and a stale Sentinel would then seem to know of a later failover.
 */
export function updateWitnesses({ reports, witnesses }: Knowledge, primary: HostPort | undefined): Report[] {
    const earlier = naming(primary, witnesses);
    const current = naming(primary, reports).map((report) => {
        const group = earlier.filter((witness) => isSameGroup(report, witness));
        return report.epoch === undefined ? report : { ...report, epoch: highestEpoch([report, ...group]) };
    });
    if (current.length === 0) return earlier;
    return current.some(hasPeers) ? current : [...earlier.filter(hasPeers), ...current];
}

/**
 * Returns the Sentinels that are worth asking: those that name the primary, and their peers. The peers of any other
 * Sentinel may belong to another deployment.
 */
export function sentinelsToAsk(reports: readonly Report[], primary: HostPort | undefined): HostPort[] {
    return naming(primary, reports).flatMap((report) => {
        const connected = report.peers.filter(({ isConnected }) => isConnected);
        // A Sentinel that reaches none of its peers is probably the one that is cut off, so its peers may be alive.
        const peers = (connected.length > 0 ? connected : report.peers).slice(0, MAX_PEERS_TO_ASK);
        return [report, ...peers].map(({ hostPort }) => hostPort);
    });
}

export function isSameHostPort(one: HostPort, other: HostPort | undefined): boolean {
    return one.host === other?.host && one.port === other.port;
}

/**
 * Returns the server with the most votes, or several in a tie. Each voter votes for the primary of its group. The epochs
 * of different groups are not comparable, so the larger group breaks a tie.
 */
function vote(known: Knowledge): HostPort[] {
    const reports = known.reports.map((report) => withFormerPeers(report, known.witnesses));
    const ballots = votersOf({ ...known, reports }).flatMap((voter) => {
        // A member without peers counts only if it knows of a failover that the voter has missed while it was cut off.
        const counts = (member: Report): boolean =>
            hasPeers(member) || (!reachesPeer(voter) && epochOf(member) > epochOf(voter));
        const group = reports.filter((other) => other === voter || (counts(other) && isSameGroup(voter, other)));
        return primariesOf(group).map((primary) => ({ ...voter, primary, groupSize: countSentinels(group) }));
    });
    return distinctPrimaries(highest(mostNamed(ballots), ({ groupSize }) => groupSize));
}

/**
 * After SENTINEL RESET, a Sentinel has no peers for a few seconds, or for as long as the others are down. If it belongs
 * to our group and still names our primary, it must not lose its vote to a stranger in that time.
 */
function withFormerPeers(report: Report, witnesses: readonly Report[]): Report {
    if (hasPeers(report)) return report;
    const witness = naming(report.primary, witnesses).find((other) => hasPeers(other) && isSameGroup(report, other));
    return { ...report, peers: witness?.peers ?? [] };
}

/**
 * The seeds vote. If no seed knows a group, the group of the last primary votes in their place. Sentinels without peers
 * vote only if nobody else can.
 */
function votersOf({ reports, witnesses }: Knowledge): Report[] {
    const seeds = reports.filter(({ isSeed }) => isSeed);
    const lastGroup = reports.filter((report) => witnesses.some((witness) => isSameGroup(report, witness)));
    const electorates = [seeds.filter(hasPeers), lastGroup.filter(hasPeers), seeds, lastGroup];
    return electorates.find((voters) => voters.length > 0) ?? [];
}

/**
 * Within a group, one report with the highest epoch is enough, because the other Sentinels adopt that epoch as soon as
 * they hear of it. At equal epochs, the majority wins.
 */
function primariesOf(group: readonly Report[]): HostPort[] {
    return distinctPrimaries(mostNamed(highest(group, epochOf)));
}

function hasHigherEpoch({ reports, witnesses }: Knowledge, rival: HostPort): boolean {
    return naming(rival, reports).some((report) => {
        const group = witnesses.filter((witness) => isSameGroup(report, witness));
        return group.length > 0 && epochOf(report) > highestEpoch(group);
    });
}

/**
 * A seed without a report counts for our primary. Otherwise, losing contact with two Sentinels would let a wrong third
 * one draw the client away.
 */
function hasMajority(known: Knowledge, rival: HostPort, ours: HostPort): boolean {
    const supporters = naming(rival, known.reports).filter((report) => hasPeers(report) && !report.namesReplica);
    const opponents = countSentinels(naming(ours, known.reports)) + known.failedSeeds + known.pendingSeeds;
    return countSentinels(supporters) > opponents && highestEpoch(supporters) >= highestEpoch(known.witnesses);
}

/** One common member is enough, because the others may have been replaced between the two reports. */
function isSameGroup(one: Report, other: Report): boolean {
    const isMemberOfOther = ({ id, hostPort }: Member): boolean =>
        id !== undefined &&
        [other, ...other.peers].some((member) => member.id === id && isSameHostPort(member.hostPort, hostPort));
    return [one, ...one.peers].some(isMemberOfOther);
}

/**
 * Counts a Sentinel once although several addresses lead to it, such as its name and its IP address. If its id is
 * hidden, its peers identify it, because it lists every member of the group except itself.
 */
function countSentinels(reports: readonly Report[]): number {
    const identityOf = ({ id, hostPort, peers }: Report): string =>
        id ?? (peers.length > 0 ? String(peers.map((peer) => String(peer.id)).sort()) : formatAddress(hostPort));
    return new Set(reports.map(identityOf)).size;
}

/** Returns the reports whose primary is named by the most Sentinels. */
function mostNamed<T extends Report>(reports: readonly T[]): T[] {
    return highest(reports, ({ primary }) => countSentinels(naming(primary, reports)));
}

function naming(primary: HostPort | undefined, reports: readonly Report[]): Report[] {
    return reports.filter((report) => isSameHostPort(report.primary, primary));
}

function distinctPrimaries(reports: readonly Report[]): HostPort[] {
    return [...new Map(reports.map(({ primary }) => [formatAddress(primary), primary])).values()];
}

function hasPeers({ peers }: Report): boolean {
    return peers.length > 0;
}

export function reachesPeer({ peers }: Pick<Report, 'peers'>): boolean {
    return peers.some(({ isConnected }) => isConnected);
}

function epochOf({ epoch = 0 }: Report): number {
    return epoch;
}

function highestEpoch(reports: readonly Report[]): number {
    return Math.max(0, ...reports.map(epochOf));
}

function highest<T>(items: readonly T[], scoreOf: (item: T) => number): T[] {
    const scores = items.map(scoreOf);
    const best = Math.max(...scores);
    return items.filter((_, index) => scores[index] === best);
}
