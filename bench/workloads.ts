import { setTimeout as sleep } from 'node:timers/promises';
import { Redis } from 'ioredis';
import { isLockError } from '../src';
import type { LockClient, Release } from './adapters';
import { readInfoField } from './deployments';
import type { Deployment } from './deployments';
import { median, quantile } from './statistics';

/** Each client stands for one instance of a service, and has its own connections. */
export type Clients = readonly [LockClient, LockClient, LockClient, LockClient];

/** One round's figures, by the heading of their column. */
export type Figures = Record<string, number>;

/** Runs one round. Callers stop making new requests after `durationMs`, and complete those in progress. */
export type Workload = (clients: Clients, durationMs: number, deployment: Deployment) => Promise<Figures>;

/** The columns of the workloads with contention. */
export const COLUMN = {
    grantRate: 'Grants/s',
    p50Wait: 'p50 wait (ms)',
    p99Wait: 'p99 wait (ms)',
    maxWait: 'Max wait (ms)',
    commands: 'Commands per grant',
    serverCpu: 'Redis CPU per grant (µs)',
    inOrder: 'Grants in order (%)',
    served: 'Callers served (%)',
    capacity: 'Capacity (grants/s)',
    started: 'Started/s',
    completed: 'Completed/s',
} as const;

export const OVERLOAD = { factor: 4, workMs: 10, deadlineMs: 500, capacityCallers: 8, capacityMs: 1000 } as const;

/** Requests from different clients that are this close together may reach the server in either order. */
export const ORDER_TOLERANCE_MS = 5;

const now = (): number => performance.now();

let keySequence = 0;

/** Acquire-and-release cycles per second, each on a new key. */
export function uncontended(callers: number): Workload {
    return async ([client], durationMs) => ({
        [countOf(callers, 'caller')]: await cycleRate(callers, durationMs, () => client.acquire(newKey())),
    });
}

/** The duration of one acquire-and-release cycle on several new keys, in ms. */
export function uncontendedMultiKey(keyCount: number): Workload {
    return async ([client], durationMs) => {
        const rate = await cycleRate(1, durationMs, () => client.acquireAll(Array.from({ length: keyCount }, newKey)));
        return { [countOf(keyCount, 'key')]: 1000 / rate };
    };
}

/** Callers repeatedly take a lock, hold it for `workMs`, and release it. */
export function contended(
    callers: number,
    workMs: number,
    acquire: (client: LockClient) => Promise<Release>,
): Workload {
    return async (clients, durationMs, deployment) => {
        const waits: number[] = [];
        const cpuBefore = await serverCpuMicros(deployment);
        const stopCounting = countCommands();
        const startedAt = now();
        await runCallers(clients, callers, async (client) => {
            do {
                const requestedAt = now();
                const release = await acquire(client);
                waits.push(now() - requestedAt);
                await sleep(workMs);
                await release();
            } while (now() < startedAt + durationMs);
        });
        return {
            [COLUMN.grantRate]: (1000 * waits.length) / (now() - startedAt),
            [COLUMN.p50Wait]: median(waits),
            [COLUMN.p99Wait]: quantile(waits, 0.99),
            [COLUMN.maxWait]: quantile(waits, 1),
            [COLUMN.commands]: stopCounting() / waits.length,
            [COLUMN.serverCpu]: ((await serverCpuMicros(deployment)) - cpuBefore) / waits.length,
        };
    };
}

/** The median time from a release to the next grant, in ms, while the number of waiters stays constant. */
export function handoff(waiters: number): Workload {
    return async (clients, durationMs) => {
        const handoffTimes: number[] = [];
        let endsAt: number | undefined;
        let releasedAt: number | undefined;
        const caller = async (index: number): Promise<void> => {
            const release = await clientAt(clients, index).acquire('handoff');
            if (releasedAt !== undefined) endsAt ??= now() + durationMs;
            let replacement: Promise<void> | undefined;
            if (now() < (endsAt ?? Infinity)) {
                if (releasedAt !== undefined) handoffTimes.push(now() - releasedAt);
                replacement = caller(index + 1);
                // A constant hold time could synchronize with the poll interval.
                await sleep(2 + Math.random() * 10);
            }
            releasedAt = now();
            await release();
            await replacement;
        };
        await Promise.all(Array.from({ length: waiters + 1 }, (_, index) => caller(index)));
        return { [countOf(waiters, 'waiter')]: median(handoffTimes) };
    };
}

