import type { FakeServer } from './FakeServer';
import type { Ledger, Tenure } from './Ledger';
import { ROUNDING_MS } from './ReportChecker';
import type { Simulator } from './Simulator';

/** One call of `RedisLock.renew`. */
interface Renewal {
    readonly key: string;
    readonly owner: string;
    readonly ttl: number;
    readonly requestedAt: number;
}

/**
 * Checks the results of `RedisLock.renew`, by comparing them with the ledger:
 *
 * - It returns true only if the owner had the exclusive lock during the call. A reservation does not count, and neither
 *   does a released lock that `minHoldTime` retains, or a lock that the renewal itself has created.
 * - After true, the owner keeps the lock for the TTL, unless it is released.
 * - It returns false only if the owner was without the lock at some moment of the call.
 *
 * ReportChecker checks that the owner's lease stays valid, and that the lock can still be resumed.
 */
export class RenewalChecker {
    readonly #simulator: Simulator;
    readonly #ledger: Ledger;
    readonly #reportViolation: (message: string) => void;

    constructor(simulator: Simulator, ledger: Ledger, reportViolation: (message: string) => void) {
        this.#simulator = simulator;
        this.#ledger = ledger;
        this.#reportViolation = reportViolation;
    }

    /** A call of the current machine has just returned true. */
    checkSuccess(renewal: Renewal): void {
        const { key, requestedAt, ttl } = renewal;
        const { replicas, time } = this.#simulator;
        const servers = this.#ledger.serversOf(time.machine, requestedAt);
        const wasHeld = (server: FakeServer, tenure: Tenure): boolean =>
            tenure.renewedByOwnerAt !== tenure.startedAt && this.#heldUntil(server, tenure) >= requestedAt;
        if (!servers.some((server) => this.#tenuresOf(renewal, server).some((tenure) => wasHeld(server, tenure)))) {
            this.#reportViolation(`lock ${key} was renewed for an owner that did not hold it`);
        }
        // Without options.replicas, the new primary need not know what a deposed one has confirmed.
        if (replicas === 0 && servers.some((server) => this.#isDeposed(server))) return;
        const answeredAt = time.now;
        const checkKept = (): void => this.#checkKept(renewal, answeredAt);
        checkKept();
        time.at(requestedAt + ttl, checkKept, null);
    }

    /** A call of the current machine has just returned false. */
    checkRefusal(renewal: Renewal): void {
        const { key, requestedAt } = renewal;
        const { time } = this.#simulator;
        const wasHeldThroughout = (server: FakeServer): boolean => {
            // Follow the lock through its transfers.
            let heldUntil = requestedAt;
            for (const tenure of this.#tenuresOf(renewal, server)) {
                const endsAt = Math.min(tenure.endsAt, tenure.releasedAt);
                if (tenure.grantedAt <= heldUntil) heldUntil = Math.max(heldUntil, endsAt);
            }
            return heldUntil > time.now + ROUNDING_MS;
        };
        // A deposed primary is judged by its own data, which may be stale.
        if (this.#ledger.serversOf(time.machine, requestedAt).every(wasHeldThroughout)) {
            this.#reportViolation(`lock ${key} could not be renewed, although its owner held it`);
        }
    }

    #checkKept(renewal: Renewal, answeredAt: number): void {
        const { key, requestedAt, ttl } = renewal;
        const { replicas, servers } = this.#simulator;
        let keptUntil = answeredAt;
        for (const tenure of servers.flatMap((server) => this.#tenuresOf(renewal, server))) {
            const { endsAt, lostExpiry, releasedAt, startedAt } = tenure;
            if (endsAt < requestedAt || startedAt > keptUntil) continue;
            // As for a lease, only options.replicas keeps the key. A grace period keeps others out, as checked elsewhere.
            if (releasedAt < Infinity || (lostExpiry > 0 && replicas === 0)) return;
            keptUntil = Math.max(keptUntil, endsAt);
        }
        if (keptUntil < requestedAt + ttl) this.#reportViolation(`lock ${key} ended before the TTL of its renewal`);
    }

    /** The tenures in which the owner has had the exclusive lock, and not only a reservation. */
    #tenuresOf({ key, owner }: Renewal, server: FakeServer): Tenure[] {
        return this.#ledger
            .tenures(server, key)
            .filter(({ grantedAt, holder }) => holder?.owner === owner && holder.permits === 1 && grantedAt < Infinity);
    }

    /** Old data can undo a release. */
    #heldUntil(server: FakeServer, { endsAt, holderId, lostExpiry, releasedAt }: Tenure): number {
        return lostExpiry > 0 || this.#ledger.strays(server).has(holderId) ? endsAt : Math.min(endsAt, releasedAt);
    }

    #isDeposed(server: FakeServer): boolean {
        return !this.#simulator.servers.includes(server);
    }
}
