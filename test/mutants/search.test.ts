import { assert } from 'chai';
import { INVARIANTS } from '../search/invariants';
import { MUTANT_DEPTH, MUTANTS } from '../search/mutants';
import { POSTCONDITIONS } from '../search/postconditions';
import { describeViolation, Search } from '../search/Search';
import { CPU_BOUND_TIMEOUT_MS } from '../support/cpuBound';

suite('Mutants of the search', function () {
    this.timeout(CPU_BOUND_TIMEOUT_MS);

    /** Shared, because the mutants have many requests in common. */
    const realScripts = new Search();

    for (const [name, mutant] of Object.entries(MUTANTS)) {
        test(`detects the mutant ${name}, where the real scripts pass`, () => {
            const { mix, features = [] } = mutant;
            const { violation } = new Search(mutant).run(mix, features, MUTANT_DEPTH);
            assert.isDefined(violation);
            const real = realScripts.run(mix, features, violation.schedule.length);
            if (real.violation !== undefined) assert.fail(describeViolation(real.violation, mix, features));
        });
    }

    test('has a mutant for every check', () => {
        const violated = new Set(Object.values(MUTANTS).map(({ violates }) => violates));
        assert.sameMembers([...violated], Object.keys({ ...POSTCONDITIONS, ...INVARIANTS }));
    });
});
