/*
 * Decides which servers belong to our Cluster, and whose slot map the client uses. It does no I/O and reads no clock.
 *
 * An address proves nothing: when a node dies, a node of another Cluster can get its address. A client that took locks
 * there would no longer exclude the other clients. So the client recognizes its Cluster by the ids of the nodes.
 *
 * The seeds, which are the configured addresses, are the exception. They define our Cluster when the client opens, and
 * an operator may replace the Cluster behind them later.
 */
import { isIP } from 'node:net';
import { isAccessDenied, isBusyReply, isReplyError } from '../../failures';
import type { Fault } from '../clientEvents';
import type { SlotMap } from './SlotMap';

/** What the client knows about its Cluster. */
export interface KnownCluster {
    readonly map: SlotMap;
    /** The addresses of the seeds, both as configured and as resolved. */
    readonly seedAddresses: ReadonlySet<string>;
    /** Whether a seed has been the address of a node. Unlike that of a service, it can pass to another Cluster. */
    readonly hasNodeAsSeed: boolean;
}

/** A node's slot map, and whether the node says that its Cluster is up. */
export interface View {
    readonly kind: 'up' | 'down';
    readonly map: SlotMap;
    /** For a seed, the IP address and port to which it has led. */
    readonly reachedAt?: string;
}

/** The result of asking one address for its view. */
export type Answer = View | { readonly kind: 'failed'; readonly fault: Fault };

/** One entry for each known node and for each seed. An entry is undefined if that address has not been asked. */
interface Answers {
    readonly ofNodes: readonly (Answer | undefined)[];
    readonly ofSeeds: readonly (Answer | undefined)[];
}

/**
 * Whether a server that presents this slot map belongs to our Cluster. One common node id is enough, because all the
 * other nodes may have been replaced since we read our map.
 */
export function isOurCluster({ map: ours, seedAddresses }: KnownCluster, presented: SlotMap): boolean {
    if ([...presented.nodeIds].some((id) => ours.nodeIds.has(id))) return true;
    // Some proxies announce no ids, and their Clusters cannot be told apart.
    if (ours.nodeIds.size === 0 && presented.nodeIds.size === 0) return true;
    // A managed service can present its endpoint as the only primary, and each proxy behind it can make up its own id.
    // Such an endpoint is a seed or a host name.
    if (ours.primaries.size !== 1 || !presented.hasSameMembersAs(ours)) return false;
    return [...ours.primaries].every(([address, { host }]) => !isIP(host) || seedAddresses.has(address));
}

/**
 * Chooses among the answers of the seeds while the client has no map. The map of a Cluster that is down is better than
 * none, because requests can then report that state. A refusal, such as a wrong password, explains more than silence.
 */
export function chooseFirstAnswer(answers: readonly Answer[]): Answer | undefined {
    return (
        answers.find(({ kind }) => kind === 'up') ??
        answers.find(({ kind }) => kind === 'down') ??
        answers.find((answer) => answer.kind === 'failed' && isReplyError(answer.fault.error)) ??
        answers[0]
    );
}

/**
 * Returns the map of an answer if the client may use it without asking anybody else. The node must say that its Cluster
 * is up, because a node that is cut off from the others never learns of a failover.
 */
export function nextMapFrom(known: KnownCluster, answer: Answer | undefined): SlotMap | undefined {
    if (answer?.kind !== 'up') return undefined;
    return known.map.isEmpty || isOurCluster(known, answer.map) ? answer.map : undefined;
}

/**
 * Returns the map of an unrelated Cluster if the answers show that it has replaced ours. All of these must be true:
 *
 * - No node says that our Cluster is up. That alone proves nothing, because it also happens in an ordinary failover.
 * - More seeds lead to the other Cluster than to ours, and the other Cluster is up.
 * - At most half of the known nodes remain. If a single reused address could explain the seeds, no node may remain.
 */
export function findReplacement(known: KnownCluster, { ofNodes, ofSeeds }: Answers): SlotMap | undefined {
    if ([...ofNodes, ...ofSeeds].some((answer) => nextMapFrom(known, answer))) return undefined;

    const views = ofSeeds.filter((answer): answer is View => answer?.kind === 'up');
    // Two names for one address have only one vote.
    const candidates = [...new Map(views.map(({ reachedAt, map }, index) => [reachedAt ?? index, map])).values()];
    const votesFor = (map: SlotMap): number =>
        candidates.filter((other) => isOurCluster({ ...known, map }, other)).length;
    const [winner] = [...candidates].sort((a, b) => votesFor(b) - votesFor(a));
    const countOurs = (answers: Answers['ofNodes']): number =>
        answers.filter((answer) => mayBeOurs(known, answer)).length;
    if (winner === undefined || votesFor(winner) <= countOurs(ofSeeds)) return undefined;

    const mayBeReusedAddress = known.hasNodeAsSeed && votesFor(winner) === 1;
    if (!mayBeReusedAddress) return countOurs(ofNodes) <= ofNodes.length / 2 ? winner : undefined;
    // One server that denies us access may belong to somebody else. If half do, our own credentials are probably wrong.
    const denials = ofNodes.filter((answer) => answer?.kind === 'failed' && isAccessDenied(answer.fault.error));
    return countOurs(ofNodes) === 0 && denials.length < ofNodes.length / 2 ? winner : undefined;
}

/** A server that is too busy to show its map, for example because it is loading its data, does not count as gone. */
function mayBeOurs(known: KnownCluster, answer: Answer | undefined): boolean {
    if (answer === undefined) return false;
    return answer.kind === 'failed' ? isBusyReply(answer.fault.error) : isOurCluster(known, answer.map);
}
