import { monotonicNow, sleep, yieldToEventLoop } from '../../util/time';

/**
 * Delays a release until the next grant is certain to get a greater fencing token.
 *
 * A Redlock fencing token is the latest clock reading among the nodes that granted the lock. The next majority shares
 * at least one node with this one, but not necessarily the node whose clock is ahead. So the lock must stay held until
 * the clocks of all granting nodes have passed the token, like the commit wait in Spanner. With synchronized clocks,
 * this has almost always happened by the time of the release.
 */
export class FencingBarrier {
    /** The earliest release time of each grant on the monotonic clock, roughly in ascending order. */
    readonly #releaseTimes = new Map<string, number>();
    #waitingReleases = 0;

    get isWaiting(): boolean {
        return this.#waitingReleases > 0;
    }

    delayReleaseUntil(grantId: string, releaseTime: number): void {
        const now = monotonicNow();
        if (releaseTime <= now) return;
        for (const [olderId, olderTime] of this.#releaseTimes) {
            if (olderTime > now) break;
            this.#releaseTimes.delete(olderId);
        }
        this.#releaseTimes.set(grantId, releaseTime);
    }

    /** Returns undefined if the grant may be released immediately. */
    wait(grantId: string): Promise<void> | undefined {
        const releaseTime = this.#releaseTimes.get(grantId) ?? 0;
        return releaseTime > monotonicNow() ? this.#waitUntil(releaseTime) : undefined;
    }

    async #waitUntil(time: number): Promise<void> {
        this.#waitingReleases += 1;
        // A timer takes at least 1 ms, and usually only microseconds are missing.
        if (time > monotonicNow() + 1) await sleep(time - monotonicNow());
        while (time > monotonicNow()) await yieldToEventLoop();
        this.#waitingReleases -= 1;
    }
}
