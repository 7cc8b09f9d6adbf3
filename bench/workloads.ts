import { setTimeout as sleep } from 'node:timers/promises';
import { isLockError } from '../src';
import { Random } from '../test/support/Random';
import type { LockClient, Release } from './adapters';
import { countCommands, LEAD_IN_MS, runCaller, type CallerLog } from './callers';
import { measureRoundTrip, readServerCpu, type Deployment } from './deployments';
import { runInProcesses } from './processes';
import { median, quantile, sum } from './statistics';

/** Each client stands for one instance of a service, and has its own connections. */
export type Clients = readonly [LockClient, LockClient, LockClient, LockClient];

/** An adapter, connected to the deployment of a scenario. */
export interface Participant {
    readonly name: string;
    readonly clients: Clients;
}

/** One round's figures, by the heading of their column. */
export type Figures = Record<string, number>;

/** Runs one round. Callers stop making new requests after `durationMs`, and complete those in progress. */
export type Workload = (participant: Participant, durationMs: number, deployment: Deployment) => Promise<Figures>;

type Acquire = (client: LockClient) => Promise<Release>;

/** The columns of the workloads with contention. */
export const COLUMN = {
    grantRate: 'Grants/s',
    permitRate: 'Permits/s',
    p50Wait: 'p50 wait (ms)',
    p99Wait: 'p99 wait (ms)',
    commands: 'Commands per grant',
    serverCpu: 'Redis CPU per grant (µs)',
    served: 'Callers served (%)',
    capacity: 'Capacity (grants/s)',
    started: 'Started/s',
    completed: 'Completed/s',
} as const;

const COST_COLUMNS = [COLUMN.p50Wait, COLUMN.p99Wait, COLUMN.commands, COLUMN.serverCpu];

/** Whether the best of several locks is the one with the lowest figure in a column. */
export function isCost(column: string): boolean {
    return COST_COLUMNS.some((heading) => column.endsWith(heading));
}

export const OVERLOAD = { factor: 4, workMs: 10, deadlineMs: 500, capacityCallers: 8, capacityMs: 1000 } as const;

const now = (): number => performance.now();

let keySequence = 0;

/** Callers acquire a new key and release it immediately. */
export function uncontended(callers: number): Workload {
    return withoutWaiting(callers, (client) => client.acquire(newKey()));
}

/** Callers take a permit of one semaphore, which has enough for all of them, and release it immediately. */
export function freePermits(callers: number): Workload {
    return withoutWaiting(callers, (client) => client.acquirePermits('free-permits', 2 * callers, 1));
}

function withoutWaiting(callers: number, acquire: Acquire): Workload {
    return async ({ clients: [client] }, durationMs, deployment) => {
        const cpuBefore = await readServerCpu(deployment);
        const { cycles, elapsedMs } = await runCycles(callers, durationMs, () => acquire(client));
        const cpuMicros = (await readServerCpu(deployment)) - cpuBefore;
        return {
            [columnFor(callers, COLUMN.grantRate)]: (1000 * cycles) / elapsedMs,
            [columnFor(callers, COLUMN.serverCpu)]: cpuMicros / cycles,
        };
    };
}

/** The heading of a column in a table that has several numbers of callers. */
export function columnFor(callers: number, heading: string): string {
    return `${countOf(callers, 'caller')}: ${heading}`;
}

/** The duration of one acquire-and-release cycle on several new keys, in round trips. */
export function uncontendedMultiKey(keyCount: number): Workload {
    return async ({ clients: [client] }, durationMs, deployment) => {
        const acquire = (): Promise<Release> => client.acquireAll(Array.from({ length: keyCount }, newKey));
        const { cycles, elapsedMs } = await runCycles(1, durationMs, acquire);
        return { [countOf(keyCount, 'key')]: elapsedMs / cycles / (await measureRoundTrip(deployment)) };
    };
}

/** Callers repeatedly take a lock, hold it for `workMs`, and release it. */
export function contended(callers: number, workMs: number, acquire: Acquire): Workload {
    return async ({ clients }, durationMs, deployment) => {
        const [logs, commands, cpuMicros] = await Promise.all([
            runCallers(clients, callers, workMs, durationMs, acquire),
            countCommands(durationMs, deployment.admins),
            measureServerCpu(deployment, durationMs),
        ]);
        return contentionFigures(logs, commands, cpuMicros, durationMs);
    };
}

