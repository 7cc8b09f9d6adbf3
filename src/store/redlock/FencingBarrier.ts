import { monotonicNow, sleep, yieldToEventLoop } from '../../util/time';

/**
 * Delays a release until the next holder is certain to get a greater fencing token.
 *
 * A Redlock fencing token is the latest clock reading among the nodes that granted the lock. Suppose that nodes A and B
 * grant it, and that the clock of A is 50 ms ahead, so the token comes from A. If the lock were released after 10 ms,
 * and B and C granted it next, the new token could be lower than the old one.
 *
 * So the lock stays held until the clocks of all granting nodes have passed the token, like the commit wait in Spanner.
 * The next majority includes at least one of those nodes, and therefore gets a greater token. If the clocks are
 * synchronized, they have almost always passed the token by the time of the release, and there is no delay.
 */
export class FencingBarrier {
    /**
     * The earliest time at which each lock may be released, on the monotonic clock. Entries are added roughly in the
     * order of these times, so the entries that can be discarded are found at the start of the map.
     */
    readonly #releaseTimes = new Map<string, number>();

    delayReleaseUntil(grantId: string, releaseTime: number): void {
        const now = monotonicNow();
        if (releaseTime <= now) return;
        for (const [olderId, olderTime] of this.#releaseTimes) {
            if (olderTime > now) break;
            this.#releaseTimes.delete(olderId);
        }
        this.#releaseTimes.set(grantId, releaseTime);
    }

    /** Resolves when the lock may be released. Returns undefined if it may be released immediately. */
    wait(grantId: string): Promise<void> | undefined {
        const releaseTime = this.#releaseTimes.get(grantId) ?? 0;
        return releaseTime > monotonicNow() ? this.#waitUntil(releaseTime) : undefined;
    }

    async #waitUntil(time: number): Promise<void> {
        // The remaining time is usually only microseconds, and a timer takes at least 1 ms. So use a timer only for
        // long waits.
        if (time > monotonicNow() + 1) await sleep(time - monotonicNow());
        while (time > monotonicNow()) await yieldToEventLoop();
    }
}
