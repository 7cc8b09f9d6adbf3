import { assert } from 'chai';
import { FencingBarrier } from '../../../src/store/redlock/FencingBarrier';
import { stubTime } from '../../support/stubTime';

suite('FencingBarrier', () => {
    test('waits out a delay that is too short for a timer', async () => {
        let now = 0;
        stubTime({ monotonicNow: () => now, yieldToEventLoop: async () => void (now += 0.25) });
        const barrier = new FencingBarrier();
        barrier.delayReleaseUntil('grant', 0.75);
        await barrier.wait('grant');
        assert.strictEqual(now, 0.75);
    });
});