/** Like {@link contended} on one key, with each client in a process of its own. */
export function contendedInProcesses(callers: number, workMs: number): Workload {
    return async ({ name }, durationMs, deployment) => {
        const [results, cpuMicros] = await Promise.all([
            runInProcesses({ adapterName: name, target: deployment.target, callers, workMs, durationMs }),
            measureServerCpu(deployment, durationMs),
        ]);
        const logs = results.flatMap((result) => result.logs);
        return contentionFigures(logs, sum(results.map(({ commands }) => commands)), cpuMicros, durationMs);
    };
}

/** Like {@link contended} on one semaphore, with a group of callers for each of the weights. */
export function weighted(permits: number, weights: readonly number[], groupSize: number, workMs: number): Workload {
    return async ({ clients }, durationMs, deployment) => {
        const runGroup = async (weight: number): Promise<{ logs: CallerLog[]; permitRate: number }> => {
            const acquire: Acquire = (client) => client.acquirePermits('weighted', permits, weight);
            const logs = await runCallers(clients, groupSize, workMs, durationMs, acquire);
            return { logs, permitRate: weight * grantRate(logs, durationMs) };
        };
        const [groups, commands, cpuMicros] = await Promise.all([
            Promise.all(weights.map(runGroup)),
            countCommands(durationMs, deployment.admins),
            measureServerCpu(deployment, durationMs),
        ]);
        const logs = groups.flatMap((group) => group.logs);
        return {
            [COLUMN.permitRate]: sum(groups.map(({ permitRate }) => permitRate)),
            [COLUMN.served]: percentServed(logs),
            ...contentionFigures(logs, commands, cpuMicros, durationMs),
        };
    };
}

/** One caller wants all of `keyCount` keys, while each of the others wants a random one of them. */
export function starvation(keyCount: number, singleKeyCallers: number, workMs: number): Workload {
    const keyAt = (index: number): string => `starvation:${index}`;
    const keys = Array.from({ length: keyCount }, (_, index) => keyAt(index));
    const acquireOne: Acquire = (client) => client.acquire(keyAt(Math.floor(Math.random() * keyCount)));
    return async ({ clients }, durationMs) => {
        const [multiKey, singleKey] = await Promise.all([
            runCaller(() => clients[0].acquireAll(keys), workMs, durationMs),
            runCallers(clients, singleKeyCallers, workMs, durationMs, acquireOne),
        ]);
        return {
            [`${keyCount}-key grants/s`]: grantRate([multiKey], durationMs),
            [`Longest ${keyCount}-key wait (ms)`]: quantile(multiKey.waits, 1),
            'Single-key grants/s': grantRate(singleKey, durationMs),
        };
    };
}

/** Callers release one key immediately and request it again. */
export function hotKey(callers: number): Workload {
    return async ({ clients }, durationMs) => {
        const logs = await runCallers(clients, callers, 0, durationMs, (client) => client.acquire('hot'));
        return {
            [COLUMN.grantRate]: grantRate(logs, durationMs),
            [COLUMN.served]: percentServed(logs),
        };
    };
}

/**
 * Measures the capacity of one key, and then offers it a multiple of that. Requests arrive at even intervals, whether
 * or not earlier ones have been served. Counting starts after two deadlines, when the queue has reached its full length.
 */
export const overload: Workload = async ({ clients }, durationMs) => {
    const { factor, workMs, deadlineMs, capacityCallers, capacityMs } = OVERLOAD;
    const logs = await runCallers(clients, capacityCallers, workMs, capacityMs, (client) => client.acquire('overload'));
    const capacity = grantRate(logs, capacityMs);
    const countsFrom = now() + 2 * deadlineMs;
    const endsAt = countsFrom + durationMs;
    let started = 0;
    let completed = 0;
    const request = async (client: LockClient): Promise<void> => {
        const signal = AbortSignal.timeout(deadlineMs);
        const release = await client.acquire('overload', signal).catch((error: unknown) => {
            if (!isLockError(error, 'LOCK_TIMEOUT') && !isLockError(error, 'LOCK_ABORTED')) throw error;
        });
        if (release === undefined) return;
        const isCounted = now() >= countsFrom && now() < endsAt;
        const isComplete = await sleep(workMs, true, { signal }).catch(() => false);
        if (isCounted) started += 1;
        if (isCounted && isComplete) completed += 1;
        await release();
    };
    const requests: Promise<void>[] = [];
    for (let dueAt = now(); dueAt < endsAt; dueAt += 1000 / (factor * capacity)) {
        if (dueAt > now()) await sleep(dueAt - now());
        requests.push(request(clientAt(clients, requests.length)));
    }
    await Promise.all(requests);
    return {
        [COLUMN.capacity]: capacity,
        [COLUMN.started]: (1000 * started) / durationMs,
        [COLUMN.completed]: (1000 * completed) / durationMs,
    };
};

