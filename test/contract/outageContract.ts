import { assert } from 'chai';
import type { RedisLock } from '../../src';
import { assertRejects } from '../support/assertRejects';
import type { Settings } from '../support/locks';
import { WaiterGroup } from '../support/WaiterGroup';
import { waitFor } from '../support/waitFor';

type Outage = readonly [description: string, begin: () => unknown, end: () => unknown];

/**
 * Defines the tests for outages during which no lock can be granted.
 *
 * Each outage has one test that follows it from start to end, because a failover takes seconds to stage.
 *
 * @param open opens a lock client with additional settings
 * @param errorCode the code with which non-waiting calls fail
 */
export function outageContract(
    open: (settings: Settings) => Promise<RedisLock>,
    errorCode: string,
    outages: readonly Outage[],
): void {
    for (const [description, begin, end] of outages) {
        test(`fails fast during the outage and serves its waiters afterwards: ${description}`, async () => {
            const settings = { 'options.command_timeout': 500 };
            const locks = [await open(settings), await open(settings)] as const;
            const waiters = await WaiterGroup.enqueue(locks, 'key', 20);
            const shortLease = await locks[0].acquire(null, '{key}:short', { ttl: 900 });

            await begin();
            const startedAt = performance.now();
            await assertRejects(locks[0].tryAcquire(null, '{key}:other'), errorCode);
            assert.isBelow(performance.now() - startedAt, 4000);
            await waitFor(() => shortLease.signal.aborted);

            await end();
            await waiters.drain();
            assert.isAbove((await locks[1].acquire(null, '{key}:short')).fencingToken, shortLease.fencingToken);
        });
    }
}
