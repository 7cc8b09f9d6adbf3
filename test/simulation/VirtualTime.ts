import timers from 'node:timers';
import type { Random } from '../support/Random';

const { setImmediate: realSetImmediate } = globalThis;

/** The true time at which every simulation starts, in milliseconds since the Unix epoch. */
const START_TIME_MS = Date.UTC(2030, 0);

/** The period in which a fault affects a machine or its connections, in true time. */
export interface Disturbance {
    readonly from: number;
    readonly until: number;
}

/** A simulated host that runs one process and has its own clocks. */
export class Machine {
    /** Until this time the machine runs no code, and its timers and incoming data are deferred. */
    pausedUntil = 0;
    crashedAt = Infinity;
    /** When its lock client was last closed. */
    closedAt = 0;
    /** Whether new connections from or to it are refused. */
    isOffline = false;
    /** Total time spent suspended, during which the monotonic clock did not advance. */
    suspendedMs = 0;
    /** When its wall clock last jumped forward. */
    clockJumpedAt = 0;
    /** The end of the latest fault that affects the machine or its connections. */
    disturbedUntil = 0;
    readonly disturbances: Disturbance[] = [];
    readonly #time: VirtualTime;

    /**
     * @param clockRate the rate of both clocks relative to true time
     * @param clockSkewMs how far the wall clock is ahead of true time
     */
    constructor(
        time: VirtualTime,
        readonly name = '',
        readonly clockRate = 1,
        public clockSkewMs = 0,
    ) {
        this.#time = time;
    }

    get isDead(): boolean {
        return this.crashedAt !== Infinity;
    }

    disturb(until: number): void {
        this.disturbedUntil = Math.max(this.disturbedUntil, until);
        this.disturbances.push({ from: this.#time.now, until });
    }
}

/** A scheduled callback. It also serves as the Node.js timer object that the lock and ioredis receive. */
class Task {
    isCancelled = false;

    constructor(
        readonly at: number,
        readonly machine: Machine | null,
        readonly run: () => void,
    ) {}

    ref(): this {
        return this;
    }

    unref(): this {
        return this;
    }
}

/**
 * A discrete-event scheduler. It runs one task at a time, so all running code can be attributed to the machine that
 * owns the current task. Tasks scheduled by that code belong to the same machine.
 */
export class VirtualTime {
    /** The true time, in milliseconds since the Unix epoch. */
    now = START_TIME_MS;
    /** The machine whose code is running, or null for the simulator itself. */
    machine: Machine | null = null;
    /** Receives a trace of events, for debugging a single simulation. */
    onTrace: ((line: string) => void) | undefined;
    /** Sorted by due time. */
    #tasks: Task[] = [];

    trace(...words: unknown[]): void {
        this.onTrace?.(`${(this.now - START_TIME_MS).toFixed(1)} ${words.join(' ').replaceAll('\r\n', ' ')}`);
    }

    /** Whether no live machine has a pending task. */
    get isIdle(): boolean {
        return this.#tasks.every(({ isCancelled, machine }) => isCancelled || machine === null || machine.isDead);
    }

    /** Rewinds the clock and discards all tasks. */
    reset(): void {
        this.now = START_TIME_MS;
        this.#tasks = [];
    }

    /** Schedules a task. Tasks that are due at the same time run in FIFO order. */
    at(time: number, run: () => void, machine = this.machine): Task {
        return this.#add(new Task(time, machine, run));
    }

    after(delay: number, run: () => void, machine = this.machine): Task {
        return this.at(this.now + delay, run, machine);
    }

    sleep(delay: number): Promise<void> {
        return new Promise((resolve) => void this.after(delay, resolve));
    }

    /** Runs a function synchronously on the given machine. */
    runOn<T>(machine: Machine | null, run: () => T): T {
        const previous = this.machine;
        this.machine = machine;
        try {
            return run();
        } finally {
            this.machine = previous;
        }
    }

    /** Runs tasks until the condition holds or none are left. */
    async runUntil(isDone: () => boolean): Promise<void> {
        while (!isDone()) {
            const task = this.#next();
            if (task === undefined) return;
            if (task.isCancelled || task.machine?.isDead) continue;
            // Every task takes 2 µs, so that no two commands see the same server time.
            this.now = Math.max(dueTime(task), this.now + 0.002);
            this.machine = task.machine;
            realSetImmediate(task.run);
            // Let the microtasks of this task finish before the next task starts.
            await new Promise((resolve) => void realSetImmediate(resolve));
        }
    }

    /** Replaces the global clocks, timers and `Math.random`. */
    install(random: () => Random): void {
        const clockRate = (): number => this.machine?.clockRate ?? 1;
        const clock = (): number => START_TIME_MS + (this.now - START_TIME_MS) * clockRate();
        const start = (run: (...args: unknown[]) => void, delay = 0, ...args: unknown[]): Task =>
            this.after(Math.max(delay, 1) / clockRate(), () => run(...args));
        const stop = (task: Task | undefined): void => {
            if (task !== undefined) task.isCancelled = true;
        };
        const setImmediate = (run: () => void): Task => this.after(0, run);
        const fakeTimers = { setTimeout: start, setImmediate, clearTimeout: stop };
        Object.assign(globalThis, fakeTimers);
        Object.assign(timers, fakeTimers);
        performance.now = () => clock() - (this.machine?.suspendedMs ?? 0);
        Date.now = () => Math.floor(clock() + (this.machine?.clockSkewMs ?? 0));
        Math.random = () => random().next();
    }

    #add(task: Task): Task {
        const later = this.#tasks.findIndex(({ at }) => at > task.at);
        this.#tasks.splice(later < 0 ? this.#tasks.length : later, 0, task);
        return task;
    }

    /** Removes and returns the task that is due first. Tasks of a paused machine are due when it resumes. */
    #next(): Task | undefined {
        let first = this.#tasks[0];
        for (const task of this.#tasks) {
            if (first === undefined || task.at >= dueTime(first)) break;
            if (dueTime(task) < dueTime(first)) first = task;
        }
        if (first !== undefined) this.#tasks.splice(this.#tasks.indexOf(first), 1);
        return first;
    }
}

function dueTime({ at, machine }: Task): number {
    return Math.max(at, machine?.pausedUntil ?? 0);
}
