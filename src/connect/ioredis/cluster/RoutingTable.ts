import { formatAddress, type HostPort } from '../../../config/Endpoint';
import { shuffled } from '../../../util/shuffled';
import { monotonicNow, waitAtMost } from '../../../util/time';
import type { ConnectionWarning } from '../../ConnectionWarning';
import type { ClientEvents, Fault } from '../clientEvents';
import { ClusterNode, type NodeOwner } from './ClusterNode';
import type { Dialer } from './Dialer';
import { hashSlotOf } from './hashSlots';
import { MapSearch, type SearchOwner } from './MapSearch';
import { MIN_ROUND_INTERVAL_MS, RefreshLoop, type Refreshable } from './RefreshLoop';
import { SearchConnections } from './SearchConnections';
import { SlotMap } from './SlotMap';
import { isOurCluster, type KnownCluster } from './trustPolicy';

/** How long a request waits for a newer slot map: until the next round starts, and then for a few nodes to answer. */
const MAX_REFRESH_WAIT_MS = MIN_ROUND_INTERVAL_MS + 500;

interface RoutingTableEvents extends ClientEvents, Pick<NodeOwner, 'refreshCredentials'> {
    /** A slot map has been read. It may equal the previous one. */
    onRefreshed(): void;
    /** Our Cluster is gone, and the client has followed its seeds to an unrelated Cluster. */
    onClusterReplaced(): void;
}

/**
 * Knows which node serves each hash slot, and reports the primaries that are lost.
 *
 * A failure never changes the slot map. Only a newer map from a {@link MapSearch} does, so the client cannot forget its
 * way back into the Cluster, however long an outage lasts.
 */
export class RoutingTable implements NodeOwner, SearchOwner, Refreshable {
    readonly searchConnections: SearchConnections;
    readonly #dialer: Dialer;
    readonly #events: RoutingTableEvents;
    readonly #loop = new RefreshLoop(this);
    /** The primaries, and the targets of recent redirections, by address. */
    readonly #nodes = new Map<string, ClusterNode>();
    /** What MOVED replies have said since the map was requested, by slot. */
    readonly #moves = new Map<number, { readonly target: ClusterNode; readonly notedAt: number }>();
    /** The seeds, and the IP addresses to which their names have led. */
    readonly #seedAliases: Set<string>;
    /** Every address that a node has had. We may learn where a seed leads only after its node has left the map. */
    readonly #nodeAddresses = new Set<string>();
    #map = SlotMap.EMPTY;
    #search: MapSearch | undefined;
    #isClosed = false;

    constructor(dialer: Dialer, events: RoutingTableEvents) {
        this.searchConnections = new SearchConnections(dialer);
        this.#dialer = dialer;
        this.#events = events;
        this.#seedAliases = dialer.seedAddresses;
    }

    get map(): SlotMap {
        return this.#map;
    }

