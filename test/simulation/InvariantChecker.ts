import { isLockError } from '../../src/index';
import type { Lease } from '../../src/index';
import { scriptKeysFor } from '../../src/store/redis/auxiliaryKeys';
import { Ledger } from './Ledger';
import { ProgressChecker } from './ProgressChecker';
import { ReportChecker } from './ReportChecker';
import type { Simulator } from './Simulator';
import type { Machine } from './VirtualTime';

/** A grant of one key, as its holder sees it. */
interface Grant {
    readonly key: string;
    /** How many concurrent holders this holder accepts, including itself. */
    readonly limit: number;
    readonly requestedAt: number;
    /** The server time of the grant, in microseconds. The `ILock` methods do not expose it. */
    readonly fencingToken?: number;
    readonly minHoldTime?: number;
    readonly lease?: Lease;
    readonly autoRenew?: boolean;
    readonly isHeld: () => boolean;
}

interface Hold extends Grant {
    /** Null for a foreign client. */
    readonly machine: Machine | null;
    /** Infinity while the critical section is running. */
    endedAt: number;
}

/** The time within which a release takes effect, including its retries. */
const RELEASE_BOUND_MS = 1500;

/** The largest offset between a server clock and true time. */
const MAX_SERVER_SKEW_MS = 5;

/** Checks the safety and fairness of every grant, and records the first violation of any checker. */
export class InvariantChecker {
    violation: string | undefined;
    /** How many of the grants were accepted handoffs. */
    handoffCount = 0;
    readonly ledger: Ledger;
    readonly reports: ReportChecker;
    readonly progress: ProgressChecker;
    /** Grants with a fencing token up to this value may have been revoked without their holder's knowledge. */
    #revokedUpTo = 0;
    /** The grace period after the most recent restart. */
    #gracePeriod = { startsAt: 0, endsAt: 0 };
    readonly #simulator: Simulator;
    readonly #holds: Hold[] = [];

    constructor(simulator: Simulator) {
        this.#simulator = simulator;
        this.ledger = new Ledger(simulator.time);
        const reportViolation = (message: string): void => this.reportViolation(message);
        this.reports = new ReportChecker(simulator, this.ledger, reportViolation);
        const history = { ledger: this.ledger, claims: this.reports.claims, holds: this.#holds };
        this.progress = new ProgressChecker(simulator, history, reportViolation);
    }

    get grantCount(): number {
        return this.#holds.length;
    }

    reportViolation(message: string): void {
        this.violation ??= message;
    }

    /** Exempts all grants so far from mutual exclusion, after a fault that the lock does not claim to survive. */
    revokeGrants(): void {
        this.#revokedUpTo = (this.#simulator.time.now + MAX_SERVER_SKEW_MS) * 1000;
    }

    /** Exempts all grants, including future ones, until the next call of {@link revokeGrants}. */
    beginRevocation(): void {
        this.#revokedUpTo = Infinity;
    }

    /** A grace period makes a restart safe, at the cost of availability. Without one, the lost locks are unprotected. */
    recordRestart(downtimeMs: number): void {
        const { gracePeriodMs, time } = this.#simulator;
        if (gracePeriodMs === 0) this.revokeGrants();
        else this.#gracePeriod = { startsAt: time.now, endsAt: time.now + downtimeMs + gracePeriodMs };
    }

    /**
     * Records that the current machine has acquired a key.
     * @returns a function to call when the critical section ends, before the release
     */
    recordGrant(grant: Grant): () => void {
        const { time } = this.#simulator;
        const { minHoldTime = 0, fencingToken = time.now * 1000, key } = grant;
        time.trace(time.machine?.name ?? 'foreign client', 'holds', key, grant.fencingToken);
        this.#checkGracePeriod(grant);
        this.#checkHandoff(grant);
        if (!this.#isRevoked(grant)) {
            const earlierHolds = this.#holds.filter((hold) => hold.key === key);
            this.#checkSuccession(grant, fencingToken, earlierHolds);
            this.#checkFairness(grant, fencingToken, earlierHolds);
        }
        const hold = { ...grant, machine: time.machine, endedAt: Infinity };
        this.#holds.push(hold);
        const receivedAt = time.now;
        return () => {
            hold.endedAt = Math.max(time.now, receivedAt + minHoldTime * 1.02);
            this.#checkNotLost(hold);
            time.at(hold.endedAt + RELEASE_BOUND_MS, () => this.#checkReleased(hold), null);
        };
    }

    /** Checks that no key currently has more holders than any of them accepts. */
    checkMutualExclusion(): void {
        const activeHolds = this.#holds.filter(
            (hold) =>
                hold.endedAt === Infinity &&
                !hold.machine?.isDead &&
                !this.#isRevoked(hold) &&
                this.#simulator.time.runOn(hold.machine, hold.isHeld),
        );
        for (const { key, limit } of activeHolds) {
            const count = activeHolds.filter((hold) => hold.key === key).length;
            if (count > limit) this.reportViolation(`lock ${key} has ${count} holders, but its limit is ${limit}`);
        }
    }

    /** Without a fencing token, assume the earliest possible time of the grant. */
    #isRevoked({ requestedAt, fencingToken = requestedAt * 1000 }: Grant): boolean {
        return fencingToken <= this.#revokedUpTo;
    }

