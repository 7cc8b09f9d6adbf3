import { assert } from 'chai';
import { WaiterRegistry } from '../../../src/session/Waiter';
import { POLL_INTERVAL_MS } from '../../../src/store/LockStore';
import { realTime, stubTime } from '../../support/stubTime';

suite('A waiter that becomes the first of its client', () => {
    /** Returns when it polls, if it is promoted 1.5 s into a sleep of this many milliseconds. */
    async function pollTimeAfterPromotion(delay: number): Promise<number> {
        let [now, dueAt] = [1000, 0];
        stubTime({
            monotonicNow: () => now,
            startTimer: (timerDelay, action) => {
                dueAt = now + timerDelay;
                return realTime.startTimer(0, action);
            },
        });
        const waiter = new WaiterRegistry().createWaiter();
        const sleeping = waiter.sleep(delay);
        now += 1500;
        waiter.pollFrequently();
        await sleeping;
        return dueAt - 1000;
    }

    test('brings a distant poll forward', async () => {
        assert.strictEqual(await pollTimeAfterPromotion(10_000), 1500 + POLL_INTERVAL_MS);
    });

    test('does not postpone a poll that is due sooner', async () => {
        assert.strictEqual(await pollTimeAfterPromotion(POLL_INTERVAL_MS + 20), POLL_INTERVAL_MS + 20);
    });
});
