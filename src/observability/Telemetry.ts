import { format } from 'node:util';
import type { IReferences } from 'pip-services4-components-node';
import type { LockContext } from '../context';
import { badArgument, formatKeys, isLockError, isQueueFullError, reasonOf } from '../errors';
import type { LockKeys } from '../keys';
import { outsideCallerContext } from '../util/asyncContext';
import type { NonEmptyArray } from '../util/NonEmptyArray';
import { monotonicNow, startTimer } from '../util/time';
import { callEach } from './callEach';
import {
    COUNTERS,
    GAUGES,
    type CounterName,
    type GaugeEvent,
    type GaugeName,
    type LockEvent,
    type LockListener,
    type LockOperation,
    type LogEvent,
    type Outcome,
} from './LockEvent';
import { loggerListener, type PlainLogger } from './PlainLogger';
import { ToolkitListener } from './ToolkitListener';

/**
 * How often the gauge `lease.oldest_age` is updated while locks are being renewed. The age grows all the time, and the
 * toolkit's counters only store the values that they are sent. So a timer sends the current age.
 */
const AGE_INTERVAL_MS = 1000;

/** The call and the lock that a log message is about. It is null for a message about the connection to Redis. */
type LogSubject = { readonly context: LockContext; readonly keys?: LockKeys } | null;

/** Reports one operation to the listeners that were registered when the operation started. */
export class Measurement {
    /** On the monotonic clock. */
    readonly startedAt = monotonicNow();
    readonly #listeners: readonly LockListener[];
    readonly #operation: LockOperation;

    constructor(listeners: readonly LockListener[], operation: LockOperation) {
        this.#listeners = listeners;
        this.#operation = operation;
        emit(listeners, { type: 'start', operation });
    }

