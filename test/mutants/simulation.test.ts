import { assert } from 'chai';
import { MUTANTS } from '../simulation/mutants';
import { simulate } from '../simulation/simulate';
import { CPU_BOUND_TIMEOUT_MS } from '../support/cpuBound';

suite('Mutants of the simulation', function () {
    this.timeout(CPU_BOUND_TIMEOUT_MS);

    const names = Object.keys(MUTANTS);
    let results: string[];

    // One process searches for all mutants, because a new process would have to optimize the simulator again.
    suiteSetup(() => void (results = simulate('300', 'known', ...names)));

    for (const [index, [name, { violation }]] of Object.entries(MUTANTS).entries()) {
        test(`${name} produces the violation that it names`, () => {
            assert.match(results[index] ?? '', /^Seed \d+ /);
            assert.match(results[index] ?? '', violation);
        });
    }

    test('the printed command replays the violation of a mutant', () => {
        const result = results[names.indexOf('one-permit-too-many')] ?? '';
        const [, args = ''] = result.split('Replay it with: npm run simulate -- ');
        assert.strictEqual(simulate(...args.split(' ')).at(-1), result.replace(/\(run \d+\)/, '(run 1)'));
    });
});