/**
 * Requests for one key arrive at random times (a Poisson process), whether or not earlier ones have been served. Each
 * participant has its own generator with the same seed, so within a round, all of them get the same arrivals.
 */
export function randomArrivals(requestsPerSecond: number, workMs: number): Workload {
    const generators = new Map<string, Random>();
    return async ({ name, clients }, durationMs) => {
        const random = generators.get(name) ?? new Random(1);
        generators.set(name, random);
        const nextGapMs = (): number => (-1000 * Math.log(1 - random.next())) / requestsPerSecond;
        const measureWait = async (client: LockClient): Promise<number> => {
            const requestedAt = now();
            const release = await client.acquire('arrivals');
            const wait = now() - requestedAt;
            await sleep(workMs);
            await release();
            return wait;
        };
        const requests: Promise<number>[] = [];
        const startedAt = now();
        for (let dueAt = startedAt; dueAt < startedAt + durationMs; dueAt += nextGapMs()) {
            if (dueAt > now()) await sleep(dueAt - now());
            requests.push(measureWait(clientAt(clients, requests.length)));
        }
        const waits = await Promise.all(requests);
        return { [COLUMN.p50Wait]: median(waits), [COLUMN.p99Wait]: quantile(waits, 0.99) };
    };
}

/** Picks two different keys out of `keyCount`, like the accounts of a transfer. */
export function randomKeyPair(keyCount: number): string[] {
    const first = Math.floor(Math.random() * keyCount);
    const second = (first + 1 + Math.floor(Math.random() * (keyCount - 1))) % keyCount;
    return [`account:${first}`, `account:${second}`];
}

async function runCycles(
    callers: number,
    durationMs: number,
    acquire: () => Promise<Release>,
): Promise<{ cycles: number; elapsedMs: number }> {
    let cycles = 0;
    const startedAt = now();
    const caller = async (): Promise<void> => {
        do {
            const release = await acquire();
            await release();
            cycles += 1;
        } while (now() < startedAt + durationMs);
    };
    await Promise.all(Array.from({ length: callers }, caller));
    return { cycles, elapsedMs: now() - startedAt };
}

function runCallers(
    clients: Clients,
    count: number,
    workMs: number,
    durationMs: number,
    acquire: Acquire,
): Promise<CallerLog[]> {
    return Promise.all(
        Array.from({ length: count }, (_, index) =>
            runCaller(() => acquire(clientAt(clients, index)), workMs, durationMs),
        ),
    );
}

function clientAt(clients: Clients, index: number): LockClient {
    return clients[index % clients.length] ?? clients[0];
}

function contentionFigures(
    logs: readonly CallerLog[],
    commands: number,
    cpuMicros: number,
    durationMs: number,
): Figures {
    const grants = sum(logs.map((log) => log.grants));
    const waits = logs.flatMap((log) => log.waits);
    return {
        [COLUMN.grantRate]: grantRate(logs, durationMs),
        [COLUMN.p50Wait]: median(waits),
        [COLUMN.p99Wait]: quantile(waits, 0.99),
        [COLUMN.commands]: commands / grants,
        [COLUMN.serverCpu]: cpuMicros / grants,
    };
}

function grantRate(logs: readonly CallerLog[], durationMs: number): number {
    return (1000 * sum(logs.map(({ grants }) => grants))) / durationMs;
}

function percentServed(logs: readonly CallerLog[]): number {
    return (100 * logs.filter(({ grants }) => grants > 0).length) / logs.length;
}

/** The CPU time of the servers within the window of the callers that start now, in µs. */
async function measureServerCpu(deployment: Deployment, windowMs: number): Promise<number> {
    const readAfter = async (delayMs: number): Promise<number> => {
        await sleep(delayMs);
        return readServerCpu(deployment);
    };
    const [before, after] = await Promise.all([readAfter(LEAD_IN_MS), readAfter(LEAD_IN_MS + windowMs)]);
    return after - before;
}

function newKey(): string {
    return `free:${keySequence++}`;
}

function countOf(count: number, noun: string): string {
    return `${count} ${noun}${count === 1 ? '' : 's'}`;
}
