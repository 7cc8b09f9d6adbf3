import { assert } from 'chai';
import { CPU_BOUND_TIMEOUT_MS } from '../support/cpuBound';
import { GROUPS, type Feature, type Mix } from './scenarios';
import { describeViolation, Search } from './Search';

suite('Exhaustive search of the scripts', function () {
    this.timeout(CPU_BOUND_TIMEOUT_MS);

    /** Shared, because the scenarios have many requests in common. */
    let search: Search | undefined;

    suiteTeardown(() => (search = undefined));

    function assertNoViolation(mix: Mix, features: readonly Feature[], depth: number): void {
        const { violation } = (search ??= new Search()).run(mix, features, depth);
        if (violation !== undefined) assert.fail(describeViolation(violation, mix, features));
    }

    for (const { name, mixes, scenarios } of GROUPS) {
        for (const { features, shortDepth } of scenarios) {
            test(`finds no violation in ${shortDepth} steps with ${features.join(', ') || 'no faults'}, ${name}`, () => {
                for (const mix of mixes) assertNoViolation(mix, features, shortDepth);
            });
        }
    }
});