    get known(): KnownCluster {
        const hasNodeAsSeed = [...this.#seedAliases].some((address) => this.#nodeAddresses.has(address));
        return { map: this.#map, seedAddresses: this.#dialer.seedAddresses, hasNodeAsSeed };
    }

    get isSearching(): boolean {
        return this.#search !== undefined;
    }

    get hasFailedPrimary(): boolean {
        return this.primaries().some(({ health }) => health !== 'working');
    }

    nodes(): ClusterNode[] {
        return [...this.#nodes.values()];
    }

    primaries(): ClusterNode[] {
        const targets = this.#moveTargets();
        return this.nodes().filter((node) => this.#map.primaries.has(node.address) || targets.has(node));
    }

    /** Returns a random primary, and if possible one that works. */
    anyPrimary(): ClusterNode | undefined {
        const primaries = shuffled(this.primaries());
        return primaries.find(({ health }) => health === 'working') ?? primaries[0];
    }

    ownerOf(slot: number): ClusterNode | undefined {
        return this.#moves.get(slot)?.target ?? this.#nodes.get(this.#map.owners[slot] ?? '');
    }

    findNode(hostPort: HostPort): ClusterNode | undefined {
        return this.#nodes.get(formatAddress(hostPort));
    }

    isUnreachablePrimary(hostPort: HostPort): boolean {
        return this.#map.primaries.has(formatAddress(hostPort)) && this.findNode(hostPort)?.health === 'unreachable';
    }

    /** The node need not be in the slot map, because a new node has no slots yet. */
    findOrAddNode(hostPort: HostPort): ClusterNode {
        const node = this.findNode(hostPort) ?? new ClusterNode(hostPort, this.#dialer, this);
        this.#nodes.set(node.address, node);
        return node;
    }

    noteMoved(slot: number, target: ClusterNode): void {
        this.#moves.set(slot, { target, notedAt: monotonicNow() });
        this.requestRefresh();
    }

    requestRefresh(): void {
        this.#loop.request();
    }

    refreshCredentials(): Promise<void> {
        return this.#events.refreshCredentials();
    }

    /** Waits for one attempt to read the slot map, but only briefly if there is an earlier map. Never rejects. */
    waitForRefresh(): Promise<void> {
        const round = this.#loop.requestAndWait();
        return this.#map.isEmpty ? round : waitAtMost(round, MAX_REFRESH_WAIT_MS);
    }

    close(): void {
        this.#isClosed = true;
        this.#loop.stop();
        this.#dialer.close();
        this.searchConnections.clear();
        for (const node of this.nodes()) node.close();
    }

    async runRound(): Promise<void> {
        this.#search ??= new MapSearch(this.#knownNodesByPreference(), this.#dialer, this);
        await this.#search.runRound();
        // Nobody else checks a primary that failed while the client was opening, so the rounds would never stop.
        for (const node of this.primaries()) if (node.health !== 'working') node.suspect();
    }

    onRoundsEnded(): void {
        this.searchConnections.clear();
    }

    onSeedReached(address: string): void {
        this.#seedAliases.add(address);
    }

    onSeedsFailed(fault: Fault): void {
        this.#events.onError(fault);
    }

    onMapFound(found: SlotMap, askedAt: number): void {
        this.#search = undefined;
        if (this.#isClosed) return;
        const [previous, previousNodes] = [this.#map, this.nodes()];
        const isReplaced = !previous.isEmpty && !isOurCluster(this.known, found);
        const isWorking = (address: string): boolean => this.#nodes.get(address)?.health === 'working';
        this.#map = isReplaced ? found : found.completedBy(previous, isWorking);
        for (const address of found.nodeAddresses) this.#nodeAddresses.add(address);
        for (const [slot, { notedAt }] of this.#moves) if (isReplaced || notedAt <= askedAt) this.#moves.delete(slot);

        const primaries = new Set(this.primaries());
        for (const node of previousNodes) {
            if (!isReplaced && (primaries.has(node) || this.#mayFinishRequests(node, previous))) continue;
            node.close();
            this.#nodes.delete(node.address);
        }
        for (const hostPort of this.#map.primaries.values()) this.findOrAddNode(hostPort);

        if (isReplaced) this.#events.onClusterReplaced();
        this.#reportMovedSlots(previous, previousNodes, isReplaced);
        this.#events.onRefreshed();
    }

    onConnected(presented: SlotMap): void {
        // For example, the node has restarted as a replica. An idle client would get no MOVED reply that says so.
        if (!presented.hasSameOwnersAs(this.#map) || !presented.hasSameMembersAs(this.#map)) this.requestRefresh();
        this.#events.onReady();
    }

    onLost(node: ClusterNode, error: unknown, wasIdle: boolean): void {
        const fault = { address: node.address, error };
        this.#events.onError(fault);
        if (!this.primaries().includes(node)) return;
        const servedKey = (key: string): boolean => this.ownerOf(hashSlotOf(key)) === node;
        this.#events.onPrimaryLost(fault, { lastSeenAt: node.lastSeenAt, servedKey }, wasIdle);
    }

    onWarning(warning: ConnectionWarning): void {
        this.#events.onWarning(warning);
    }

    #moveTargets(): Set<ClusterNode> {
        return new Set([...this.#moves.values()].map(({ target }) => target));
    }

    /**
     * Returns the known nodes in the order in which a search asks them. The target of a MOVED reply is the first to know
     * of a change, and a connected primary costs no new connection. Nodes that have failed come last.
     */
    #knownNodesByPreference(): HostPort[] {
        const [primaries, targets] = [shuffled(this.primaries()), this.#moveTargets()];
        const working = primaries.filter(({ health }) => health === 'working');
        const preferred = new Set([
            ...working.filter((node) => targets.has(node)),
            ...working.filter((node) => node.socket() !== undefined),
            ...working.filter(({ address }) => this.searchConnections.has(address)),
            ...working,
        ]);
        const replicas = shuffled(this.#map.members)
            .filter(([address]) => primaries.every((primary) => primary.address !== address))
            .map(([, hostPort]) => ({ hostPort }));
        const failed = primaries.filter((node) => !preferred.has(node));
        return [...preferred, ...replicas, ...failed].map(({ hostPort }) => hostPort);
    }

    /**
     * A working node without slots, such as the target of an ASK reply, may finish its requests. A later refresh closes
     * it. But a former primary has probably died, unless it is still connected and has become a replica.
     */
    #mayFinishRequests(node: ClusterNode, previous: SlotMap): boolean {
        if (!node.isBusy || node.health !== 'working') return false;
        if (!previous.primaries.has(node.address)) return true;
        return node.socket() !== undefined && this.#map.members.has(node.address);
    }

    #reportMovedSlots({ owners }: SlotMap, previousNodes: readonly ClusterNode[], isReplaced: boolean): void {
        const hasMoved = (slot: number): boolean => isReplaced || owners[slot] !== this.#map.owners[slot];
        const formerOwners = new Set(owners.filter((_, slot) => hasMoved(slot)));
        for (const { address, lastSeenAt } of previousNodes.filter((node) => formerOwners.has(node.address))) {
            const error = new Error('hash slots have moved to another node');
            const servedKey = (key: string): boolean =>
                owners[hashSlotOf(key)] === address && hasMoved(hashSlotOf(key));
            this.#events.onPrimaryLost({ address, error }, { lastSeenAt, servedKey }, false);
        }
        // The successors are known, so those outages can end at once.
        if (formerOwners.size > 0) this.#events.onReady();
    }
}
