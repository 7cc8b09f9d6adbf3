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
const MIN_FAULT_MS = 30;
const MAX_FAULT_MS = 5000;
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
     * the failover guarantee. Every kind of fault occurs once before any is repeated. Packet loss comes first, so that
     * even a short run has it, and the quiet period after it.
     */
    async runSequentially(durationMs: number): Promise<FaultRecord[]> {
        const records: FaultRecord[] = [];
        let remaining: readonly Fault[] = [];
        for (const endsAt = clock() + durationMs; clock() < endsAt;) {
            await this.#waitUntilStable();
            if (remaining.length === 0) remaining = this.#faults;
            const fault = remaining.find(({ needsNamespaces }) => needsNamespaces) ?? this.#random.pick(remaining);
            remaining = remaining.filter((other) => other !== fault);
            records.push(await this.#injectAndRecover(fault));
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
            const context = this.#createContext(this.#environment.deployment.nodes);
            const target = fault.target === 'worker' ? context.worker : context.node;
            if (!busyTargets.has(target)) records.push(inject(fault, context, target));
            await sleep(this.#random.next() * MAX_FAULT_INTERVAL_MS);
        }
        return Promise.all(records);
    }

    async #injectAndRecover(fault: Fault): Promise<FaultRecord> {
        const { deployment } = this.#environment;
        const primaries = await filterNodes(deployment.nodes, (node) => node.isPrimary());
        const context = this.#createContext(fault.target === 'primary' ? primaries : deployment.nodes);
        const record = beginRecord(fault, context);
        await fault.inject(context);
        await waitForRecovery(deployment);
        return { ...record, endedAt: clock() };
    }

    async #waitUntilStable(): Promise<void> {
        const { deployment, ttlMs } = this.#environment;
        for (let healthySince = clock(); clock() - healthySince < ttlMs;) {
            await sleep(HEALTH_CHECK_INTERVAL_MS);
            if (await isHealthy(deployment)) continue;
            await waitForRecovery(deployment);
            healthySince = clock();
        }
    }

    #createContext(nodes: readonly RedisNode[]): FaultContext {
        const random = this.#random;
        const durationMs = MIN_FAULT_MS * (MAX_FAULT_MS / MIN_FAULT_MS) ** random.next();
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
