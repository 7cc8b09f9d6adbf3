import { format } from 'node:util';
import { Descriptor } from 'pip-services4-components-node';
import type { IContext, IReferences } from 'pip-services4-components-node';
import { asContext } from './context';
import type { LockContext } from './context';
import { errorCode, formatKeys, isQueueFullError } from './errors';

// The parts of the toolkit's ILogger, ICounters and ITracer that we use. Declared here to avoid a dependency on
// pip-services4-observability-node.

type LogLevel = 'debug' | 'info' | 'warn';

interface Logger extends Record<LogLevel, (context: IContext, message: string, ...args: unknown[]) => unknown> {
    error(context: IContext, error: Error, message: string, ...args: unknown[]): unknown;
}

interface Counters {
    increment(name: string, value: number): unknown;
    incrementOne(name: string): unknown;
    last(name: string, value: number): unknown;
    beginTiming(name: string): { endTiming(): unknown };
}

interface Tracer {
    beginTrace(context: IContext, component: string, operation: string): Trace;
}

interface Trace {
    endTrace(): unknown;
    endFailure(error: unknown): unknown;
}

/** Ends a measurement. Receives the error if the measured operation failed. */
export type EndMeasurement = (error?: unknown) => void;

const COMPONENT = 'redis_lock';

const COUNTERS = [
    'acquire.exec_count',
    'acquire.exec_errors',
    'acquire.timeout',
    'acquire.aborted',
    'acquire.queue_full',
    'lease.lost',
    'renew.exec_errors',
    'connection.lost',
] as const;

const GAUGES = ['acquire.waiting', 'lease.held'] as const;

type Counter = (typeof COUNTERS)[number];
type Gauge = (typeof GAUGES)[number];

/** Lock clients that report to the same counters share their gauges. Otherwise each would overwrite the other's value. */
const gaugeValues = new WeakMap<Counters, Partial<Record<Gauge, number>>>();

/**
 * Reports to the loggers, counters and tracers among the component's references.
 *
 * No method throws: a faulty telemetry component must not affect locking.
 */
export class Telemetry {
    #loggers: readonly Logger[] = [];
    #counters: readonly Counters[] = [];
    #tracers: readonly Tracer[] = [];
    /** This lock client's share of each gauge. */
    readonly #gauges: Record<Gauge, number> = { 'acquire.waiting': 0, 'lease.held': 0 };
    readonly #issuedWarnings = new Set<string>();

