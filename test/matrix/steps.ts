import { setTimeout as sleep } from 'node:timers/promises';

const POLL_INTERVAL_MS = 100;
const STEP_TIMEOUT_MS = 20_000;

/** Runs an action on all items at once. */
export function all<T, R>(items: readonly T[], action: (item: T, index: number) => Promise<R>): Promise<R[]> {
    return Promise.all(items.map(action));
}

export async function every<T>(items: readonly T[], test: (item: T) => Promise<boolean>): Promise<boolean> {
    return (await all(items, test)).every(Boolean);
}

/**
 * Waits until a step has taken effect. Unlike `waitFor`, it treats an error as "not yet", because a server may still be
 * starting. It also polls less often, because many scenarios run side by side.
 */
export async function until(
    effect: string,
    test: () => boolean | Promise<boolean>,
    timeoutMs = STEP_TIMEOUT_MS,
): Promise<void> {
    const deadline = performance.now() + timeoutMs;
    let lastError = '';
    while (performance.now() < deadline) {
        try {
            if (await test()) return;
        } catch (error) {
            lastError = ` (${String(error)})`;
        }
        await sleep(POLL_INTERVAL_MS);
    }
    throw new Error(`Timed out waiting until ${effect}${lastError}`);
}

/** Like `until`, for a requirement on the clients. A timeout is then a verdict, and not a failure of the setup. */
export function becomesTrue(test: () => boolean | Promise<boolean>, timeoutMs: number): Promise<boolean> {
    return until('a requirement is met', test, timeoutMs).then(
        () => true,
        () => false,
    );
}
