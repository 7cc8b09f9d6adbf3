import type { Lease } from '../../src/index';
import { scriptKeysFor } from '../../src/store/redis/auxiliaryKeys';
import { parseHolderId } from '../../src/store/holderId';
import type { FakeServer } from './FakeServer';
import type { Ledger, Tenure } from './Ledger';
import type { Claim } from './ReportChecker';
import type { Simulator } from './Simulator';
import type { Machine } from './VirtualTime';

/** A call that is waiting for its keys, or a candidate that is not the leader. */
interface Wait {
    readonly machine: Machine | null;
    readonly keys: readonly string[];
    /** How many holders the lock admits. */
    readonly limit: number;
    /** It is part of each holder id of the call. */
    readonly traceId: string | undefined;
    readonly startedAt: number;
    /** Infinity while it lasts. */
    endedAt: number;
}

/** A critical section on one key, until the end of its `minHoldTime`. */
interface Hold extends Pick<Wait, 'machine' | 'limit' | 'endedAt'> {
    readonly key: string;
    readonly lease?: Lease;
    readonly minHoldTime?: number;
}

/** What the checker reads, and the other checkers record. */
interface History {
    readonly ledger: Ledger;
    readonly claims: readonly Claim[];
    readonly holds: readonly Hold[];
}

const CHECK_INTERVAL_MS = 100;

/** Without faults, a free key reaches its waiter and a release takes effect within this time. */
const PROMPT_MS = 200;

/** After a fault, a client reconnects within 1 s, and retries its releases 200 ms later. */
const RELEASE_RECOVERY_MS = 1500;

/** After a fault, a waiter may have missed its notification, and polls within 2 s, plus 10 ms for each position. */
const WAIT_RECOVERY_MS = 2500;

/** For how long a multi-key call at first keeps a key unused. Later that grows, by at most the time it has waited. */
const INITIAL_PATIENCE_MS = 100;

/*
 * The bounds on the wait of a call for two keys. They follow from the rules of MultiKeyPolicy, as follows.
 *
 * They count from the moment at which no earlier call is waiting any more. From then on, the call is the first in every
 * queue that it joins, so it gets any one key as soon as the current holders have left. Call the longest time that this
 * takes a "turn": it is the longest hold that the call meets, plus the time to pass the key on.
 *
 * An attempt waits for one key and then for the other, so it lasts at most two turns. It can fail in only two ways:
 *
 * - The patience runs out, which is possible only while it is shorter than a turn. The patience then becomes at least
 *   3/4 of the time waited so far: half of that time, multiplied by at least 1.5.
 * - The further key is out of order, and the call does not wait for it. Such an attempt lasts at most one turn. It
 *   happens at most once before the first expiry of the patience, once after it, and never after the second.
 *
 * So once the call has waited for 4/3 of a turn, its next expiry raises the patience to a whole turn, and is its last.
 * At worst, it then gives up its keys three more times: out of order, at that expiry, and out of order again. The wait is
 * longest if the first expiry comes just too early, and is followed by an attempt out of order (one turn), an attempt
 * that expires (two turns), and the attempt that succeeds (two turns).
 */
const TURNS_UNTIL_PATIENCE_SUFFICES = 4 / 3;
const MAX_LATER_YIELDS = 3;
const MAX_TURNS = TURNS_UNTIL_PATIENCE_SUFFICES + 5;

/**
 * Checks that the lock makes progress, at every fault level, whenever the faults so far have healed:
 *
 * 1. Every holder id of a live client in Redis belongs to a lease, a call in progress or a retention.
 * 2. A call that waits gets the lock soon after it could have had it. This covers calls that go on to time out, and
 *    candidates, so an election with a live candidate has a leader.
 * 3. A multi-key call gets its keys within a few holds of other callers, even if the keys are never free together.
 * 4. Of simultaneous tries on a free key, one wins.
 *
 * One check applies during a fault: a multi-key call does not block its healthy key while its other key fails.
 */
export class ProgressChecker {
    readonly #simulator: Simulator;
    readonly #history: History;
    readonly #reportViolation: (message: string) => void;
    readonly #waits: Wait[] = [];