    setReferences(references: IReferences): void {
        const find = <T>(type: string): T[] => references.getOptional<T>(new Descriptor('*', type, '*', '*', '1.0'));
        const previousCounters = this.#counters;
        this.#loggers = find('logger');
        this.#counters = find('counters');
        this.#tracers = find('tracer');
        // Move this client's share to the new counters, which will receive the matching decrements.
        for (const gauge of GAUGES.filter((name) => this.#gauges[name] > 0)) {
            publishGauge(previousCounters, gauge, -this.#gauges[gauge]);
            publishGauge(this.#counters, gauge, this.#gauges[gauge]);
        }
    }

    /** Logs a message with `util.format` placeholders. */
    log(level: LogLevel, context: LockContext, message: string, ...args: unknown[]): void {
        callEach(this.#loggers, (logger) => logger[level](asContext(context), message, ...args));
    }

    /** Logs a warning about the application or its deployment, the first time only. Without a logger, it becomes a process warning. */
    warnOnce(context: LockContext, message: string, ...args: unknown[]): void {
        if (this.#issuedWarnings.has(message)) return;
        this.#issuedWarnings.add(message);
        if (this.#loggers.length === 0) emitProcessWarning(message, ...args);
        this.log('warn', context, message, ...args);
    }

    /** Logs an error that no caller will receive. Without a logger, it becomes a process warning. */
    reportError(context: LockContext, error: Error, message: string, ...args: unknown[]): void {
        if (this.#loggers.length === 0) emitProcessWarning(`${message}: %s`, ...args, error.message);
        callEach(this.#loggers, (logger) => logger.error(asContext(context), error, message, ...args));
    }

    count(counter: Counter): void {
        callEach(this.#counters, (counters) => counters.incrementOne(`${COMPONENT}.${counter}`));
    }

    adjustGauge(gauge: Gauge, delta: 1 | -1): void {
        this.#gauges[gauge] += delta;
        if (this.#counters.length > 0) publishGauge(this.#counters, gauge, delta);
    }

    /** Publishes every counter and gauge, so that alerts on their rate also see the first event. */
    initializeMetrics(): void {
        for (const counter of COUNTERS) {
            callEach(this.#counters, (counters) => counters.increment(`${COMPONENT}.${counter}`, 0));
        }
        for (const gauge of GAUGES) publishGauge(this.#counters, gauge, 0);
    }

    /** Counts, times and traces one acquiring call. Returns undefined if nothing would record it. */
    beginAcquire(context: LockContext): EndMeasurement | undefined {
        if (this.#counters.length === 0 && this.#tracers.length === 0) return undefined;
        this.count('acquire.exec_count');
        const endTiming = this.beginTiming('acquire.exec_time');
        const endTrace = this.beginTrace(context, 'acquire');
        return (thrown) => {
            // Shedding load is not a failure, and a tracer that logs failures would write a line for each refusal.
            const error = isQueueFullError(thrown) ? undefined : thrown;
            // A cancellation is the caller's decision, so it does not count as an error.
            if (errorCode(error) === 'LOCK_ABORTED') this.count('acquire.aborted');
            else if (error !== undefined) this.count('acquire.exec_errors');
            if (errorCode(error) === 'LOCK_TIMEOUT') this.count('acquire.timeout');
            endTiming?.();
            endTrace?.(error);
        };
    }

    beginTiming(name: 'acquire.exec_time' | 'lease.hold_time'): EndMeasurement | undefined {
        if (this.#counters.length === 0) return undefined;
        const timings = callEach(this.#counters, (counters) => counters.beginTiming(`${COMPONENT}.${name}`));
        return () => void callEach(timings, (timing) => timing.endTiming());
    }

    beginTrace(context: LockContext, operation: 'acquire' | 'critical_section'): EndMeasurement | undefined {
        if (this.#tracers.length === 0) return undefined;
        const traces = callEach(this.#tracers, (tracer) => tracer.beginTrace(asContext(context), COMPONENT, operation));
        return (error) =>
            void callEach(traces, (trace) => (error === undefined ? trace.endTrace() : trace.endFailure(error)));
    }

    connectionLost(address: string, cause: Error): void {
        this.count('connection.lost');
        // The message of a lock error would repeat the address.
        const reason = typeof cause.cause === 'string' ? cause.cause : cause.message;
        this.log('warn', null, 'Lost the connection to Redis at %s: %s', address, reason);
    }

    connectionRestored(address: string, downtimeMs: number): void {
        this.log('info', null, 'Restored the connection to Redis at %s after %d ms', address, Math.round(downtimeMs));
    }

    lockAcquired(context: LockContext, keys: readonly string[]): void {
        if (this.#loggers.length > 0) this.log('debug', context, 'Acquired lock %s', formatKeys(keys));
    }

    lockReleased(context: LockContext, lock: { readonly keys: readonly string[] }): void {
        if (this.#loggers.length > 0) this.log('debug', context, 'Released lock %s', formatKeys(lock.keys));
    }

    /** @param cause completes the sentence `Lock "key" …` */
    lockLost(context: LockContext, keys: readonly string[], cause: string): void {
        this.count('lease.lost');
        this.log('warn', context, 'Lock %s %s', formatKeys(keys), cause);
    }
}

function emitProcessWarning(message: string, ...args: unknown[]): void {
    process.emitWarning(format(message, ...args), 'RedisLockWarning');
}

function publishGauge(recipients: readonly Counters[], gauge: Gauge, delta: number): void {
    callEach(recipients, (counters) => {
        const values = gaugeValues.get(counters) ?? {};
        const value = (values[gauge] ?? 0) + delta;
        values[gauge] = value;
        gaugeValues.set(counters, values);
        return counters.last(`${COMPONENT}.${gauge}`, value);
    });
}

/** Calls each component, ignoring those that throw or reject, and returns the results of the others. */
function callEach<Component, Result>(
    components: readonly Component[],
    call: (component: Component) => Result,
): Result[] {
    const results: Result[] = [];
    for (const component of components) {
        try {
            const result = call(component);
            if (result instanceof Promise) result.catch(() => undefined);
            results.push(result);
        } catch {
            // There is nowhere left to report a failure of the telemetry itself.
        }
    }
    return results;
}
