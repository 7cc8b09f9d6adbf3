import { assert } from 'chai';
import type { RedisLock } from '../../../src';
import { MemoryStore } from '../../../src/store/memory/MemoryStore';
import { assertRejects } from '../../support/assertRejects';
import { openLock } from '../../support/locks';
import { outageError } from '../../support/outageError';
import { realTime, stubTime } from '../../support/stubTime';
import { waitFor } from '../../support/waitFor';

const HOUR_MS = 3_600_000;

suite('Clocks and timers', () => {
    let store: MemoryStore;
    let lock: RedisLock;

    setup(async () => {
        store = new MemoryStore();
        lock = await openLock({}, store);
    });

    /** While a machine is suspended, the wall clock advances and the monotonic clock does not. */
    function suspendForAnHour(): void {
        stubTime({ wallClockNow: () => realTime.wallClockNow() + HOUR_MS });
    }

    test('each automatic renewal has the longest TTL among the leases that ask for one', async () => {
        let fireWatchdog = (): void => assert.fail('There is no watchdog.');
        stubTime({ startTimer: (delay, action) => ((fireWatchdog = action), realTime.startTimer(delay, action)) });
        const outer = await lock.acquire(null, 'key', { ttl: HOUR_MS });
        const longest = await lock.acquire(outer, 'key', { ttl: 3 * HOUR_MS });
        const longer = await lock.acquire(outer, 'key', { ttl: 2 * HOUR_MS });
        await lock.acquire(outer, 'key', { ttl: 4 * HOUR_MS, autoRenew: false });
        const hours: number[] = [];
        store.renew = (_key, _holderId, ttl) => Promise.resolve(hours.push(ttl / HOUR_MS) > 0);
        for (const lease of [longest, longer, outer]) {
            fireWatchdog();
            await lease.release();
        }
        fireWatchdog();
        assert.deepEqual(hours, [3, 2, 1]);
    });

    test('a lease expires while the machine is suspended', async () => {
        const lease = await lock.acquire(null, 'key');
        suspendForAnHour();
        assert.isFalse(lease.isHeld());
        assert.throws(() => lease.assertHeld(), /expired/);
    });

    test('remaining() excludes the time spent suspended, even after a renewal', async () => {
        const lease = await lock.acquire(null, 'key', { ttl: 3 * HOUR_MS });
        suspendForAnHour();
        assert.isAtMost(lease.remaining(), 2 * HOUR_MS);
        await lease.renew(HOUR_MS);
        assert.isAtMost(lease.remaining(), 2 * HOUR_MS);
    });

    test('a lease survives three failed renewals, and a later expiry does not blame them', async () => {
        const renew = store.renew.bind(store);
        let renewals = 0;
        store.renew = (...args) => {
            renewals += 1;
            return renewals <= 3 ? Promise.reject(outageError()) : renew(...args);
        };
        const lease = await lock.acquire(null, 'key', { ttl: 4000 });
        await waitFor(() => renewals > 3);
        assert.isTrue(lease.isHeld());
        suspendForAnHour();
        assert.notInclude((await assertRejects(lease.renew(), 'LOCK_LOST')).message, 'ECONNRESET');
    });

    test('the default timeout is the TTL plus 10 s', async () => {
        await lock.acquire(null, 'key', { autoRenew: false });
        const delays: number[] = [];
        stubTime({
            startTimer: (delay, action) => {
                delays.push(delay);
                return realTime.startTimer(delay / 1000, action);
            },
        });
        await assertRejects(lock.acquire(null, 'key'), 'LOCK_TIMEOUT');
        // A callback that an earlier test has left hanging may still start timers of its own.
        assert.include(delays, 40_000);
    });
});
