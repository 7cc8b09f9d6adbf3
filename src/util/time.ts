/*
 * Clocks and timers. All durations are in milliseconds.
 *
 * An application's tests may install fake timers, or use the timers of jsdom. Neither must stop lease renewal. So this
 * module captures the real functions once, when it is loaded. If fake timers are already installed at that moment, it
 * looks up the real functions that they have replaced.
 */
import { performance } from 'node:perf_hooks';
import timers from 'node:timers';

/**
 * The part of a `@sinonjs/fake-timers` clock from which we recover the real `Date` and the real timer functions. Jest
 * and Vitest fake time with that package. Each faked function points to the clock through its `clock` property.
 */
interface FakeClock {
    readonly _Date?: DateConstructor;
    readonly timersModuleMethods?: readonly { readonly methodName: string; readonly original: unknown }[];
}

const clearTimeout = realTimerFunction('clearTimeout');
const setImmediate = realTimerFunction('setImmediate');
const setTimeout = realTimerFunction('setTimeout');
const { _Date: RealDate = Date } = fakeClockOf(Date) ?? {};
// We need the real `performance.now`. Recent versions of fake-timers overwrite that method even on the `performance`
// object of `node:perf_hooks`. So if fake timers are installed, take the method from the untouched prototype.
const realPerformance = fakeClockOf(globalThis.performance)
    ? (Object.getPrototypeOf(performance) as typeof performance)
    : performance;

/** The longest delay that a Node.js timer supports, about 24 days. */
export const MAX_TIMER_DELAY_MS = 2 ** 31 - 1;

/** The assumed maximum difference between the rates of two clocks, as in Redlock. */
export const CLOCK_DRIFT_FACTOR = 0.01;

const TIME_LIMIT_SLICES = 4;

/** The monotonic clock. It never jumps, but it stops while the machine is suspended. */
export const monotonicNow: () => number = realPerformance.now.bind(performance);

/** The wall clock. It keeps running while the machine is suspended, but it can be set. */
export const wallClockNow: () => number = RealDate.now.bind(RealDate);

/** Whole milliseconds until a time on the monotonic clock, or 0 if it has passed. */
export function timeUntil(time: number): number {
    return time === 0 ? 0 : Math.max(0, Math.ceil(time - monotonicNow()));
}

/** Returns a random time between two limits, so that clients which have started together do not act together. */
export function randomDelay(min: number, max: number): number {
    return min + Math.random() * (max - min);
}

/** Starts a timer that does not keep the process alive. The delay is capped at {@link MAX_TIMER_DELAY_MS}. */
export function startTimer(delay: number, action: () => void): NodeJS.Timeout {
    return setTimeout(action, Math.min(Math.max(delay, 0), MAX_TIMER_DELAY_MS)).unref();
}

export function stopTimer(timer: NodeJS.Timeout | undefined): void {
    clearTimeout(timer);
}

/** Resolves after the delay, or as soon as the signal aborts. Keeps the process alive meanwhile. */
export function sleep(delay: number, signal?: AbortSignal): Promise<void> {
    if (signal?.aborted) return Promise.resolve();
    return new Promise((resolve) => {
        const finish = (): void => {
            clearTimeout(timer);
            signal?.removeEventListener('abort', finish);
            resolve();
        };
        const timer = setTimeout(finish, Math.max(delay, 0));
        signal?.addEventListener('abort', finish);
    });
}

/**
 * Settles as the promise does, or resolves to undefined after the limit, whichever comes first.
 *
 * The limit is counted by several consecutive timers, so that a stall of this process is not mistaken for a slow
 * server. For example, a limit of 1 s is four timers of 250 ms. If the event loop is blocked for 5 s, that uses up only
 * the current timer, and the remaining timers leave time to read a reply that has arrived meanwhile.
 */
export function waitAtMost<T>(promise: Promise<T>, limit: number): Promise<T | undefined> {
    return new Promise((resolve, reject) => {
        let timer: NodeJS.Timeout | undefined;
        const countDown = (slices: number): void => {
            if (slices === 0) resolve(undefined);
            else timer = startTimer(Math.ceil(limit / TIME_LIMIT_SLICES), () => countDown(slices - 1));
        };
        countDown(TIME_LIMIT_SLICES);
        void promise.then(resolve, reject).finally(() => clearTimeout(timer));
    });
}

/** Resolves in the next iteration of the event loop, after pending I/O has been processed. */
export function yieldToEventLoop(): Promise<void> {
    return new Promise((resolve) => void setImmediate(resolve));
}

function fakeClockOf(replaceable: object | undefined): FakeClock | undefined {
    return replaceable !== undefined && 'clock' in replaceable ? (replaceable.clock as FakeClock) : undefined;
}

function realTimerFunction<Name extends keyof typeof timers>(name: Name): (typeof timers)[Name] {
    const replaced = fakeClockOf(timers[name])?.timersModuleMethods?.find(({ methodName }) => methodName === name);
    return (replaced?.original ?? timers[name]) as (typeof timers)[Name];
}
