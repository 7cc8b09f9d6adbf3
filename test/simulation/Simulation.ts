import { ConfigParams } from 'pip-services4-components-node';
import { RedisLock } from '../../src/index';
import * as scripts from '../../src/store/redis/scripts';
import { Caller, KEYS } from './Caller';
import { InvariantChecker } from './InvariantChecker';
import { Nemesis } from './Nemesis';
import { FAULT_WINDOW_MS, MAX_TTL_MS, type Simulator, type Workload } from './Simulator';
import type { Machine } from './VirtualTime';

const HOLDER_ID_MODULE_PATH = require.resolve('../../src/store/holderId');
const holderIdModule = require(HOLDER_ID_MODULE_PATH) as object;

const RACE_INTERVAL_MS = 250;

/** Long enough for one slow hold to cause a stall, and for that stall to cause further ones. */
const DEADLOCKS_DURATION_MS = 40_000;
const SLOW_HOLD_MS = 8000;

/** In these workloads, the simulation starts each caller with a task. In the others, the callers choose their own. */
const PLANNED_WORKLOADS: ReadonlySet<Workload> = new Set(['deadlocks', 'races', 'longHolds', 'brokenKey']);

export interface Outcome {
    /** The first violation, if there is one. */
    readonly violation: string | undefined;
    /** How many grants were checked. Each key of a multi-key lock counts as one. */
    readonly grants: number;
    /** How many of them were handoffs. */
    readonly handoffs: number;
}

/** One run: a few processes contend for a few keys while the nemesis injects faults, and then they shut down. */
export class Simulation {
    readonly #simulator: Simulator;
    readonly #checker: InvariantChecker;
    /** The lock client of each live machine. */
    readonly #locks = new Map<Machine, RedisLock>();
    /** The machine of each caller that has not finished. */
    readonly #activeCallers = new Map<Caller, Machine>();

    constructor(simulator: Simulator) {
        this.#simulator = simulator;
        this.#checker = new InvariantChecker(simulator);
        simulator.observer = this.#checker.ledger;
        for (const [name, script] of Object.entries(scripts)) {
            if (typeof script === 'object') simulator.scriptNames.set(script.sha, name).set(script.text, name);
        }
        // Restart the holder sequence, because holder ids break ties in the wait queue.
        delete require.cache[HOLDER_ID_MODULE_PATH];
        Object.assign(holderIdModule, require(HOLDER_ID_MODULE_PATH));
    }

    async run(): Promise<Outcome> {
        const onUncaught = (error: Error): void => this.#checker.reportViolation(`uncaught ${error.stack}`);
        process.on('uncaughtException', onUncaught);
        await this.#runWorkload();
        await this.#shutDown();
        process.off('uncaughtException', onUncaught);
        const { violation, grantCount, handoffCount } = this.#checker;
        return { violation, grants: grantCount, handoffs: handoffCount };
    }

    async #runWorkload(): Promise<void> {
        const { faultLevel, random, time, workload } = this.#simulator;
        for (let count = random.between(2, 4); count > 0; count -= 1) this.#startMachine();
        const nemesis = new Nemesis(this.#simulator, this.#checker, this.#locks, () => this.#startMachine());
        const hasRandomFaults = faultLevel !== 'none' && workload !== 'brokenKey';
        for (let count = hasRandomFaults ? random.between(1, 6) : 0; count > 0; count -= 1) {
            time.after(random.between(0, FAULT_WINDOW_MS), () => nemesis.injectFault(), null);
        }
        if (faultLevel === 'failover') nemesis.planFailover(FAULT_WINDOW_MS);
        if (workload === 'deadlocks') this.#planDeadlocks();
        if (workload === 'races') this.#planRaces();
        if (workload === 'longHolds') this.#planLongHolds();
        if (workload === 'brokenKey') this.#planBrokenKey();
        this.#checker.progress.start();
        const faultsEndAt = faultLevel === 'none' && !PLANNED_WORKLOADS.has(workload) ? 0 : this.#simulator.faultsEndAt;
        const isDone = (): boolean =>
            time.now > faultsEndAt && [...this.#activeCallers.values()].every(({ isDead }) => isDead);
        await this.#expect(
            isDone,
            workload === 'longHolds' || workload === 'deadlocks' ? 240_000 : 60_000,
            'a caller never finished',
        );
        // A lock that was left behind must be noticed before closing the clients excuses it, or it expires.
        const settledAt = this.#checker.progress.nextVerdictAt();
        await this.#expect(() => time.now > settledAt, 60_000, 'the faults never healed');
    }

