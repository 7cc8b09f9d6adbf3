import type { LockContext } from '../context';

export const COUNTERS = [
    'acquire.exec_count',
    'acquire.exec_errors',
    'acquire.timeout',
    'acquire.aborted',
    'acquire.queue_full',
    'lease.lost',
    'renew.exec_errors',
    'connection.lost',
    'election.failed_terms',
] as const;

export const GAUGES = [
    'acquire.waiting',
    'lease.held',
    'lease.oldest_age',
    'client.connected',
    'client.disconnected',
    'election.active',
    'election.leading',
    'election.overdue',
] as const;

/** The prefix of the name of every metric and trace. */
export const COMPONENT = 'redis_lock';

/**
 * Receives the events of a lock client: see `RedisLock.addListener`. Its methods are called synchronously, so they
 * should be quick. Whatever they throw or reject with is ignored.
 */
export interface LockListener {
    onEvent(event: LockEvent): unknown;

    /**
     * Lets the listener run the callback of `withLock` inside an asynchronous context, such as an active span.
     *
     * @param operation the `critical_section` operation, whose `start` event has already been sent
     * @param run starts the callback. If this method returns without calling `run`, the lock starts the callback
     * itself.
     */
    runInScope?(operation: LockOperation, run: () => void): unknown;
}

/** What a {@link LockListener} receives. A minor version may add types, operations, outcomes and metrics. */
export type LockEvent = StartEvent | EndEvent | LogEvent | CounterEvent | GaugeEvent;

/** An activity of the lock client that takes time. Its `start` and `end` events carry the same object. */
export interface LockOperation {
    /**
     * - `acquire`: a call that acquires a lock, including the time that it waits. Elections are not included.
     * - `hold`: the time from acquiring a lock until it is released or lost. Reentrant calls do not start another
     *   `hold`. A lock that is left to expire may have no `end` event.
     * - `critical_section`: the callback of `withLock` or `tryWithLock`, and the release that follows it.
     */
    readonly name: 'acquire' | 'hold' | 'critical_section';
    /** The keys of the call, without `options.key_prefix`. */
    readonly keys: readonly string[];
    /** The first argument of the call. */
    readonly context: LockContext;
}

/**
 * How an operation has ended.
 *
 * - An `acquire` ends as `acquired`, or as `contended` if a call such as `tryAcquire` finds the lock taken.
 * - A `hold` ends as `released`, or as `lost` if the client learns before the release that the lock was lost or has
 *   expired.
 * - A `critical_section` ends as `completed`.
 * - If an `acquire` or a `critical_section` throws, the outcome depends on the error. `LOCK_TIMEOUT` gives `queue_full`
 *   if too many callers were waiting, and otherwise `timeout`. `LOCK_ABORTED` gives `aborted`. Any other error gives
 *   `failed`.
 */
export type Outcome =
    'acquired' | 'contended' | 'released' | 'lost' | 'completed' | 'timeout' | 'queue_full' | 'aborted' | 'failed';

interface StartEvent {
    readonly type: 'start';
    readonly operation: LockOperation;
}

export interface EndEvent {
    readonly type: 'end';
    readonly operation: LockOperation;
    readonly outcome: Outcome;
    /** How long the operation took, in milliseconds. It is not rounded. */
    readonly duration: number;
    /** What was thrown, if the outcome is `failed`. */
    readonly error: unknown;
}

export interface LogEvent {
    readonly type: 'log';
    readonly level: 'debug' | 'info' | 'warn' | 'error';
    readonly message: string;
    /** The context of the call that the message is about, or null if it is about no call. */
    readonly context: LockContext;
    /**
     * All keys of the lock or election that the message is about, without `options.key_prefix`. The array is empty if
     * the message is about the client as a whole, such as the loss of its connection.
     */
    readonly keys: readonly string[];
    /** Present at the level `error`. */
    readonly error: Error | undefined;
}

interface CounterEvent {
    readonly type: 'counter';
    /** The name of the counter, without the prefix `redis_lock.` */
    readonly name: CounterName;
    /**
     * Normally 1. When the client opens, it sends 0 for each counter, so that the counter exists before its first
     * event.
     */
    readonly increment: 0 | 1;
}

export interface GaugeEvent {
    readonly type: 'gauge';
    /** The name of the gauge, without the prefix `redis_lock.` */
    readonly name: GaugeName;
    /** The current value for one lock client. */
    readonly value: number;
    /** Identifies the lock client, for a listener that several clients share. */
    readonly client: symbol;
    /**
     * Present only for the gauge `election.active`: the keys of the elections that `value` counts. An election for
     * several keys is represented by its first key.
     */
    readonly keys?: readonly string[];
}

export type CounterName = (typeof COUNTERS)[number];
export type GaugeName = (typeof GAUGES)[number];
