import { outsideCallerContext } from '../../../util/asyncContext';
import { Backoff } from '../../../util/retry';
import { monotonicNow, sleep } from '../../../util/time';

/** The least time between two rounds, however many faults and redirections ask for one. */
export const MIN_ROUND_INTERVAL_MS = 250;

/** While a primary has failed, a round is due after this time even if nobody asks for one. */
const FAILOVER_POLL_INTERVAL_MS = 700;

/** What the loop needs of its `RoutingTable`. */
export interface Refreshable {
    /** Whether the rounds so far have found no usable slot map. */
    readonly isSearching: boolean;
    /** Whether the slot map names a primary that does not work, and that a failover may replace. */
    readonly hasFailedPrimary: boolean;
    /** Asks a few nodes for the slot map. Never rejects. */
    runRound(): Promise<void>;
    /** No further round is due, until somebody requests one. */
    onRoundsEnded(): void;
}

/**
 * Decides when the client asks for the slot map. It runs one round at a time: on request, with backoff until a map has
 * been found, and regularly while a primary has failed. In a healthy Cluster, the loop does not run.
 */
export class RefreshLoop {
    readonly #routingTable: Refreshable;
    readonly #stopped = new AbortController();
    #isRunning = false;
    #isRequested = false;
    #roundEnd: Promise<void> | undefined;
    #announceRoundEnd: (() => void) | undefined;

    constructor(routingTable: Refreshable) {
        this.#routingTable = routingTable;
    }

    /** Asks for a round that starts after this call. */
    request(): void {
        this.#isRequested = true;
        if (!this.#isRunning) void outsideCallerContext(() => this.#run());
    }

    /** Like {@link request}, and resolves as soon as any round ends, or the loop is stopped. */
    requestAndWait(): Promise<void> {
        if (this.#stopped.signal.aborted) return Promise.resolve();
        this.#roundEnd ??= new Promise((resolve) => (this.#announceRoundEnd = resolve));
        this.request();
        return this.#roundEnd;
    }

    stop(): void {
        this.#stopped.abort();
        this.#announceRoundEnd?.();
    }

    async #run(): Promise<void> {
        const [routingTable, { signal }, backoff] = [this.#routingTable, this.#stopped, new Backoff()];
        let dueAt = -Infinity;
        this.#isRunning = true;
        while (!signal.aborted && (this.#isRequested || routingTable.isSearching || routingTable.hasFailedPrimary)) {
            // A request cannot shorten the backoff, because every call makes one during an outage.
            if (monotonicNow() >= dueAt || (this.#isRequested && !routingTable.isSearching)) {
                this.#isRequested = false;
                await routingTable.runRound();
                this.#announceRoundEnd?.();
                this.#roundEnd = undefined;
                dueAt = monotonicNow() + (routingTable.isSearching ? backoff.nextDelay() : FAILOVER_POLL_INTERVAL_MS);
            }
            await sleep(MIN_ROUND_INTERVAL_MS, signal);
        }
        this.#isRunning = false;
        routingTable.onRoundsEnded();
    }
}
