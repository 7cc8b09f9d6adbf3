import type { AcquireOptions, Lease, RedisLock } from '../../src';
import { isLocked, waitForWaiters } from './lockState';
import { waitFor } from './waitFor';

/**
 * Starts a call for the keys "a" and "b", and keeps one of them busy until it has fallen back to sorted order.
 *
 * @returns the rival's lease on "b", and the call, which then holds "a" and waits for "b"
 */
export async function forceSortedWait(
    lock: RedisLock,
    rival: RedisLock,
    options: AcquireOptions = {},
): Promise<[blocker: Lease, call: Promise<Lease>]> {
    let blocker = await rival.acquire(null, 'b');
    const call = lock.acquire(null, ['b', 'a'], options);
    for (const key of ['a', 'b']) {
        await waitForWaiters(rival, blocker.key, 1);
        const previous = blocker;
        blocker = await rival.acquire(null, key);
        await previous.release();
    }
    await waitForWaiters(rival, 'b', 1);
    await waitFor(() => isLocked(rival, 'a'));
    return [blocker, call];
}
