import { setTimeout as sleep } from 'node:timers/promises';
import { clock } from '../support/clock';
import type { Random } from '../support/Random';
import { filterNodes, isHealthy, waitForRecovery } from './Deployment';
import type { Fault, FaultContext } from './faults';
import type { Incident } from './history';
import type { RedisNode } from './RedisNode';
import type { Worker } from './Worker';

/** An injected fault. */
export interface FaultRecord extends Incident {
    readonly fault: Fault;
}

type Environment = Pick<FaultContext, 'deployment' | 'network' | 'ttlMs'>;

/** Fault durations are distributed log-uniformly between these bounds. */
interface Durations {
    readonly minMs: number;
    readonly maxMs: number;
}

const DURATIONS: Durations = { minMs: 30, maxMs: 5000 };
const SURVIVABLE_DURATIONS: Durations = { minMs: 750, maxMs: 3000 };
/** Two outages count as one unless a renewal succeeds between them. A reconnect and a retry take up to 1 s each. */
const TIME_TO_RENEW_MS = 2500;
/** The longest interval between the starts of two concurrent faults. */
const MAX_FAULT_INTERVAL_MS = 2000;
/** With `options.replicas`, the shorter lags slow grants down, and the longest makes them fail. */
const REPLICATION_LAGS_MS = [100, 300, 1500];
const HEALTH_CHECK_INTERVAL_MS = 200;

/** Injects faults into servers, workers and the network. The seed determines its choices, but not the timing. */
export class Nemesis {
    readonly #environment: Environment;
    readonly #workers: readonly Worker[];
    readonly #random: Random;
    readonly #faults: readonly Fault[];

    constructor(environment: Environment, workers: readonly Worker[], random: Random, faults: readonly Fault[]) {
        this.#environment = environment;
        this.#workers = workers;
        this.#random = random;
        this.#faults = faults;
    }

    /**
     * Injects one fault at a time, each after the deployment has been healthy for one TTL. This is the precondition of
     * the failover guarantee. Every kind of fault occurs once before any is repeated. Each round begins with the first
     * fault of the list, so that even a short run has that fault, and any quiet period after it.
     */
    async runSequentially(durationMs: number): Promise<FaultRecord[]> {
        const records: FaultRecord[] = [];
        let remaining: readonly Fault[] = [];
        for (const endsAt = clock() + durationMs; clock() < endsAt;) {
            await this.#waitUntilStable(this.#environment.ttlMs);
            if (remaining.length === 0) remaining = this.#faults;
            const fault = remaining.find((other) => other === this.#faults[0]) ?? this.#random.pick(remaining);
            remaining = remaining.filter((other) => other !== fault);
            records.push(await this.#injectAndRecover(fault, DURATIONS));
            await sleep(fault.quietMs ?? 0);
        }
        return records;
    }

    /**
     * Injects one brief fault at a time, and lets the clients renew their leases in between. Each round has every kind
     * of fault once, and the first round is always completed. The run begins with the first fault of the list.
     */
    async runSurvivably(durationMs: number): Promise<FaultRecord[]> {
        const { deployment, ttlMs } = this.#environment;
        const records: FaultRecord[] = [];
        let remaining: readonly Fault[] = [];
        // A fault in which a server can lose its state or its role is covered by the failover guarantee only if the
        // replicas have been in sync for one TTL. The other faults fill that time.
        const canFailOver = (fault: Fault): boolean => deployment.replication !== undefined && !fault.strandsNoLocks;
        let mayFailOverAt = clock();
        for (const endsAt = clock() + durationMs; clock() < endsAt || records.length < this.#faults.length;) {
            await this.#waitUntilStable(TIME_TO_RENEW_MS);
            if (remaining.length === 0) remaining = this.#faults;
            const isFailoverDue = clock() >= mayFailOverAt;
            const preferred = remaining.filter((fault) => canFailOver(fault) === isFailoverDue);
            if (preferred.length === 0 && !isFailoverDue) continue;
            const candidates = preferred.length > 0 ? preferred : remaining;
            const fault = this.#random.pick(records.length === 0 ? remaining.slice(0, 1) : candidates);
            remaining = remaining.filter((other) => other !== fault);
            records.push(await this.#injectAndRecover(fault, SURVIVABLE_DURATIONS));
            if (canFailOver(fault)) mayFailOverAt = clock() + ttlMs;
            await sleep(fault.quietMs ?? 0);
        }
        return records;
    }

    /** Injects faults at random intervals, without waiting for earlier ones to end. */
    async runConcurrently(durationMs: number): Promise<FaultRecord[]> {
        const faults = this.#faults.filter(({ usesNetwork }) => !usesNetwork);
        const busyTargets = new Set<RedisNode | Worker>();
        const records: Promise<FaultRecord>[] = [];
        const inject = async (
            fault: Fault,
            context: FaultContext,
            target: RedisNode | Worker,
        ): Promise<FaultRecord> => {
            const record = beginRecord(fault, context);
            busyTargets.add(target);
            await fault.inject(context).catch((error: unknown) => {
                // A failover is refused while another one is in progress, or when no replica is available.
                if (!fault.needsReplicas) throw error;
            });
            busyTargets.delete(target);
            return { ...record, endedAt: clock() };
        };
        for (const endsAt = clock() + durationMs; clock() < endsAt;) {
            const fault = this.#random.pick(faults);
            const context = this.#createContext(this.#environment.deployment.nodes, DURATIONS);
            const target = fault.target === 'worker' ? context.worker : context.node;
            if (!busyTargets.has(target)) records.push(inject(fault, context, target));
            await sleep(this.#random.next() * MAX_FAULT_INTERVAL_MS);
        }
        return Promise.all(records);
    }

    async #injectAndRecover(fault: Fault, durations: Durations): Promise<FaultRecord> {
        const { deployment } = this.#environment;
        const primaries = await filterNodes(deployment.nodes, (node) => node.isPrimary());
        const context = this.#createContext(fault.target === 'primary' ? primaries : deployment.nodes, durations);
        const record = beginRecord(fault, context);
        await fault.inject(context);
        await waitForRecovery(deployment);
        return { ...record, endedAt: clock() };
    }

    async #waitUntilStable(durationMs: number): Promise<void> {
        const { deployment } = this.#environment;
        for (let healthySince = clock(); clock() - healthySince < durationMs;) {
            await sleep(HEALTH_CHECK_INTERVAL_MS);
            if (await isHealthy(deployment)) continue;
            await waitForRecovery(deployment);
            healthySince = clock();
        }
    }

    #createContext(nodes: readonly RedisNode[], { maxMs, minMs }: Durations): FaultContext {
        const random = this.#random;
        const durationMs = minMs * (maxMs / minMs) ** random.next();
        const lagMs = random.pick(REPLICATION_LAGS_MS);
        return {
            ...this.#environment,
            node: random.pick(nodes),
            worker: random.pick(this.#workers),
            durationMs,
            lagMs,
        };
    }
}

function beginRecord(fault: Fault, { worker }: FaultContext): Omit<FaultRecord, 'endedAt'> {
    return { fault, startedAt: clock(), pid: fault.target === 'worker' ? worker.pid : undefined };
}