    constructor(simulator: Simulator, history: History, reportViolation: (message: string) => void) {
        this.#simulator = simulator;
        this.#history = history;
        this.#reportViolation = reportViolation;
    }

    /** Checks at regular intervals, because a lock that has stopped causes no event. */
    start(): void {
        const check = (): void => {
            this.#checkHolderIds();
            this.#checkHealthyKeys();
            for (const wait of this.#waits) if (isWaiting(wait)) this.#checkWait(wait);
            this.start();
        };
        this.#simulator.time.after(CHECK_INTERVAL_MS, check, null);
    }

    /** The time by which whatever is in Redis now will have been judged, unless another fault strikes. */
    nextVerdictAt(): number {
        const { disturbedUntil, time } = this.#simulator;
        return Math.max(time.now + PROMPT_MS, disturbedUntil + RELEASE_RECOVERY_MS) + CHECK_INTERVAL_MS;
    }

    /**
     * Records that a call of the current machine wants the keys.
     * @returns a function to call when it has them or has given up. Further calls do nothing.
     */
    beginWait(keys: readonly string[], limit: number, traceId: string | undefined): () => void {
        const { time } = this.#simulator;
        const wait = { machine: time.machine, keys, limit, traceId, startedAt: time.now, endedAt: Infinity };
        this.#waits.push(wait);
        return () => {
            if (wait.endedAt !== Infinity) return;
            this.#checkWait(wait);
            wait.endedAt = time.now;
        };
    }

    /** Whether a call for several keys that began before this time is still waiting. */
    hasMultiKeyWaitBefore(time: number): boolean {
        return this.#waits.some((wait) => wait.keys.length > 1 && wait.startedAt < time && isWaiting(wait));
    }

    /** Every caller of some keys has tried them, and has been told that another has them. */
    checkRaceWithoutWinner(keys: readonly string[], startedAt: number): void {
        const { commandTimeoutMs, servers } = this.#simulator;
        const isExcused = (server: FakeServer): boolean =>
            keys
                .flatMap((key) => this.#history.ledger.tenures(server, key))
                .some(({ holderId }) => this.#isUnreleasable(holderId, server));
        if (servers.some(isExcused)) return;
        const [coordinator] = servers;
        if (coordinator !== undefined && servers.length > 1) {
            // The winner of a Redlock's coordinator cannot wait indefinitely for the others to give their votes back.
            if (this.#simulator.disturbedUntil > startedAt + commandTimeoutMs) return;
            // A known limitation: if the coordinator changes meanwhile, each try can be refused by another one.
            if (this.#simulator.hasFailedSince(coordinator, startedAt)) return;
        }
        this.#reportViolation(`lock ${keys.join()} was free, but none of the simultaneous tries won it`);
    }

    #checkHolderIds(): void {
        const { ledger } = this.#history;
        const { servers, time } = this.#simulator;
        for (const server of servers) {
            for (const key of ledger.keys(server)) {
                const holders = ledger.currentTenures(server, key).map(({ holderId }) => holderId);
                const waiters = server.redis.call('zrangebyscore', scriptKeysFor(key)[1], '1', '+inf') as string[];
                for (const holderId of [...holders, ...waiters]) {
                    const recoveredAt =
                        Math.max(this.#machineOf(holderId)?.disturbedUntil ?? 0, server.machine.disturbedUntil) +
                        RELEASE_RECOVERY_MS;
                    if (time.now < recoveredAt || time.now < this.#neededUntil(holderId, key) + PROMPT_MS) continue;
                    if (time.now < recoveredAt + this.#retentionRequestedBefore(holderId, recoveredAt)) continue;
                    if (this.#isUnreleasable(holderId, server)) continue;
                    const state = holders.includes(holderId) ? 'locked for' : 'awaited by';
                    this.#reportViolation(`lock ${key} is ${state} a call that has ended (${holderId})`);
                }
            }
        }
    }

    /** While a key is broken, every call needs it, and so no call has a lease that would justify keeping another key. */
    #checkHealthyKeys(): void {
        const { ledger } = this.#history;
        const { servers, time } = this.#simulator;
        const isOverdue = ({ startedAt }: Tenure): boolean => time.now > startedAt + INITIAL_PATIENCE_MS + PROMPT_MS;
        for (const server of servers.filter(({ brokenKey }) => brokenKey !== undefined)) {
            for (const key of ledger.keys(server)) {
                if (!ledger.currentTenures(server, key).some(isOverdue)) continue;
                this.#reportViolation(`lock ${key} is blocked by a call whose other key is failing`);
            }
        }
    }

    #checkWait(wait: Wait): void {
        const { disturbedUntil, time } = this.#simulator;
        if (time.now < Math.max(wait.startedAt + PROMPT_MS, disturbedUntil + WAIT_RECOVERY_MS)) return;
        if (wait.keys.length > 1) this.#checkMultiKeyWait(wait);
        const dueTimes = wait.keys.flatMap((key) => [this.#inUseUntil(key, wait) + PROMPT_MS, this.#blockedUntil(key)]);
        if (time.now <= Math.max(...dueTimes)) return;
        this.#reportViolation(`lock ${wait.keys.join()} stayed unused while ${wait.machine?.name} was waiting`);
    }

    /** Applies the bounds that are derived above. */
    #checkMultiKeyWait(wait: Wait): void {
        const { servers, time } = this.#simulator;
        const firstSince = this.#firstInQueuesSince(wait);
        if (time.now <= firstSince) return;
        const tenures = servers
            .flatMap((server) => wait.keys.flatMap((key) => this.#history.ledger.tenures(server, key)))
            .filter(({ endsAt }) => endsAt > firstSince);
        const isOwn = ({ holderId }: Tenure): boolean =>
            this.#machineOf(holderId) === wait.machine && parseHolderId(holderId)?.traceId === wait.traceId;
        const holdTimes = tenures
            .filter((tenure) => !isOwn(tenure))
            .map(({ endsAt, startedAt }) => Math.min(endsAt, time.now) - Math.max(startedAt, firstSince));
        const longestHold = Math.max(0, ...holdTimes);
        const turn = longestHold + PROMPT_MS;
        const lateFrom = firstSince + TURNS_UNTIL_PATIENCE_SUFFICES * turn;
        // Each attempt has its own holder id.
        const lateYields = new Set(
            tenures
                .filter((tenure) => isOwn(tenure) && tenure.endsAt > lateFrom && tenure.endsAt <= time.now)
                .map(({ holderId }) => holderId),
        );
        const waitedMs = time.now - firstSince;
        if (waitedMs <= MAX_TURNS * turn && lateYields.size <= MAX_LATER_YIELDS) return;
        this.#reportViolation(
            `${wait.machine?.name} has waited ${Math.round(waitedMs)} ms for lock ${wait.keys.join()} beside holds of ` +
                `at most ${Math.round(longestHold)} ms, and has given up its keys ${lateYields.size} times after it ` +
                'should have had enough patience',
        );
    }

    /** Since when nobody has been ahead of the call in the queues of its keys. Infinity if somebody may still be. */
    #firstInQueuesSince(wait: Wait): number {
        const { disturbedUntil, servers } = this.#simulator;
        // A ticket dates from the first refusal, which a fault can delay.
        const hasTicketAt = Math.max(wait.startedAt, disturbedUntil + WAIT_RECOVERY_MS) + PROMPT_MS;
        const earlierWaits = this.#waits.filter(
            (other) =>
                other !== wait && other.startedAt < hasTicketAt && other.keys.some((key) => wait.keys.includes(key)),
        );
        // A dead waiter stays queued until its reservation has expired, and `resume` passes a lock on without queueing.
        const unlistedTenures = servers.flatMap((server) =>
            wait.keys
                .flatMap((key) => this.#history.ledger.tenures(server, key))
                .filter(({ holderId }) => this.#isUnreleasable(holderId, server) || parseHolderId(holderId)?.isResumed),
        );
        return Math.max(hasTicketAt, ...earlierWaits.map(endOf), ...unlistedTenures.map(({ endsAt }) => endsAt));
    }

    /** Until when other callers have used the key, or waited for it, in a way that excludes this one. */
    #inUseUntil(key: string, { limit }: Wait): number {
        const holds = this.#history.holds.filter((hold) => hold.key === key);
        const writers = this.#waits.filter((other) => limit > 1 && other.limit === 1 && other.keys.includes(key));
        const exclusiveEnds = [...holds.filter((hold) => hold.limit === 1), ...writers].map(endOf);
        // A semaphore has had a free permit since the end of the hold that is `limit` places from the last.
        const latestFirst = holds.map(endOf).sort((a, b) => b - a);
        return Math.max(0, latestFirst[limit - 1] ?? 0, ...exclusiveEnds);
    }

    /** Until when a waiter may rightly be held up by a holder id under which no critical section runs. */
    #blockedUntil(key: string): number {
        const { servers } = this.#simulator;
        const excuseOf = (server: FakeServer, { endsAt, holderId, startedAt }: Tenure): number => {
            if (this.#isUnreleasable(holderId, server)) return endsAt + WAIT_RECOVERY_MS;
            const multiKeyClaim = this.#claimsOf(holderId, key).find(({ keys }) => keys.length > 1);
            if (multiKeyClaim === undefined) return 0;
            const patience = INITIAL_PATIENCE_MS + (startedAt - multiKeyClaim.requestedAt);
            return Math.min(endsAt, startedAt + patience) + PROMPT_MS;
        };
        const isRecent = ({ endsAt }: Tenure): boolean => endsAt + WAIT_RECOVERY_MS > this.#simulator.time.now;
        const excuses = servers.flatMap((server) =>
            this.#history.ledger
                .tenures(server, key)
                .filter(isRecent)
                .map((tenure) => excuseOf(server, tenure)),
        );
        return Math.max(0, ...excuses);
    }

    /** The end of the last lease, call or retention to which a holder id can belong. */
    #neededUntil(holderId: string, key: string): number {
        const { holds } = this.#history;
        const claims = this.#claimsOf(holderId, key);
        return Math.max(0, ...[...claims, ...holds.filter(({ lease }) => lease?.holderId === holderId)].map(endOf));
    }

    /**
     * The `minHoldTime` of a holder that may have sent its release before a given time, or 0. Redis counts the retention
     * from when the release arrives, so a fault that delays the release prolongs the retention.
     */
    #retentionRequestedBefore(holderId: string, time: number): number {
        const holds = this.#history.holds.filter(({ lease }) => lease?.holderId === holderId);
        return Math.max(
            0,
            ...holds.map(({ endedAt, minHoldTime = 0 }) => (endedAt - minHoldTime < time ? minHoldTime : 0)),
        );
    }

    /** Whether no running client can be expected to remove a holder id. These are the only exemptions. */
    #isUnreleasable(holderId: string, server: FakeServer): boolean {
        const machine = this.#machineOf(holderId);
        const holder = parseHolderId(holderId);
        if (machine === undefined || holder === undefined || machine.isDead) return true;
        if (this.#history.ledger.strays(server).has(holderId)) return true;
        // Closing gives up the releases that a fault has kept the client from delivering.
        const claim = this.#history.claims.find(
            (other) => other.machine === machine && other.traceId === holder.traceId,
        );
        const requestedAt = claim?.requestedAt ?? 0;
        const disturbedUntil = Math.max(machine.disturbedUntil, server.machine.disturbedUntil);
        return machine.closedAt >= requestedAt && disturbedUntil + RELEASE_RECOVERY_MS >= requestedAt;
    }

    /** Each call has its own trace id, except that nested calls inherit theirs, and `ILock` calls share one. */
    #claimsOf(holderId: string, key: string): Claim[] {
        const machine = this.#machineOf(holderId);
        const traceId = parseHolderId(holderId)?.traceId;
        return this.#history.claims.filter(
            (claim) => claim.machine === machine && claim.traceId === traceId && claim.keys.includes(key),
        );
    }

    /** A holder id starts with the host name. Undefined for a foreign lock. */
    #machineOf(holderId: string): Machine | undefined {
        return this.#simulator.machines.find(({ name }) => holderId.startsWith(`${name}:`));
    }
}

function endOf({ endedAt, machine }: Hold | Claim | Wait): number {
    return Math.min(endedAt, machine?.crashedAt ?? Infinity);
}

function isWaiting(wait: Wait): boolean {
    return endOf(wait) === Infinity;
}
