import { assert } from 'chai';
import { CPU_BOUND_TIMEOUT_MS } from '../support/cpuBound';
import { simulate } from './simulate';

suite('Simulation', function () {
    this.timeout(CPU_BOUND_TIMEOUT_MS);

    test('finds no violation in the lock', () => {
        assert.match(
            simulate('100').join('\n'),
            /^100 simulations passed, [1-9]\d* grants checked, [1-9]\d* of them handoffs$/,
        );
    });

    test('finds no repeated long stall beside locks that are nested in reverse order', () => {
        assert.match(simulate('1', '1', 'deadlocks').join('\n'), /^1 simulations passed, \d{3,} grants checked/);
    });
});
