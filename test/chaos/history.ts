import { openSync, readFileSync, writeSync } from 'node:fs';
import { clock } from '../support/clock';
import type { Period } from './periods';

/** What a call asks for. */
export interface Request {
    readonly keys: readonly string[];
    readonly isExclusive: boolean;
    /** Present if the call takes `weight` of the `permits` of a semaphore. */
    readonly semaphore?: { readonly permits: number; readonly weight: number } | undefined;
    readonly minHoldTime: number;
    /** Present if the call is a `resume`: the period from the job's acquisition to the end of that lease. */
    readonly job?: Period;
}

/** What a worker records about one of its calls. */
export type CallEvent =
    | ({ readonly type: 'request' } & Request)
    /** The lease was valid at this time. The tokens are in the order of the keys. */
    | { readonly type: 'held'; readonly fencingTokens: readonly number[] }
    /** `refused` is a timeout, or null from `resume`. */
    | { readonly type: 'release' | 'lost' | 'refused' }
    /** The call, or a call that re-enters its lock, has asked for this TTL. */
    | { readonly type: 'ttl'; readonly ttlMs: number }
    | { readonly type: 'error'; readonly message: string };

export type HistoryEvent =
    | (CallEvent & { readonly pid: number; readonly id: number })
    /** A worker process has ended. */
    | { readonly type: 'exit'; readonly pid: number }
    /** Until this time, a process was not running, the deployment was unhealthy, or a call ran that reported an outage. */
    | { readonly type: 'stall' | 'unhealthy' | 'outage'; readonly since: number; readonly pid?: number | undefined };

/** One call of a worker to acquire, hold and release a lock. Times are those of `clock()`. */
export interface Operation extends Request {
    readonly pid: number;
    readonly id: number;
    readonly requestedAt: number;
    /** The period in which the worker saw a valid lease. Missing if it never did. */
    hold?: { readonly fencingTokens: readonly number[]; readonly from: number; until: number };
    /** The shortest TTL of the call and of its reentrant calls. Missing if they all use the default. */
    ttlMs?: number;
    /** When the worker began the release, gave up, or was killed. */
    endedAt: number;
    outcome: 'killed' | 'release' | 'lost' | 'refused' | 'error';
    error?: string;
}

/** A period in which something was wrong. */
export interface Incident extends Period {
    /** Present if the incident was confined to this worker. */
    readonly pid?: number | undefined;
}

export interface History {
    readonly operations: readonly Operation[];
    /** When a worker, a server or the process with the proxies did not run, as on an overloaded machine. */
    readonly stalls: readonly Incident[];
    /** When a server was unavailable or a failover was in progress, whether or not a fault was injected. */
    readonly unhealthy: readonly Period[];
    /** The calls that failed with `CONNECTION_FAILED` or `NO_QUORUM`. */
    readonly outages: readonly Incident[];
}

/** Appends to a history that several processes share. */
export class HistoryWriter {
    readonly #file: number;

    constructor(readonly path: string) {
        this.#file = openSync(path, 'a');
    }

    /** Uses a single write, so that a killed worker leaves no partial line. */
    record(event: HistoryEvent, time = clock()): void {
        writeSync(this.#file, `${JSON.stringify({ time, ...event })}\n`);
    }
}

export function readHistory(path: string): History {
    const operations = new Map<string, Operation>();
    const periods = { stall: [] as Incident[], unhealthy: [] as Incident[], outage: [] as Incident[] };
    for (const line of readFileSync(path, 'utf8').split('\n').slice(0, -1)) {
        const { time, ...event } = JSON.parse(line) as HistoryEvent & { time: number };
        if ('since' in event) {
            periods[event.type].push({ startedAt: event.since, endedAt: time, pid: event.pid });
        } else if (event.type === 'exit') {
            for (const operation of operations.values()) {
                if (operation.pid === event.pid) operation.endedAt = Math.min(operation.endedAt, time);
            }
        } else if (event.type === 'request') {
            const { type: _, ...request } = event;
            const operation: Operation = { ...request, requestedAt: time, endedAt: Infinity, outcome: 'killed' };
            operations.set(`${event.pid} ${event.id}`, operation);
        } else {
            const operation = operations.get(`${event.pid} ${event.id}`);
            if (operation === undefined) throw new Error(`Event without a request: ${line}`);
            if (event.type === 'held') {
                operation.hold ??= { fencingTokens: event.fencingTokens, from: time, until: time };
                operation.hold.until = time;
            } else if (event.type === 'ttl') {
                operation.ttlMs = Math.min(operation.ttlMs ?? Infinity, event.ttlMs);
            } else {
                operation.endedAt = time;
                operation.outcome = event.type;
                if (event.type === 'error') operation.error = event.message;
            }
        }
    }
    const { outage: outages, stall: stalls, unhealthy } = periods;
    return { operations: [...operations.values()], stalls, unhealthy, outages };
}