    /**
     * Runs the work inside the `runInScope` of every listener. The work starts synchronously and runs exactly once,
     * even if a listener throws, never calls `run`, or calls it twice.
     */
    run<T>(work: () => T | PromiseLike<T>): Promise<T> {
        const enter = async ([listener, ...others]: readonly LockListener[]): Promise<T> => {
            if (listener === undefined) return work();
            let result: Promise<T> | undefined;
            const proceed = (): Promise<T> => (result ??= enter(others));
            callEach([listener], () => listener.runInScope?.(this.#operation, () => void proceed()));
            return proceed();
        };
        return enter(this.#listeners);
    }

    end(outcome: Outcome, error?: unknown): void {
        const duration = monotonicNow() - this.startedAt;
        emit(this.#listeners, { type: 'end', operation: this.#operation, outcome, duration, error });
    }

    /**
     * Ends an operation that has thrown. A timeout or a cancellation is not reported as `failed`, because under
     * overload a tracer would then log a stack trace for every call.
     */
    endWithError(error: unknown): Outcome {
        let outcome: Outcome = 'failed';
        if (isLockError(error, 'LOCK_ABORTED')) outcome = 'aborted';
        else if (isLockError(error, 'LOCK_TIMEOUT')) outcome = isQueueFullError(error) ? 'queue_full' : 'timeout';
        this.end(outcome, outcome === 'failed' ? error : undefined);
        return outcome;
    }
}

/**
 * Turns what happens in one lock client into events, and passes them to the listeners: the toolkit's components, a
 * plain logger, and the listeners that the application has added. Without a listener, it creates no event and starts no
 * timer.
 *
 * No reporting method throws, because a faulty listener must not affect locking.
 */
export class Telemetry {
    readonly #client = Symbol('RedisLock');
    #toolkit: ToolkitListener | undefined;
    #logger: LockListener | undefined;
    readonly #added = new Set<LockListener>();
    /** The listeners that receive log events. */
    #logListeners: readonly LockListener[] = [];
    /** The listeners that receive all other events: operations, counters and gauges. */
    #listeners: readonly LockListener[] = [];
    #areMetricsInitialized = false;
    readonly #gauges = new Map<GaugeName, number>();
    /**
     * The elections that the gauge `election.active` counts, each with the key that it competes for. An election for
     * several keys is represented by its first key.
     */
    readonly #electionKeys = new Map<object, string>();
    /** The locks that are being renewed automatically, and whose age counts towards `lease.oldest_age`. */
    readonly #renewedHolds = new Set<Measurement>();
    #isAgeUpdateScheduled = false;
    #session: { readonly isConnected: boolean } | undefined;
    readonly #issuedWarnings = new Set<string>();

    // Listeners

    setReferences(references: IReferences): void {
        this.#toolkit = new ToolkitListener(references);
        this.#updateListeners();
    }

    /** @throws BadRequestException `BAD_ARGUMENT` */
    setLogger(logger: PlainLogger): void {
        this.#logger = loggerListener(logger);
        this.#updateListeners();
    }

    /**
     * @returns a function that removes the listener
     * @throws BadRequestException `BAD_ARGUMENT`
     */
    addListener(listener: LockListener): () => void {
        if (typeof listener?.onEvent !== 'function') {
            throw badArgument('listener', 'must be an object with an onEvent method. For a logger, call setLogger.');
        }
        this.#added.add(listener);
        this.#updateListeners();
        return () => {
            this.#added.delete(listener);
            this.#updateListeners();
        };
    }

    #updateListeners(): void {
        const previous = this.#listeners;
        const toolkit = this.#toolkit === undefined ? [] : [this.#toolkit];
        const logger = this.#logger === undefined ? [] : [this.#logger];
        this.#logListeners = [...toolkit.filter(({ logs }) => logs), ...logger, ...this.#added];
        this.#listeners = [...toolkit.filter(({ measures }) => measures), ...this.#added];
        if (!this.#areMetricsInitialized) return;
        // Send zeros to a removed listener. Otherwise its totals would include this client's last values forever.
        const removed = previous.filter((listener) => !this.#listeners.includes(listener));
        for (const name of GAUGES) emit(removed, { type: 'gauge', name, value: 0, client: this.#client });
        this.initializeMetrics();
    }

    // Logs

    /** Logs a message with `util.format` placeholders. */
    log(level: 'debug' | 'info' | 'warn', subject: LogSubject, message: string, ...args: unknown[]): void {
        this.#log(level, subject, undefined, message, args);
    }

    /**
     * Logs a warning about the application or its deployment, but only the first time that this `message` occurs. If
     * there is no logger, it emits a process warning.
     */
    warnOnce(subject: LogSubject, message: string, ...args: unknown[]): void {
        if (this.#issuedWarnings.has(message)) return;
        this.#issuedWarnings.add(message);
        this.#warnIfNoLogger(message, ...args);
        this.log('warn', subject, message, ...args);
    }

    /** Logs an error that no caller will receive. Without a logger, it becomes a process warning. */
    reportError(subject: LogSubject, error: Error, message: string, ...args: unknown[]): void {
        this.#warnIfNoLogger(`${message}: %s`, ...args, error.message);
        this.#log('error', subject, error, message, args);
    }

    #log(level: LogEvent['level'], subject: LogSubject, error: Error | undefined, text: string, args: unknown[]): void {
        if (this.#logListeners.length === 0) return;
        const context = subject === null ? null : subject.context;
        const keys = copyKeys(subject?.keys ?? []);
        emit(this.#logListeners, { type: 'log', level, message: format(text, ...args), context, keys, error });
    }

    #warnIfNoLogger(message: string, ...args: unknown[]): void {
        if (this.#logger !== undefined || this.#toolkit?.logs) return;
        process.emitWarning(format(message, ...args), 'RedisLockWarning');
    }

    // Metrics

    count(name: CounterName): void {
        if (this.#listeners.length > 0) emit(this.#listeners, { type: 'counter', name, increment: 1 });
    }

    adjustGauge(name: GaugeName, delta: 1 | -1): void {
        this.#setGauge(name, (this.#gauges.get(name) ?? 0) + delta);
    }

    /**
     * Publishes an increment of 0 for every counter, and the current value of every gauge. Otherwise a counter would
     * first appear with the value 1, and an alert on its increase would miss that first event.
     */
    initializeMetrics(): void {
        this.#areMetricsInitialized = true;
        if (this.#listeners.length === 0) return;
        for (const name of COUNTERS) emit(this.#listeners, { type: 'counter', name, increment: 0 });
        for (const name of GAUGES) emit(this.#listeners, this.#gaugeEvent(name));
    }

    #setGauge(name: GaugeName, value: number): void {
        if (value === (this.#gauges.get(name) ?? 0)) return;
        this.#gauges.set(name, value);
        if (this.#listeners.length > 0) emit(this.#listeners, this.#gaugeEvent(name));
    }

    #gaugeEvent(name: GaugeName): GaugeEvent {
        const event = { type: 'gauge', name, value: this.#gauges.get(name) ?? 0, client: this.#client } as const;
        return name === 'election.active' ? { ...event, keys: [...new Set(this.#electionKeys.values())] } : event;
    }

    // Operations

    /**
     * Starts measuring an operation. Returns undefined if no listener would record it.
     *
     * @param keys the keys as the caller passed them, which may still be invalid
     */
    begin(name: LockOperation['name'], context: LockContext, keys: LockKeys): Measurement | undefined {
        if (this.#listeners.length === 0) return undefined;
        if (name === 'acquire') this.count('acquire.exec_count');
        return new Measurement(this.#listeners, { name, keys: copyKeys(keys), context });
    }

    acquireFailed(measurement: Measurement | undefined, error: unknown): void {
        const outcome = measurement?.endWithError(error);
        // The outcomes `aborted` and `queue_full` do not count as errors. A cancellation is the caller's decision, and a
        // full queue is deliberate load shedding.
        if (outcome === 'aborted') this.count('acquire.aborted');
        if (outcome === 'failed' || outcome === 'timeout') this.count('acquire.exec_errors');
        if (outcome === 'timeout') this.count('acquire.timeout');
    }

    // Locks

    lockAcquired(context: LockContext, keys: readonly string[]): void {
        if (this.#logListeners.length > 0) this.log('debug', { context, keys }, 'Acquired lock %s', formatKeys(keys));
    }

    lockReleased(context: LockContext, lock: { readonly keys: readonly string[] }): void {
        if (this.#logListeners.length === 0) return;
        const { keys } = lock;
        this.log('debug', { context, keys }, 'Released lock %s', formatKeys(keys));
    }

    /** @param cause completes the sentence `Lock "key" …` */
    lockLost(context: LockContext, keys: readonly string[], cause: string): void {
        this.count('lease.lost');
        this.log('warn', { context, keys }, 'Lock %s %s', formatKeys(keys), cause);
    }

    /**
     * Records that the automatic renewal of a lock has started or ended.
     *
     * @param hold the measurement of the lock, or undefined if the lock does not count towards `lease.oldest_age`
     */
    renewalChanged(isRenewing: boolean, hold: Measurement | undefined): void {
        if (hold !== undefined) {
            if (isRenewing) this.#renewedHolds.add(hold);
            else this.#renewedHolds.delete(hold);
            if (this.#renewedHolds.size > 0) this.#scheduleAgeUpdate();
            else this.#setGauge('lease.oldest_age', 0);
        }
        this.adjustGauge('lease.held', isRenewing ? 1 : -1);
    }

    /**
     * Starts the timer that updates the gauge `lease.oldest_age`, unless that timer is already running. The timer is
     * not cancelled when the last lock is released. With many short locks, one needless update is cheaper than starting
     * and cancelling a timer for each lock.
     */
    #scheduleAgeUpdate(): void {
        if (this.#isAgeUpdateScheduled) return;
        this.#isAgeUpdateScheduled = true;
        outsideCallerContext(() => startTimer(AGE_INTERVAL_MS, () => this.#updateAge()));
    }

    #updateAge(): void {
        this.#isAgeUpdateScheduled = false;
        const now = monotonicNow();
        let age = 0;
        for (const { startedAt } of this.#renewedHolds) age = Math.max(age, now - startedAt);
        this.#setGauge('lease.oldest_age', Math.round(age));
        if (this.#renewedHolds.size > 0) this.#scheduleAgeUpdate();
    }

    // Elections

    candidacyBegan(election: object, [key]: NonEmptyArray<string>): void {
        this.#electionKeys.set(election, key);
        this.#publishElections();
    }

    /** Idempotent. */
    candidacyEnded(election: object): void {
        this.#electionKeys.delete(election);
        this.#publishElections();
    }

    #publishElections(): void {
        this.#setGauge('election.active', new Set(this.#electionKeys.values()).size);
    }

    // The connection

    /**
     * Sets the gauges `client.connected` and `client.disconnected`. The session is remembered, so that the gauges can
     * be updated whenever an outage starts or ends.
     *
     * @param session the connection state of the client's latest `open`, even if that `open` has failed. Pass undefined
     *   once the client is closed, which sets both gauges to 0.
     */
    observeConnection(session: { readonly isConnected: boolean } | undefined): void {
        this.#session = session;
        this.#setGauge('client.connected', Number(session?.isConnected === true));
        this.#setGauge('client.disconnected', Number(session?.isConnected === false));
    }

    /**
     * Resets the connection gauges and `election.active`, so that closing a client does not trigger alerts. An election
     * that starts afterwards fails, and counts in `election.active` like any other failed election.
     */
    clientClosed(): void {
        this.observeConnection(undefined);
        this.#electionKeys.clear();
        this.#publishElections();
    }

    connectionLost(address: string, cause: Error): void {
        this.observeConnection(this.#session);
        this.count('connection.lost');
        this.log('warn', null, 'Lost the connection to Redis at %s: %s', address, reasonOf(cause));
    }

    connectionRestored(address: string, downtimeMs: number): void {
        this.observeConnection(this.#session);
        this.log('info', null, 'Restored the connection to Redis at %s after %d ms', address, Math.round(downtimeMs));
    }
}

/** Copies the keys for an event, because a listener could change the array. Values that are not strings are dropped. */
function copyKeys(keys: LockKeys): string[] {
    return [keys].flat().filter((key) => typeof key === 'string');
}

function emit(listeners: readonly LockListener[], event: LockEvent): void {
    callEach(listeners, (listener) => listener.onEvent(event));
}
