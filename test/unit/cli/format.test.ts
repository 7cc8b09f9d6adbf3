import { assert } from 'chai';
import { formatDuration } from '../../../src/bin/format';

suite('CLI durations', () => {
    const CASES = [
        [-2000, '0s'],
        [45_000, '45s'],
        [59_600, '1m 0s'],
        [185_000, '3m 5s'],
        [94_200_000, '26h 10m'],
    ] as const;
    for (const [milliseconds, expected] of CASES) {
        test(`${milliseconds} ms is shown as ${expected}`, () => {
            assert.strictEqual(formatDuration(milliseconds), expected);
        });
    }
});
