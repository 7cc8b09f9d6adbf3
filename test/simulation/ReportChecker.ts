import { isLockError, type Lease } from '../../src/index';
import { parseHolderId } from '../../src/store/holderId';
import type { FakeServer } from './FakeServer';
import type { Ledger, Tenure } from './Ledger';
import type { Simulator } from './Simulator';
import type { Machine } from './VirtualTime';

/** One call's interest in its keys, from its start until it has failed or released them. */
export interface Claim {
    readonly machine: Machine | null;
    readonly keys: readonly string[];
    readonly traceId: string | undefined;
    readonly owner: string | undefined;
    readonly isResumption: boolean;
    readonly requestedAt: number;
    /** Infinity while the claim lasts. */
    endedAt: number;
}

/** The deadline of a valid lease on both clocks of its machine, as of the last check. */
interface Deadline {
    readonly machine: Machine | null;
    monotonic: number;
    wallClock: number;
}

/** The wall clock and the expiry times of Redis count whole milliseconds. */
export const ROUNDING_MS = 1;

/**
 * Checks that what the lock tells its callers is true, by comparing it with the ledger:
 *
 * - A valid lease's keys have been in Redis under its id since their grant, and stay there until its deadline.
 * - A lease ends before its deadline, or its release reports a loss, only if Redis no longer had one of its keys.
 * - A call reports contention only if another caller held or had reserved one of its keys.
 */
export class ReportChecker {
    readonly claims: Claim[] = [];
    readonly #simulator: Simulator;
    readonly #ledger: Ledger;
    readonly #reportViolation: (message: string) => void;
    readonly #validLeases = new Map<Lease, Deadline>();
    /** The first lease of each holder id. It has all keys of the lock, whereas a reentrant one may have only some. */
    readonly #grants = new Map<string, { readonly lease: Lease; readonly receivedAt: number }>();
    /** Holder ids that `forceRelease` or `resume` may have removed without telling their leases. */
    readonly #dispossessed = new Set<string>();
    /** Until when a holder id rightly stays in Redis, although the call that acquired it may have ended. */
    readonly #neededUntil = new Map<string, number>();

    constructor(simulator: Simulator, ledger: Ledger, reportViolation: (message: string) => void) {
        this.#simulator = simulator;
        this.#ledger = ledger;
        this.#reportViolation = reportViolation;
    }

    /** Runs a call of the current machine, including its critical section and release, under a new claim. */
    async withClaim<T>(terms: Omit<Claim, 'machine' | 'endedAt'>, call: (claim: Claim) => Promise<T>): Promise<T> {
        const { time } = this.#simulator;
        const claim = { ...terms, machine: time.machine, endedAt: Infinity };
        this.claims.push(claim);
        try {
            return await call(claim);
        } finally {
            claim.endedAt = time.now;
        }
    }

