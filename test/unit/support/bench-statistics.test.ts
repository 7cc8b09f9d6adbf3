import { assert } from 'chai';
import { estimateRatio } from '../../../bench/statistics';

suite('A ratio in the benchmarks', () => {
    test('ignores a round in which the machine slowed down between the two measurements', () => {
        const ratio = estimateRatio([90, 90, 45, 45, 45], [100, 100, 100, 50, 50]);
        assert.deepEqual(ratio, { value: 0.9, low: 0.9, high: 0.9 });
    });
});
