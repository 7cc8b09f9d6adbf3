import type { FakeRedis } from './FakeRedis';
import type { VirtualTime } from './VirtualTime';

interface LinkOptions {
    readonly time: VirtualTime;
    readonly primary: FakeRedis;
    readonly replica: FakeRedis;
    /** Returns the one-way latency of a message, in milliseconds. */
    readonly latency: () => number;
    /** Called when the replica has applied writes. */
    readonly onApplied: () => void;
    /** Called when the primary has learned of that. */
    readonly onAcknowledged: () => void;
}

/**
 * The asynchronous replication from a primary to its only replica. It ships the whole data set after each write, which
 * has the same effect as shipping the commands, because Redis replicates expiry times as absolute times.
 */
export class ReplicationLink {
    /** The primary's offset up to which the replica has confirmed the writes. Negative until it has synchronized. */
    acknowledgedOffset = -1;
    readonly #options: LinkOptions;
    #sentOffset = -1;
    #lastArrivalAt = 0;

    /** Starts with a full synchronization. */
    constructor(options: LinkOptions) {
        const { primary, replica } = options;
        this.#options = options;
        primary.stats.sync_full += 1;
        primary.onPublish = (...message) => this.#send(() => replica.call('publish', ...message));
        this.propagate();
    }

    /** Sends the writes since the last call, if there were any. */
    propagate(): void {
        const { latency, onAcknowledged, onApplied, primary, replica, time } = this.#options;
        const { offset } = primary;
        if (offset === this.#sentOffset) return;
        this.#sentOffset = offset;
        const snapshot = primary.snapshot();
        const acknowledge = (): void => {
            this.acknowledgedOffset = Math.max(this.acknowledgedOffset, offset);
            onAcknowledged();
        };
        this.#send(() => {
            replica.load(snapshot);
            onApplied();
            time.after(latency(), acknowledge, null);
        });
    }

    /** Makes the replica lag: nothing that is sent from now on arrives before the delay has passed. */
    delay(delayMs: number): void {
        this.#lastArrivalAt = Math.max(this.#lastArrivalAt, this.#options.time.now + delayMs);
    }

    #send(receive: () => void): void {
        const { latency, replica, time } = this.#options;
        this.delay(latency());
        const arrive = (): void => {
            // After its promotion, the replica discards what was still in flight.
            if (!replica.isReplica) return;
            replica.stats.total_net_repl_input_bytes += 1;
            receive();
        };
        time.at(this.#lastArrivalAt, arrive, null);
    }
}