    /** Checks the fencing token and `minHoldTime` against all earlier holds that exclude this one. */
    #checkSuccession(grant: Grant, grantedAtUs: number, earlierHolds: readonly Hold[]): void {
        const { fencingToken = Infinity, key } = grant;
        for (const { minHoldTime = 0, fencingToken: earlierToken = 0, limit } of earlierHolds) {
            if (Math.min(grant.limit, limit) > 1) continue;
            if (earlierToken >= fencingToken) this.reportViolation(`the fencing token of lock ${key} did not increase`);
            // Allow for clock drift. Redlock nodes grant at different times, so their tokens do not date the grant.
            const isEarly = this.#simulator.servers.length === 1 && grantedAtUs < earlierToken + minHoldTime * 980;
            if (isEarly && earlierToken > this.#revokedUpTo) {
                this.reportViolation(`lock ${key} was granted before minHoldTime had elapsed`);
            }
        }
    }

    /** A Redlock can grant without its restarted node, so this applies only to a standalone server. */
    #checkGracePeriod({ fencingToken = 0, key }: Grant): void {
        const { endsAt, startsAt } = this.#gracePeriod;
        const grantedAt = fencingToken / 1000;
        if (this.#simulator.servers.length === 1 && grantedAt > startsAt && grantedAt < endsAt) {
            this.reportViolation(`lock ${key} was granted during the grace period`);
        }
    }

    /** A client that has lost the connection of its poll cannot know whether that server is still the primary. */
    #checkHandoff({ fencingToken = 0, key, lease }: Grant): void {
        const poll = lease && this.ledger.pollBeforeHandoff(lease.holderId, key, fencingToken);
        if (poll === undefined) return;
        this.handoffCount += 1;
        if (poll.socket.closedAt * 1000 < fencingToken) {
            this.reportViolation(`a handoff of lock ${key} was accepted from a server that may have been deposed`);
        }
    }

    #checkFairness({ key, lease, requestedAt }: Grant, grantedAtUs: number, earlierHolds: readonly Hold[]): void {
        // A multi-key call queues for one key at a time, so later callers can overtake it on the others.
        if (this.#simulator.faultLevel !== 'none' || (lease?.keys.length ?? 1) > 1) return;
        // A client subscribes before it first joins a queue, and shared holders claim a joint handoff in any order.
        const hasOvertaken = (hold: Hold): boolean =>
            hold.requestedAt > requestedAt + 50 && (hold.fencingToken ?? Infinity) < grantedAtUs - 11_000;
        if (earlierHolds.some(hasOvertaken)) this.reportViolation(`lock ${key} was not granted in FIFO order`);
    }

    #checkNotLost(hold: Hold): void {
        const { autoRenew, key, lease } = hold;
        if (this.#simulator.isDisruptive || this.#isRevoked(hold) || wasClientStopped(hold)) return;
        // A lease must outlast the reconnect delay, which backs off to 1 s if the server restarts repeatedly.
        const minimumTtl = this.#simulator.restartCount > 1 ? 2000 : 500;
        if (lease === undefined || !autoRenew || lease.ttl < minimumTtl) return;
        const isLost = !lease.isHeld() && isLockError(lease.signal.reason, 'LOCK_LOST');
        if (isLost) this.reportViolation(`lock ${key} was lost despite automatic renewal`);
    }

    /** Catches a renewal that arrives after the release, and reclaims or extends the lock. */
    #checkReleased(hold: Hold): void {
        const { key, lease } = hold;
        if (this.#simulator.isDisruptive || lease === undefined || wasClientStopped(hold)) return;
        const [, , holdersKey] = scriptKeysFor(key);
        for (const { redis } of this.#simulator.servers) {
            const sharedExpiry = Number(redis.call('zscore', holdersKey, lease.holderId));
            if (redis.call('get', key) === lease.holderId || sharedExpiry > this.#simulator.time.now) {
                this.reportViolation(`lock ${key} is still in Redis after its release`);
            }
        }
    }
}

/** A client that has crashed or been closed neither renews its leases nor retries its releases. */
function wasClientStopped({ machine, requestedAt }: Hold): boolean {
    return machine !== null && (machine.isDead || machine.closedAt >= requestedAt);
}
