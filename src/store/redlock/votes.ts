/** One node's response to a request. */
export type Vote<Reply> =
    { readonly kind: 'yes' | 'no'; readonly reply: Reply } | { readonly kind: 'error'; readonly error: Error };

const VOTE_KINDS = ['yes', 'no', 'error'] as const;

/** The votes received so far, by node. */
export type Votes<Node, Reply> = ReadonlyMap<Node, Vote<Reply>>;

/** The smallest majority of this many nodes. */
export function quorumOf(nodeCount: number): number {
    return Math.floor(nodeCount / 2) + 1;
}

export function countVotes(votes: Votes<unknown, unknown>, kind: Vote<unknown>['kind']): number {
    let count = 0;
    for (const vote of votes.values()) if (vote.kind === kind) count += 1;
    return count;
}

/**
 * Whether a majority has given the same kind of vote, or all nodes have voted.
 *
 * "No" votes and errors are not added up. For example, one of three nodes votes against a renewal and another fails.
 * The renewal cannot succeed any more, but the third vote still tells whether the lock is definitely lost.
 */
export function isDecided(votes: Votes<unknown, unknown>, nodeCount: number): boolean {
    return votes.size === nodeCount || VOTE_KINDS.some((kind) => countVotes(votes, kind) >= quorumOf(nodeCount));
}

export function errorsOf(votes: Votes<unknown, unknown>): Error[] {
    return [...votes.values()].flatMap((vote) => (vote.kind === 'error' ? [vote.error] : []));
}

/** A request to all nodes. */
interface Ballot<Node, Reply> {
    send(node: Node): Promise<Reply>;
    isYes(reply: Reply): boolean;
    /** The nodes whose votes are awaited even if the outcome is already decided. */
    readonly requiredNodes?: readonly Node[];
    /**
     * Whether a node is probably down. Its vote is not awaited once a majority of the nodes has replied. For example,
     * with three nodes, one yes and one no end the ballot if the third node is probably down.
     */
    hasFailed?(node: Node): boolean;
}

/** Sends a request to all nodes, and resolves once the outcome is decided and the required nodes have voted. */
export function collectVotes<Node, Reply>(
    nodes: readonly Node[],
    ballot: Ballot<Node, Reply>,
): Promise<Votes<Node, Reply>> {
    return new Promise((resolve) => {
        const votes = new Map<Node, Vote<Reply>>();
        const hasAllAvailableVotes = (): boolean =>
            votes.size - countVotes(votes, 'error') >= quorumOf(nodes.length) &&
            nodes.every((node) => votes.has(node) || ballot.hasFailed?.(node));
        const record = (node: Node, vote: Vote<Reply>): void => {
            votes.set(node, vote);
            const hasRequiredVotes = ballot.requiredNodes?.every((required) => votes.has(required)) ?? true;
            if (hasRequiredVotes && (isDecided(votes, nodes.length) || hasAllAvailableVotes())) resolve(votes);
        };
        for (const node of nodes) {
            ballot.send(node).then(
                (reply) => record(node, { kind: ballot.isYes(reply) ? 'yes' : 'no', reply }),
                (error: Error) => record(node, { kind: 'error', error }),
            );
        }
    });
}
