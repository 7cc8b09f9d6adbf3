import { format } from 'node:util';
import { Descriptor, References, type IContext } from 'pip-services4-components-node';
import type { RedisLock } from '../../src';
import { afterTest } from './hooks';
import { createLock } from './locks';
import { isInCurrentTest } from './testScope';

/** Acts as a container's logger, counters and tracer, and records what they receive. */
export class TelemetryRecorder {
    /** Every log line, as `level traceId: message`. */
    readonly lines: string[] = [];
    /** Log lines at warning level or above, as `traceId: message`. */
    readonly warnings: string[] = [];
    /** The name of a counter, once for each increment. */
    readonly counts: string[] = [];
    /** The current value of every counter and gauge that has been published. */
    readonly values = new Map<string, number>();
    /** The type of every metric that has been published. */
    readonly metricTypes = new Map<string, 'counter' | 'gauge' | 'timing'>();
    /** The name of a timing, once for each measurement. */
    readonly timings: string[] = [];
    /** Finished traces, as `component.operation`, followed by the error code if the operation failed. */
    readonly traces: string[] = [];

    /** The current value of a counter or gauge, by its name without the `redis_lock.` prefix. */
    metric(name: string): number | undefined {
        return this.values.get(`redis_lock.${name}`);
    }

    linesMatching(pattern: RegExp): string[] {
        return this.lines.filter((line) => pattern.test(line));
    }

    debug(context: IContext, message: string, ...args: unknown[]): void {
        this.#log('debug', context, format(message, ...args));
    }

    info(context: IContext, message: string, ...args: unknown[]): void {
        this.#log('info', context, format(message, ...args));
    }

    warn(context: IContext, message: string, ...args: unknown[]): void {
        this.#log('warn', context, format(message, ...args));
    }

    error(context: IContext, error: unknown, message: string, ...args: unknown[]): void {
        this.#log('error', context, `${format(message, ...args)} (${String(error)})`);
    }

    increment(name: string, amount: number): void {
        this.metricTypes.set(name, 'counter');
        this.values.set(name, (this.values.get(name) ?? 0) + amount);
        for (let count = 0; count < amount; count++) this.counts.push(name);
    }

    incrementOne(name: string): void {
        this.increment(name, 1);
    }

    last(name: string, value: number): void {
        this.metricTypes.set(name, 'gauge');
        this.values.set(name, value);
    }

    beginTiming(name: string): { endTiming(): void } {
        this.metricTypes.set(name, 'timing');
        return { endTiming: () => this.timings.push(name) };
    }

    beginTrace(_context: unknown, component: string, operation: string): object {
        const name = `${component}.${operation}`;
        return {
            endTrace: () => this.traces.push(name),
            endFailure: ({ code }: { code: string }) => this.traces.push(`${name}: ${code}`),
        };
    }

    #log(level: 'debug' | 'info' | 'warn' | 'error', context: IContext, message: string): void {
        const line = `${String(context.get('trace_id'))}: ${message}`;
        this.lines.push(`${level} ${line}`);
        if (level === 'warn' || level === 'error') this.warnings.push(line);
    }
}

/** Creates a lock client that has `observer` as its logger, counters and tracer, without opening it. */
export function createObservedLock(observer: object, ...parameters: Parameters<typeof createLock>): RedisLock {
    const lock = createLock(...parameters);
    const descriptors = ['logger', 'counters', 'tracer'].map((type) => new Descriptor('test', type, '*', '*', '1.0'));
    lock.setReferences(References.fromTuples(...descriptors.flatMap((descriptor) => [descriptor, observer])));
    return lock;
}

/** Opens a lock client that has `observer` as its logger, counters and tracer. */
export async function openObservedLock(...parameters: Parameters<typeof createObservedLock>): Promise<RedisLock> {
    const lock = createObservedLock(...parameters);
    await lock.open(null);
    return lock;
}

/** Collects the messages of the test's process warnings until it ends, instead of printing them. */
export function captureProcessWarnings(): string[] {
    const messages: string[] = [];
    const originalListeners = process.listeners('warning');
    process.removeAllListeners('warning').on('warning', ({ message }) => {
        if (isInCurrentTest()) messages.push(message);
    });
    afterTest(() => {
        process.removeAllListeners('warning');
        for (const listener of originalListeners) process.on('warning', listener);
    });
    return messages;
}
