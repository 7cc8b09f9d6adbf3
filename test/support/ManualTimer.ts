import { waitFor } from './waitFor';

/** The timer of a periodic job, which fires only when the test says so. */
export class ManualTimer {
    readonly #pending = new Set<{ callback: () => void }>();

    /** The job must get these in place of the global functions. */
    readonly globals = {
        setTimeout: (callback: () => void): object => {
            const timeout = { callback };
            this.#pending.add(timeout);
            return timeout;
        },
        clearTimeout: (timeout: { callback: () => void }): boolean => this.#pending.delete(timeout),
    };

    get isSet(): boolean {
        return this.#pending.size > 0;
    }

    fire(): void {
        for (const timeout of [...this.#pending]) {
            this.#pending.delete(timeout);
            timeout.callback();
        }
    }

    /** Fires the timer if it is set, and waits until the job has set it again. */
    async tick(): Promise<void> {
        if (!this.isSet) return;
        this.fire();
        await waitFor(() => this.isSet);
    }
}
