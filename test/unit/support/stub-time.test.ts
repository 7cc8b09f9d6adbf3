import { assert } from 'chai';
import { outsideCallerContext } from '../../../src/util/asyncContext';
import { monotonicNow } from '../../../src/util/time';
import { Gate } from '../../support/eventLoop';
import { stubTime } from '../../support/stubTime';
import { enterTestScope } from '../../support/testScope';

suite('A stubbed clock', () => {
    const STUBBED_TIME = -1;

    for (const [kind, start] of [
        ['work', (action: () => Promise<number>) => action()],
        ["work outside the caller's context", (action: () => Promise<number>) => outsideCallerContext(action)],
    ] as const) {
        test(`is seen by ${kind} that the test has started`, async () => {
            const gate = new Gate();
            const reading = start(() => gate.opened.then(() => monotonicNow()));
            stubTime({ monotonicNow: () => STUBBED_TIME });
            gate.open();
            assert.strictEqual(await reading, STUBBED_TIME);
        });

        test(`is not seen by ${kind} that an earlier test has left running`, async () => {
            const gate = new Gate();
            const reading = start(() => gate.opened.then(() => monotonicNow()));
            enterTestScope();
            stubTime({ monotonicNow: () => STUBBED_TIME });
            gate.open();
            assert.isAbove(await reading, 0);
        });
    }
});
