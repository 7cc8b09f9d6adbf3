import { assert } from 'chai';
import { isBlocked } from '../../../src/bin/blockedKey';

suite('For the command line, a key without holders', () => {
    for (const [expiresIn, expected] of [
        [0, false],
        [1, false],
        [1000, false],
        [1001, true],
        [Infinity, true],
    ] as const) {
        test(`is ${expected ? 'blocked' : 'free'} with ${expiresIn} ms left`, () => {
            assert.strictEqual(
                isBlocked({ key: 'key', holders: [], expiresIn, waiters: 0, firstWaiters: [] }),
                expected,
            );
        });
    }
});
