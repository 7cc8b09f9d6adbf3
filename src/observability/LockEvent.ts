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

/** Begins the name of every metric and trace. */
export const COMPONENT = 'redis_lock';

/**
 * Receives the events of a lock client: see `RedisLock.addListener`. Its methods are called synchronously, so they
 * should be quick. Whatever they throw or reject with is ignored.
 */
export interface LockListener {
    onEvent(event: LockEvent): unknown;

    /**
     * Makes an asynchronous context, such as a span, active in the callback of `withLock`.
     *
     * @param operation the critical section, after its `start` event
     * @param run starts the callback. If this method returns without calling it, the callback runs all the same.
     */
    runInScope?(operation: LockOperation, run: () => void): unknown;
}

/** What a {@link LockListener} receives. A minor version may add types, operations, outcomes and metrics. */
export type LockEvent = StartEvent | EndEvent | LogEvent | CounterEvent | GaugeEvent;

/** Something that takes time. Its `start` and `end` events carry the same object. */
export interface LockOperation {
    /**
     * - `acquire`: an acquiring call, with its wait. Elections are not included.
     * - `hold`: from a grant to its release or loss, however often it is re-entered. A lock that is left to expire may
     *   have no `end` event.
     * - `critical_section`: the callback of `withLock` or `tryWithLock`, and the release.
     */
    readonly name: 'acquire' | 'hold' | 'critical_section';
    /** Without `options.key_prefix`. */
    readonly keys: readonly string[];
    /** The first argument of the call. */
    readonly context: LockContext;
}

/**
 * - An `acquire` ends as `acquired`, or as `contended` if a try finds the lock taken.
 * - A `hold` ends as `released`, or as `lost` if its loss or expiry is known before the release.
 * - A `critical_section` ends as `completed`.
 * - An `acquire` or `critical_section` that throws ends as `timeout` or `queue_full` (both `LOCK_TIMEOUT`), as
 *   `aborted` (`LOCK_ABORTED`), or otherwise as `failed`.
 */
export type Outcome =
    'acquired' | 'contended' | 'released' | 'lost' | 'completed' | 'timeout' | 'queue_full' | 'aborted' | 'failed';

export interface StartEvent {
    readonly type: 'start';
    readonly operation: LockOperation;
}

export interface EndEvent {
    readonly type: 'end';
    readonly operation: LockOperation;
    readonly outcome: Outcome;
    /** In milliseconds, with a fraction. */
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

export interface CounterEvent {
    readonly type: 'counter';
    /** Without the prefix `redis_lock.` */
    readonly name: CounterName;
    /** 0 announces the counter when the client opens. */
    readonly increment: 0 | 1;
}

export interface GaugeEvent {
    readonly type: 'gauge';
    /** Without the prefix `redis_lock.` */
    readonly name: GaugeName;
    /** The current value for one lock client. */
    readonly value: number;
    /** Tells apart the lock clients that share a listener. */
    readonly client: symbol;
    /** For `election.active`: the first key of each election that it counts. */
    readonly keys?: readonly string[];
}

export type CounterName = (typeof COUNTERS)[number];
export type GaugeName = (typeof GAUGES)[number];
