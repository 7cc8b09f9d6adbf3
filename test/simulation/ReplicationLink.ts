import type { FakeServer } from './FakeServer';
import type { Network } from './FakeSocket';

/**
 * The asynchronous replication from a primary to its only replica. It ships the whole data set after each write, which
 * has the same effect as shipping the commands, because Redis replicates expiry times as absolute times.
 */
export class ReplicationLink {
    /** The primary's offset up to which the replica has confirmed the writes. Negative until it has synchronized. */
    acknowledgedOffset = -1;
    readonly replica: FakeServer;
    readonly #network: Network;
    readonly #primary: FakeServer;
    #sentOffset = -1;
    #lastArrivalAt = 0;

    /** Starts with a full synchronization. */
    constructor(network: Network, primary: FakeServer, replica: FakeServer) {
        this.replica = replica;
        this.#network = network;
        this.#primary = primary;
        primary.redis.stats.sync_full += 1;
        primary.redis.onPublish = (...message) => this.#send(() => replica.redis.call('publish', ...message));
        this.propagate();
    }

    /** Sends the writes since the last call, if there were any. */
    propagate(): void {
        const { offset } = this.#primary.redis;
        if (offset === this.#sentOffset) return;
        this.#sentOffset = offset;
        const snapshot = this.#primary.redis.snapshot();
        const acknowledge = (): void => {
            this.acknowledgedOffset = Math.max(this.acknowledgedOffset, offset);
            this.#primary.checkWaits();
        };
        this.#send(() => {
            this.replica.redis.load(snapshot);
            this.#network.observer?.onDataReplaced(this.replica);
            this.#network.time.after(this.#network.latency(0), acknowledge, null);
        });
    }

    /** Makes the replica lag: nothing that is sent from now on arrives before the delay has passed. */
    delay(delayMs: number): void {
        this.#lastArrivalAt = Math.max(this.#lastArrivalAt, this.#network.time.now + delayMs);
    }

    #send(receive: () => void): void {
        this.delay(this.#network.latency(0));
        const arrive = (): void => {
            // After its promotion, the replica discards what was still in flight.
            if (!this.replica.redis.isReplica) return;
            this.replica.redis.stats.total_net_repl_input_bytes += 1;
            receive();
        };
        this.#network.time.at(this.#lastArrivalAt, arrive, null);
    }
}
