import type { Lease } from '../../src/index';
import { parseHolderId } from '../../src/store/holderId';
import { scriptKeysFor } from '../../src/store/redis/auxiliaryKeys';
import { isSharedValue } from '../../src/store/redis/scripts';
import { PRIORITY_TICKET } from '../../src/store/redlock/RedlockStore';
import type { FakeServer } from './FakeServer';
import type { Ledger, Tenure } from './Ledger';
import type { Claim } from './ReportChecker';
import { MAX_CLOCK_DRIFT, RELEASE_RECOVERY_MS, WAIT_RECOVERY_MS, type Simulator } from './Simulator';
import type { Machine } from './VirtualTime';

/** A call that is waiting for its keys, or a candidate that is not the leader. */
interface Wait {
    readonly machine: Machine | null;
    readonly keys: readonly string[];
    /** How many permits the lock has. */
    readonly limit: number;
    /** How many of them the call takes. */
    readonly weight: number;
    /** It is part of each holder id of the call. */
    readonly traceId: string | undefined;
    readonly startedAt: number;
    /** Infinity while it lasts. */
    endedAt: number;
}

/** A critical section on one key, until the end of its `minHoldTime`. */
interface Hold extends Pick<Wait, 'machine' | 'limit' | 'endedAt'> {
    readonly key: string;
    readonly weight?: number;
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

/** For how long a multi-key call at first keeps a key unused. */
const INITIAL_PATIENCE_MS = 100;

/**
 * The simulation has a load in which some callers pass two keys as an array, and others nest them in reverse order, with
 * short holds. The keys then stand idle for no longer than this, except once after a slow hold. The bound does not
 * follow from the rule for the patience, but is the purpose of that rule, and so must stay when the rule changes. Other
 * loads can stall for longer, which is why docs/guarantees.md advises against mixing the two styles.
 */
const MAX_USUAL_STALL_MS = 3000;

/** The patience of a multi-key call after it has run out this many times, as the comment on MultiKeyPolicy states it. */
function patienceAfter(expiries: number): { readonly min: number; readonly max: number } {
    const base = INITIAL_PATIENCE_MS * 3 ** Math.max(0, expiries - 2);
    return { min: base * 1.5 ** expiries, max: base * 2 ** expiries };
}

/**
 * The bounds on the wait of a call for two keys. They follow from the rules of MultiKeyPolicy, as follows.
 *
 * They count from the moment at which no earlier call is waiting any more. From then on, the call is the first in every
 * queue that it joins, so it gets any one key as soon as the current holders have left. Call the longest time that this
 * takes a "turn": it is the longest hold that the call meets, plus the time to pass the key on.
 *
 * An attempt waits for at most a turn for its first key. It can then end in only three ways:
 *
 * - The further key is out of order, and the call yields at once. That happens at most once before the first expiry of
 *   the patience, once after it, and never after the second.
 * - The patience runs out, which is possible only while it is shorter than a turn. The call yields most often if it
 *   begins with the initial patience, and if that grows as slowly as it can.
 * - The call gets the further key, after at most another turn.
 */
function multiKeyBounds(turnMs: number): { readonly yields: number; readonly waitMs: number } {
    const yieldsOutOfOrder = 2;
    let waitMs = (yieldsOutOfOrder + 2) * turnMs;
    let expiries = 0;
    for (; patienceAfter(expiries).min < turnMs; expiries += 1) {
        waitMs += turnMs + Math.min(patienceAfter(expiries).max, turnMs);
    }
    return { yields: yieldsOutOfOrder + expiries, waitMs };
}

/**
 * Checks that the lock makes progress, at every fault level, whenever the faults so far have healed:
 *
 * 1. Every holder id of a live client in Redis belongs to a lease, a call in progress or a retention.
 * 2. A call that waits gets the lock soon after it could have had it. This covers calls that go on to time out, and
 *    candidates, so an election with a live candidate has a leader.
 * 3. A multi-key call gets its keys within a few holds of other callers, even if the keys are never free together.
 * 4. A multi-key call keeps a key unused for no longer than its patience, even in a deadlock with a nested call.
 *    One long deadlock does not lead to another.
 * 5. Of simultaneous tries on a free key, one wins.
 *
 * One check applies during a fault: a multi-key call does not block its healthy key while its other key fails.
 */
export class ProgressChecker {
    readonly #simulator: Simulator;
    readonly #history: History;
    readonly #reportViolation: (message: string) => void;
    readonly #waits: Wait[] = [];
    readonly #longStalls: number[] = [];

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
    beginWait(keys: readonly string[], limit: number, weight: number, traceId: string | undefined): () => void {
        const { time } = this.#simulator;
        const wait = { machine: time.machine, keys, limit, weight, traceId, startedAt: time.now, endedAt: Infinity };
        this.#waits.push(wait);
        return () => {
            if (wait.endedAt !== Infinity) return;
            this.#checkWait(wait);
            wait.endedAt = time.now;
        };
    }

