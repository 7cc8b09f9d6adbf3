import type { AcquireRequest } from '../lease/AcquireRequest';
import { onAbort } from '../lease/signals';
import { POLL_INTERVAL_MS } from '../store/LockStore';
import { MAX_TIMER_DELAY_MS, monotonicNow, startTimer, stopTimer } from '../time';

/** How long after its timeout a call still waits for the reply to its last request. */
const FINAL_REPLY_TIMEOUT_MS = 200;

export interface WaiterListener {
    /** The caller's signal aborted. */
    onAborted(): void;
    /** The timeout has passed, and the last request has not completed within FINAL_REPLY_TIMEOUT_MS. */
    onReplyOverdue(): void;
}

/** The timing of one acquiring call: its timeout, its abort signal, and the sleep between polls. */
export class Waiter {
    readonly #request: AcquireRequest;
    readonly #listener: WaiterListener;
    readonly #startedAt = monotonicNow();
    readonly #stopObservingSignal: (() => void) | undefined;
    #isDone: boolean;
    #timeoutTimer: NodeJS.Timeout | undefined;
    #sleep: { readonly delay: number; readonly wake: () => void; timer: NodeJS.Timeout } | undefined;
    #maxSleep = Infinity;
    /** Set by a notification, so that one that arrives during a poll is not lost. */
    #isNotified = false;

    constructor(request: AcquireRequest, listener: WaiterListener) {
        const { timeout, signal } = request;
        this.#request = request;
        this.#listener = listener;
        // With a timeout of 0 the call never waits, and only the store's own timeouts apply.
        this.#isDone = timeout === 0;
        if (signal !== undefined) this.#stopObservingSignal = onAbort(signal, () => listener.onAborted());
    }

    /** Whether the call must stop waiting. */
    get isDone(): boolean {
        return this.#isDone;
    }

    /** Starts enforcing the timeout, which counts from the construction of the waiter. Idempotent. */
    enforceTimeout(): void {
        const { timeout } = this.#request;
        if (this.#isDone || this.#timeoutTimer !== undefined || timeout >= MAX_TIMER_DELAY_MS) return;
        this.#timeoutTimer = startTimer(Math.ceil(timeout - (monotonicNow() - this.#startedAt)), () => {
            this.#finish();
            this.#timeoutTimer = startTimer(FINAL_REPLY_TIMEOUT_MS, () => this.#listener.onReplyOverdue());
        });
    }

    /**
     * Sleeps until the delay has passed, a notification arrives, or the wait is done. Keeps the process alive.
     *
     * @returns whether there was a notification
     */
    async sleep(delay: number): Promise<boolean> {
        if (!this.#isNotified && !this.#isDone) {
            await new Promise<void>((wake) => {
                this.#sleep = { delay, wake, timer: startTimer(Math.min(delay, this.#maxSleep), wake).ref() };
            });
            stopTimer(this.#sleep?.timer);
            this.#sleep = undefined;
        }
        const wasNotified = this.#isNotified;
        this.#isNotified = false;
        return wasNotified;
    }

    notify(): void {
        this.#isNotified = true;
        this.#sleep?.wake();
    }

    /** Makes the waiter poll as often as the front of the queue does, whatever its position. */
    pollFrequently(): void {
        if (this.#maxSleep === POLL_INTERVAL_MS) return;
        this.#maxSleep = POLL_INTERVAL_MS;
        if (this.#sleep === undefined || this.#sleep.delay <= POLL_INTERVAL_MS) return;
        stopTimer(this.#sleep.timer);
        this.#sleep.timer = startTimer(POLL_INTERVAL_MS, this.#sleep.wake).ref();
    }

    /** Ends the wait, leaving no timer or listener behind. */
    dispose(): void {
        this.#finish();
        stopTimer(this.#timeoutTimer);
        this.#stopObservingSignal?.();
    }

    #finish(): void {
        this.#isDone = true;
        this.#sleep?.wake();
    }
}