/** Callers release one key immediately and request it again. Only grants within the duration count. */
export function hotKey(callers: number): Workload {
    return async (clients, durationMs) => {
        /** The request time of each waiting caller, oldest first. */
        const waitingSince = new Map<number, number>();
        const servedCallers = new Set<number>();
        let grants = 0;
        let grantsInOrder = 0;
        const endsAt = now() + durationMs;
        await runCallers(clients, callers, async (client, index) => {
            do {
                const requestedAt = now();
                waitingSince.set(index, requestedAt);
                const release = await client.acquire('hot');
                waitingSince.delete(index);
                if (now() < endsAt) {
                    const [oldestRequest = requestedAt] = waitingSince.values();
                    grants += 1;
                    servedCallers.add(index);
                    if (oldestRequest > requestedAt - ORDER_TOLERANCE_MS) grantsInOrder += 1;
                }
                await release();
            } while (now() < endsAt);
        });
        return {
            [COLUMN.grantRate]: (1000 * grants) / durationMs,
            [COLUMN.inOrder]: (100 * grantsInOrder) / grants,
            [COLUMN.served]: (100 * servedCallers.size) / callers,
        };
    };
}

/**
 * Measures the capacity of one key, and then offers it a multiple of that. Requests arrive at even intervals, whether
 * or not earlier ones have been served. Counting starts after two deadlines, when the queue has reached its full length.
 */
export const overload: Workload = async (clients, durationMs, deployment) => {
    const { factor, workMs, deadlineMs, capacityCallers, capacityMs } = OVERLOAD;
    const saturate = contended(capacityCallers, workMs, (client) => client.acquire('overload'));
    const capacity = (await saturate(clients, capacityMs, deployment))[COLUMN.grantRate] ?? NaN;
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

/** Picks two different keys out of `keyCount`, like the accounts of a transfer. */
export function randomKeyPair(keyCount: number): string[] {
    const first = Math.floor(Math.random() * keyCount);
    const second = (first + 1 + Math.floor(Math.random() * (keyCount - 1))) % keyCount;
    return [`account:${first}`, `account:${second}`];
}

async function cycleRate(callers: number, durationMs: number, acquire: () => Promise<Release>): Promise<number> {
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
    return (1000 * cycles) / (now() - startedAt);
}

async function runCallers(
    clients: Clients,
    count: number,
    caller: (client: LockClient, index: number) => Promise<void>,
): Promise<void> {
    await Promise.all(Array.from({ length: count }, (_, index) => caller(clientAt(clients, index), index)));
}

function clientAt(clients: Clients, index: number): LockClient {
    return clients[index % clients.length] ?? clients[0];
}

/**
 * Counts the commands that ioredis sends in this process. The server's own statistics cannot tell them from the commands
 * that scripts run.
 *
 * @returns a function that stops counting and returns the count
 */
function countCommands(): () => number {
    // oxlint-disable-next-line typescript/unbound-method -- it is applied to the right receiver below
    const { sendCommand } = Redis.prototype;
    let count = 0;
    Redis.prototype.sendCommand = function (...args) {
        count += 1;
        return sendCommand.apply(this, args);
    };
    return () => {
        Redis.prototype.sendCommand = sendCommand;
        return count;
    };
}

async function serverCpuMicros(deployment: Deployment): Promise<number> {
    const seconds = await Promise.all(['used_cpu_user', 'used_cpu_sys'].map((name) => readInfoField(deployment, name)));
    return 1e6 * seconds.reduce((sum, value) => sum + Number(value), 0);
}

function newKey(): string {
    return `free:${keySequence++}`;
}

function countOf(count: number, noun: string): string {
    return `${count} ${noun}${count === 1 ? '' : 's'}`;
}