    /** Whether a call for several keys that began before this time is still waiting, and must be served under any load. */
    hasMultiKeyWaitBefore(time: number): boolean {
        return this.#waits.some(
            (wait) =>
                wait.keys.length > 1 && wait.startedAt < time && isWaiting(wait) && !this.#isHiddenFromReaders(wait),
        );
    }

    /** The keys have stood idle for this long between two holds, in a load with reverse nesting and one slow hold. */
    checkStall(idleMs: number): void {
        if (idleMs <= MAX_USUAL_STALL_MS) return;
        this.#longStalls.push(Math.round(idleMs));
        if (this.#longStalls.length === 1) return;
        this.#reportViolation(`one slow hold made the keys stand idle for ${this.#longStalls.join(' and ')} ms`);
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
                    if (this.#isUnreleasable(holderId, server) && !this.#isRepetitionOverdue(holderId, key)) continue;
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
        if (wait.keys.some((key) => time.now <= this.#inUseUntil(key, wait) + PROMPT_MS)) return;
        if (wait.keys.some((key) => this.#isBlocked(key) || this.#mayHaveMissedExpiry(key, wait))) return;
        this.#reportViolation(`lock ${wait.keys.join()} stayed unused while ${wait.machine?.name} was waiting`);
    }

    /**
     * Whether readers have a key for which a call has queued on another Redlock node than the first, because of a fault.
     * New readers then overtake the call, as docs/guarantees.md says under "When a waiter is overtaken".
     */
    #isHiddenFromReaders(wait: Wait): boolean {
        const { disturbedUntil, servers } = this.#simulator;
        const isQueuedOn = ({ redis }: FakeServer, key: string): boolean => {
            const waiters = redis.call(
                'zrangebyscore',
                scriptKeysFor(key)[1],
                String(PRIORITY_TICKET + 1),
                '+inf',
            ) as string[];
            return waiters.some((holderId) => this.#belongsTo({ holderId, holder: parseHolderId(holderId) }, wait));
        };
        const isHiddenAt = (key: string): boolean =>
            isSharedValue(String(servers[0]?.redis.call('get', key))) &&
            servers.findIndex((server) => isQueuedOn(server, key)) > 0;
        return disturbedUntil > 0 && wait.keys.some(isHiddenAt);
    }

    /** Applies {@link multiKeyBounds}. */
    #checkMultiKeyWait(wait: Wait): void {
        const { servers, time } = this.#simulator;
        const firstSince = this.#firstInQueuesSince(wait);
        if (time.now <= firstSince) return;
        const tenures = servers
            .flatMap((server) => wait.keys.flatMap((key) => this.#history.ledger.tenures(server, key)))
            .filter(({ endsAt }) => endsAt > firstSince);
        const isOwn = (tenure: Tenure): boolean => this.#belongsTo(tenure, wait);
        const holdTimes = tenures
            .filter((tenure) => !isOwn(tenure))
            .map(({ endsAt, startedAt }) => Math.min(endsAt, time.now) - Math.max(startedAt, firstSince));
        const longestHold = Math.max(0, ...holdTimes);
        const bounds = multiKeyBounds(longestHold + PROMPT_MS);
        // Each attempt has its own holder id.
        const yields = new Set(
            tenures.filter((tenure) => isOwn(tenure) && tenure.endsAt <= time.now).map(({ holderId }) => holderId),
        );
        const waitedMs = time.now - firstSince;
        if (waitedMs <= bounds.waitMs && yields.size <= bounds.yields) return;
        this.#reportViolation(
            `${wait.machine?.name} has waited ${Math.round(waitedMs)} ms for lock ${wait.keys.join()} beside holds of ` +
                `at most ${Math.round(longestHold)} ms, and has given up its keys ${yields.size} times`,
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
        const firstSince = Math.max(hasTicketAt, ...earlierWaits.map(endOf));
        // A dead waiter stays queued until its reservation has expired, and `resume` passes a lock on without queueing.
        const unlistedTenures = servers.flatMap((server) =>
            wait.keys
                .flatMap((key) => this.#history.ledger.tenures(server, key))
                .filter(({ endsAt }) => endsAt > firstSince)
                .filter(({ holder, holderId }) => this.#isUnreleasable(holderId, server) || holder?.isResumed),
        );
        return Math.max(firstSince, ...unlistedTenures.map(({ endsAt }) => endsAt));
    }

    /** Until when other callers have used the key, or waited for it, in a way that excludes this one. */
    #inUseUntil(key: string, { limit, weight }: Wait): number {
        const holds = this.#history.holds.filter((hold) => hold.key === key);
        const writers = this.#waits.filter((other) => limit > 1 && other.limit === 1 && other.keys.includes(key));
        const exclusiveEnds = [...holds.filter((hold) => hold.limit === 1), ...writers].map(endOf);
        // A heavier waiter holds this one up, even if there is room for this one.
        const heavierEnds = this.#waits.filter((other) => other.weight > weight && other.keys.includes(key)).map(endOf);
        // When each permit was given back, latest first. A semaphore has had room since all but `limit - weight` were.
        const permitEnds = holds.flatMap((hold) => Array<number>(hold.weight ?? 1).fill(endOf(hold)));
        const roomSince = permitEnds.sort((a, b) => b - a)[limit - weight] ?? 0;
        return Math.max(0, roomSince, ...exclusiveEnds, ...heavierEnds);
    }

    /** Whether a waiter may rightly still be held up by a holder id under which no critical section runs. */
    #isBlocked(key: string): boolean {
        const { disturbedUntil, servers, time } = this.#simulator;
        const excuseOf = (server: FakeServer, tenure: Tenure): number => {
            const { endsAt, grantedAt, holderId, startedAt } = tenure;
            if (this.#isUnreleasable(holderId, server)) return endsAt + WAIT_RECOVERY_MS;
            const claims = this.#claimsOf(holderId, key);
            // A waiter that has turned to another Redlock node during a fault stays in that node's queue.
            // If the node reserves the key for that waiter after the fault has healed, its vote is unavailable for 1 s.
            const mayBeLeftInQueue =
                server !== servers[0] &&
                claims.some(({ requestedAt }) => requestedAt < disturbedUntil + RELEASE_RECOVERY_MS);
            const reservedUntil = mayBeLeftInQueue && grantedAt > startedAt ? Math.min(grantedAt, endsAt) : 0;
            const multiKeyClaim = claims.find(({ keys }) => keys.length > 1);
            const patientUntil = multiKeyClaim ? startedAt + this.#maxPatience(multiKeyClaim, tenure) : 0;
            return Math.max(reservedUntil, Math.min(endsAt, patientUntil)) + PROMPT_MS;
        };
        const isExcused = (server: FakeServer, tenure: Tenure): boolean =>
            time.now < tenure.endsAt + WAIT_RECOVERY_MS && time.now <= excuseOf(server, tenure);
        return servers.some((server) =>
            this.#history.ledger.tenures(server, key).findLast((tenure) => isExcused(server, tenure)),
        );
    }

    /**
     * Whether the key has expired at a time of which the waiter was not told, so that it finds the free key only at its
     * next poll. That happens if one of the following has taken place since its last poll:
     *
     * - A new holder got the key, and has let it expire.
     * - A release retained the key, and notified a waiter that crashed before the retention ended.
     */
    #mayHaveMissedExpiry(key: string, wait: Wait): boolean {
        const { servers, time } = this.#simulator;
        const tenures = servers[0] ? this.#history.ledger.tenures(servers[0], key) : [];
        return tenures.some(({ endsAt, grantedAt, nextWaiterId = '', releasedAt, seenBy }, index) => {
            const expirySetAt = releasedAt === Infinity ? grantedAt : releasedAt;
            if (expirySetAt < wait.startedAt || time.now > expirySetAt + WAIT_RECOVERY_MS) return false;
            const idleUntil = tenures[index + 1]?.startedAt ?? Infinity;
            const hasExpired = expirySetAt < endsAt && endsAt < Math.min(idleUntil, time.now);
            if (!hasExpired || time.now > idleUntil + PROMPT_MS) return false;
            if (releasedAt < Infinity && (this.#machineOf(nextWaiterId)?.crashedAt ?? Infinity) > endsAt) return false;
            return ![...seenBy].some((holderId) =>
                this.#belongsTo({ holderId, holder: parseHolderId(holderId) }, wait),
            );
        });
    }

    /** The patience that a call can have in the attempt to which a tenure belongs, judging by its earlier attempts. */
    #maxPatience(claim: Claim, current: Tenure): number {
        const { disturbedUntil, servers } = this.#simulator;
        const earlierTenures = servers
            .flatMap((server) => claim.keys.flatMap((key) => this.#history.ledger.tenures(server, key)))
            .filter((tenure) => this.#belongsTo(tenure, claim))
            .filter(({ holderId, startedAt }) => holderId !== current.holderId && startedAt < current.startedAt)
            .sort((a, b) => a.startedAt - b.startedAt);
        const expiredAttempts = new Set<string>();
        for (const { endsAt, holderId, startedAt } of earlierTenures) {
            // A fault can take the key from a call that goes on waiting.
            const mayHaveExpired =
                startedAt < disturbedUntil ||
                endsAt - startedAt >= patienceAfter(expiredAttempts.size).min * (1 - MAX_CLOCK_DRIFT);
            if (mayHaveExpired) expiredAttempts.add(holderId);
        }
        return patienceAfter(expiredAttempts.size).max * (1 + MAX_CLOCK_DRIFT);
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

    /** Whether no running client can be expected to remove a holder id. */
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

    /** Whether a failover has undone a release, and a running client has had the time to repeat that release. */
    #isRepetitionOverdue(holderId: string, key: string): boolean {
        const machine = this.#machineOf(holderId);
        if (machine === undefined || machine.isDead || machine.closedAt > 0) return false;
        const disconnectedAt = this.#history.ledger.mustRepeatReleaseAfter(holderId, key);
        return this.#simulator.time.now > disconnectedAt + RELEASE_RECOVERY_MS;
    }

    /** Each call has its own trace id, except that nested calls inherit theirs, and `ILock` calls share one. */
    #claimsOf(holderId: string, key: string): Claim[] {
        const machine = this.#machineOf(holderId);
        const traceId = parseHolderId(holderId)?.traceId;
        return this.#history.claims.filter(
            (claim) => claim.machine === machine && claim.traceId === traceId && claim.keys.includes(key),
        );
    }

    #belongsTo({ holder, holderId }: Pick<Tenure, 'holder' | 'holderId'>, { machine, traceId }: Claim | Wait): boolean {
        return holder?.traceId === traceId && this.#machineOf(holderId) === machine;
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