    /** Eight callers lock both keys, four lock `a` inside `b`, and two lock only `a`. All but one hold are short. */
    #planDeadlocks(): void {
        const { random, time } = this.#simulator;
        const endsAt = time.now + DEADLOCKS_DURATION_MS;
        let slowHoldAt = time.now + random.between(1000, 3000);
        let idleSince = time.now;
        // Every caller needs `a`, so no two of them work at once.
        const work = async (): Promise<void> => {
            this.#checker.progress.checkStall(time.now - idleSince);
            const isSlow = time.now > slowHoldAt;
            if (isSlow) slowHoldAt = Infinity;
            await time.sleep(isSlow ? SLOW_HOLD_MS : random.between(10, 30));
            idleSince = time.now;
        };
        const start = (count: number, outerKeys: string | string[], innerKey?: string): void => {
            for (let index = 0; index < count; index += 1) {
                this.#startCaller(...random.pick([...this.#locks]), random.between(0, 100), async (caller) => {
                    while (time.now < endsAt) await caller.workOnce(outerKeys, innerKey, work);
                });
            }
        };
        start(8, KEYS);
        start(4, 'b', 'a');
        start(2, 'a');
    }

    /** Lets all live machines try new keys at the same moment, again and again, as the hosts of a scheduled job do. */
    #planRaces(): void {
        const { random, time } = this.#simulator;
        const race = (keys: readonly string[]): void => {
            const startedAt = time.now;
            let refusalsLeft = this.#locks.size;
            for (const [machine, lock] of this.#locks) {
                this.#startCaller(machine, lock, 0, async (caller) => {
                    if (!(await caller.race(keys))) refusalsLeft -= 1;
                    if (refusalsLeft === 0) this.#checker.progress.checkRaceWithoutWinner(keys, startedAt);
                });
            }
        };
        for (let delay = 0; delay < FAULT_WINDOW_MS; delay += RACE_INTERVAL_MS) {
            const keys = random.chance(0.6) ? [`race${delay}`] : [`race${delay}a`, `race${delay}b`];
            time.after(delay, () => race(keys), null);
        }
    }

    /** Keeps each key busy with holds of several seconds, while a few calls wait for all keys. */
    #planLongHolds(): void {
        const { limits, random } = this.#simulator;
        const start = (delayMs: number, run: (caller: Caller) => Promise<void>): void =>
            this.#startCaller(...random.pick([...this.#locks]), delayMs, run);
        const typicalHoldMs = random.between(4000, 9000);
        for (const key of KEYS) {
            const [delayMs, holdMs] = [random.between(0, 1000), typicalHoldMs + random.between(-500, 500)];
            const limit = limits.includes(Infinity) ? Infinity : 1;
            start(delayMs, (caller) => caller.saturate(key, limit, holdMs));
            // The second reader overlaps with the first, so that the key never becomes free by itself.
            if (limit > 1) start(delayMs + holdMs / 2, (caller) => caller.saturate(key, limit, holdMs));
        }
        for (let count = random.between(1, 2); count > 0; count -= 1) {
            start(random.between(1000, FAULT_WINDOW_MS - 500), (caller) => caller.holdOnce(KEYS, 1, 100));
        }
    }

    /** Lets one client make many calls, each for a healthy key of its own and for a key whose requests fail. */
    #planBrokenKey(): void {
        const { random } = this.#simulator;
        const [machine, lock] = random.pick([...this.#locks]);
        this.#simulator.breakKey('broken', FAULT_WINDOW_MS);
        for (let count = random.between(5, 12); count > 0; count -= 1) {
            // A call requests its keys in sorted order, so the healthy key can come before or after the broken one.
            const keys = [`${random.pick(['account', 'order'])}${count}`, 'broken'];
            this.#startCaller(machine, lock, random.between(0, 500), (caller) => caller.holdOnce(keys, 1, 10));
        }
    }

    async #shutDown(): Promise<void> {
        const { faultLevel, servers, time } = this.#simulator;
        let openCount = this.#locks.size;
        for (const [machine, lock] of this.#locks) {
            machine.closedAt = time.now;
            time.after(0, () => void lock.close(null).then(() => (openCount -= 1)), machine);
        }
        await this.#expect(() => openCount === 0, 10_000, 'close() did not finish');
        await this.#expect(() => time.isIdle, 5000, 'a timer is still pending after close()');
        // The queue entries of a crashed process expire after a minute.
        const isEmpty = (): boolean => servers.every(({ redis }) => redis.call('dbsize') === 0);
        await this.#expect(isEmpty, faultLevel === 'none' ? 1000 : 65_000, 'a key was left in Redis');
    }

    /** Advances the simulation until the condition holds, and reports the violation if that takes too long. */
    async #expect(condition: () => boolean, timeoutMs: number, violation: string): Promise<void> {
        const { time } = this.#simulator;
        const onTimeout = (): void => {
            if (!condition()) this.#checker.reportViolation(violation);
        };
        time.after(timeoutMs, onTimeout, null);
        await time.runUntil(() => {
            this.#checker.checkMutualExclusion();
            this.#checker.reports.checkLeases();
            return this.#checker.violation !== undefined || condition();
        });
    }

    #startMachine(): void {
        const { commandTimeoutMs, gracePeriodMs, hosts, random, replicas, time } = this.#simulator;
        const machine = this.#simulator.createMachine();
        const lock = time.runOn(machine, () => new RedisLock());
        const connections = hosts.map((host, index) => [`connections.${index}.host`, host]);
        lock.configure(
            new ConfigParams({
                'options.command_timeout': commandTimeoutMs,
                'options.ttl': MAX_TTL_MS,
                'options.grace_period': gracePeriodMs,
                'options.replicas': replicas,
                'options.topology': hosts.length === 1 ? 'standalone' : 'redlock',
                ...Object.fromEntries(connections),
            }),
        );
        this.#locks.set(machine, lock);
        for (
            let count = PLANNED_WORKLOADS.has(this.#simulator.workload) ? 0 : random.between(1, 3);
            count > 0;
            count -= 1
        ) {
            this.#startCaller(machine, lock, random.between(0, 1000), (caller) => caller.run());
        }
    }

    #startCaller(machine: Machine, lock: RedisLock, delayMs: number, run: (caller: Caller) => Promise<void>): void {
        const caller = new Caller(this.#simulator, this.#checker, lock, this.#locks);
        this.#activeCallers.set(caller, machine);
        const start = (): void => void run(caller).then(() => this.#activeCallers.delete(caller));
        this.#simulator.time.after(delayMs, start, machine);
    }
}