    /** Checks a lease that the current machine has just received, and keeps checking it while it is valid. */
    watch(lease: Lease, minHoldTime = 0): void {
        const deadline = { machine: this.#simulator.time.machine, monotonic: 0, wallClock: 0 };
        if (!this.#grants.has(lease.holderId)) {
            this.#grants.set(lease.holderId, { lease, receivedAt: this.#simulator.time.now });
        }
        this.#validLeases.set(lease, deadline);
        this.#checkLease(lease, deadline);
        // The retention counts from the delivery of the release, which can be arbitrarily late.
        if (minHoldTime > 0) this.#neededUntil.set(lease.holderId, Infinity);
    }

    /** A nested call can keep the lock of its context after that lease has been released. */
    async keepInUse(outer: Lease, nestedCall: Promise<void>): Promise<void> {
        const isRetained = this.#neededUntil.has(outer.holderId);
        this.#neededUntil.set(outer.holderId, Infinity);
        try {
            await nestedCall;
        } finally {
            if (!isRetained) this.#neededUntil.set(outer.holderId, this.#simulator.time.now);
        }
    }

    /** Announces that `forceRelease` or `resume` is about to take the lock from this holder. */
    dispossess(holderId: string): void {
        this.#dispossessed.add(holderId);
    }

    checkLeases(): void {
        for (const [lease, deadline] of this.#validLeases) {
            if (deadline.machine?.isDead) this.#validLeases.delete(lease);
            else this.#simulator.time.runOn(deadline.machine, () => this.#checkLease(lease, deadline));
        }
    }

    /** The lock has reported the loss of a lease whose deadline had not passed. */
    checkLoss({ holderId }: Lease): void {
        const grant = this.#grants.get(holderId);
        if (grant === undefined || this.#dispossessed.has(holderId)) return;
        const { lease, receivedAt } = grant;
        const wasKept = (server: FakeServer, key: string): boolean => {
            const tenure = this.#tenureOf(lease, server, key);
            if (tenure === undefined || this.#isForfeit(lease, server, key)) return false;
            // A Redlock node that has regained the key may have denied a renewal before.
            if (tenure.startedAt > receivedAt) return false;
            return tenure.releasedAt < Infinity || tenure.endsAt > this.#simulator.time.now + ROUNDING_MS;
        };
        if (lease.keys.every((key) => this.#holdsOnMajority((server) => wasKept(server, key)))) {
            this.#reportViolation(`lock ${lease.keys.join()} was reported as lost, but Redis had kept it`);
        }
    }

    /** A call has reported that another caller has the lock. */
    checkContention(claim: Claim): void {
        if (!this.#hadRival(claim)) {
            this.#reportViolation(`lock ${claim.keys.join()} was reported as taken, but no other caller had it`);
        }
    }

    /** `resume` has returned null for a lock that no caller has resumed. */
    checkRefusedResume(claim: Claim, original: Lease): void {
        if (this.#mayHaveForgotten(original.key, claim.owner)) return;
        const isStillHeld = (server: FakeServer): boolean => {
            // Follow the lock through its transfers. After a gap, the same owner can only have a stray reservation.
            let heldUntil = original.fencingToken / 1000 + ROUNDING_MS;
            for (const { endsAt, holderId, startedAt } of this.#ledger.tenures(server, original.key)) {
                if (ownerOf(holderId) === claim.owner && startedAt <= heldUntil) {
                    heldUntil = Math.max(heldUntil, endsAt);
                }
            }
            return heldUntil > this.#simulator.time.now + ROUNDING_MS;
        };
        const servers = this.#ledger.serversOf(claim.machine, claim.requestedAt);
        // A refusal writes nothing, so not even options.replicas can tell that it comes from a deposed primary.
        if (servers.some((server) => !this.#simulator.servers.includes(server))) return;
        // Without options.replicas, a failover can lose a grant and keep the reservation that preceded it.
        const hasOnlyReservation = (server: FakeServer): boolean =>
            server.hasReservation(original.key, original.holderId);
        if (this.#simulator.replicas === 0 && servers.some(hasOnlyReservation)) return;
        if (servers.every(isStillHeld) && !this.#hadRival(claim, original.holderId)) {
            this.#reportViolation(`lock ${original.key} could not be resumed, although its owner still had it`);
        }
    }

    /** `resume` has succeeded for the second time with this owner. */
    checkSecondResume(key: string, owner: string): void {
        // A known limitation: a request that a proxy delivers after its client has given it up creates a second grant with the same owner.
        const hasSecondGrant = this.#ledger.overtakenCalls.some(
            ({ args: [holderId = ''], script }) => script === 'ACQUIRE' && ownerOf(holderId) === owner,
        );
        // Another known limitation: old data can bring back the lock as it was before `resume`, even after the job has ended.
        const isOriginal = (holderId: string): boolean =>
            ownerOf(holderId) === owner && !parseHolderId(holderId)?.isResumed;
        const isRestored = this.#simulator.replicas === 0 && [...this.#ledger.restoredHolderIds].some(isOriginal);
        if (!hasSecondGrant && !isRestored && !this.#mayHaveForgotten(key, owner)) {
            this.#reportViolation(`lock ${key} was resumed twice`);
        }
    }

    #checkLease(lease: Lease, deadline: Deadline): void {
        const remaining = lease.remaining();
        if (remaining === 0) {
            this.#validLeases.delete(lease);
            const untilDeadline = Math.min(deadline.monotonic - performance.now(), deadline.wallClock - Date.now());
            if (untilDeadline > ROUNDING_MS && isLockError(lease.signal.reason, 'LOCK_LOST')) this.checkLoss(lease);
            return;
        }
        deadline.monotonic = performance.now() + remaining;
        deadline.wallClock = Date.now() + remaining;
        if (this.#dispossessed.has(lease.holderId)) return;
        const validUntil = this.#simulator.time.now + remaining / (deadline.machine?.clockRate ?? 1);
        for (const key of lease.keys) {
            // A lease whose key was lost stays valid until its deadline, and longer only if it has reclaimed the key.
            const wasPromised = ({ endsAt, holderId, lostExpiry }: Tenure): boolean =>
                holderId === lease.holderId && Math.max(endsAt, lostExpiry) >= validUntil;
            const isCovered = (server: FakeServer): boolean =>
                (this.#tenureOf(lease, server, key)?.endsAt ?? 0) >= validUntil ||
                (this.#isForfeit(lease, server, key) &&
                    (this.#ledger.isSplit(lease.holderId) || this.#ledger.tenures(server, key).some(wasPromised)));
            if (!this.#holdsOnMajority(isCovered)) {
                this.#reportViolation(`a lease on lock ${key} is valid for longer than Redis keeps its key`);
            }
        }
    }

    /** The tenure that began with the grant. A later one would mean that others could have had the key in between. */
    #tenureOf(lease: Lease, server: FakeServer, key: string): Tenure | undefined {
        // Redlock nodes grant at different times, and a renewal can regain a node.
        const grantedAt = this.#simulator.servers.length > 1 ? Infinity : lease.fencingTokenFor(key) / 1000;
        return this.#ledger
            .tenures(server, key)
            .findLast(({ holderId, startedAt }) => holderId === lease.holderId && startedAt <= grantedAt + 0.001);
    }

    /** Whether the server has lost the lease's key in a way that the configuration does not claim to prevent. */
    #isForfeit(lease: Lease, server: FakeServer, key: string): boolean {
        // The simulations with replicas have no other loss of data than the failover.
        if (this.#simulator.replicas > 0) return false;
        if (this.#ledger.isSplit(lease.holderId)) return true;
        return this.#ledger
            .tenures(server, key)
            .some(({ holderId, lostExpiry }) => holderId === lease.holderId && lostExpiry > 0);
    }

    /** The same for any lock of an owner, whether it has been resumed or not. */
    #mayHaveForgotten(key: string, owner: string | undefined): boolean {
        const { replicas, servers } = this.#simulator;
        const isForgotten = ({ holderId, lostExpiry }: Tenure): boolean =>
            ownerOf(holderId) === owner && (lostExpiry > 0 || this.#ledger.isSplit(holderId));
        return replicas === 0 && servers.some((server) => this.#ledger.tenures(server, key).some(isForgotten));
    }

    #holdsOnMajority(predicate: (server: FakeServer) => boolean): boolean {
        const { servers } = this.#simulator;
        return servers.filter(predicate).length > servers.length / 2;
    }

    /** Whether a server that the call reached had one of its keys for another caller, at any time during the call. */
    #hadRival(claim: Claim, ignoredHolderId?: string): boolean {
        const isRival = (server: FakeServer, key: string, tenure: Tenure): boolean => {
            const { endsAt, holderId } = tenure;
            if (endsAt < claim.requestedAt || holderId === ignoredHolderId) return false;
            // A holder id starts with the host name.
            if (!holderId.startsWith(`${claim.machine?.name}:`)) return true;
            if ((this.#neededUntil.get(holderId) ?? 0) > claim.requestedAt) return true;
            if (this.#ledger.strays(server).has(holderId)) return true;
            return this.claims.some((other) => other !== claim && mayNeed(other, key, tenure, claim));
        };
        return this.#ledger
            .serversOf(claim.machine, claim.requestedAt)
            .some((server) =>
                claim.keys.some((key) =>
                    this.#ledger.tenures(server, key).some((tenure) => isRival(server, key, tenure)),
                ),
            );
    }
}

function ownerOf(holderId: string): string | undefined {
    return holderId.split(';owner=')[1];
}

/**
 * Whether a tenure may belong to another call of the same client, and that call still needed it when `refused` started.
 * The holder id of a call is unknown until it has a lease, so this goes by what the two have in common.
 */
function mayNeed(other: Claim, key: string, { holderId, startedAt }: Tenure, refused: Claim): boolean {
    const { endedAt, isResumption, keys, machine, owner, requestedAt } = other;
    if (machine !== refused.machine || !keys.includes(key) || requestedAt > startedAt) return false;
    if (ownerOf(holderId) !== owner || holderId.includes(';resumed') !== isResumption) return false;
    // Closing a client abandons the releases that it has not delivered.
    return endedAt > refused.requestedAt || (machine?.closedAt ?? 0) >= requestedAt;
}
