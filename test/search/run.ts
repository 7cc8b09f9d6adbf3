/*
 * Exhaustive search: runs the real Lua scripts in every order that three callers, the clock and the faults of each
 * scenario can produce, and stops at the first violation, for which it prints the shortest schedule.
 *
 *     npm run search -- [extra steps | mutant]
 *
 * Each extra step deepens the scenarios that have a finite depth (see scenarios.ts), and takes about twice as
 * long. A negative number shortens them. With a mutant (see mutants.ts), it prints the schedule that exposes that one.
 */
import { MUTANT_DEPTH, MUTANTS } from './mutants';
import { describeMix, GROUPS } from './scenarios';
import { describeViolation, Search } from './Search';

/** @returns the report of a violation, if any */
function searchAll(extraSteps: number): string | undefined {
    let total = 0;
    const searches = GROUPS.flatMap(({ mixes, scenarios }) => mixes.map((mix) => ({ mix, scenarios })));
    for (const { mix, scenarios } of searches) {
        console.log(describeMix(mix));
        const search = new Search();
        let subtotal = 0;
        for (const { features, depth } of scenarios) {
            const { states, isComplete, violation } = search.run(mix, features, depth + extraSteps);
            if (violation !== undefined) return describeViolation(violation, mix, features);
            const extent = isComplete ? 'any length' : `${depth + extraSteps} steps`;
            printCount(states, `${features.join(', ') || 'no faults'} (${extent})`);
            subtotal += states;
        }
        printCount(subtotal, 'states in this mix');
        total += subtotal;
    }
    printCount(total, 'states in total, and no violation');
    return undefined;
}

function searchMutant(name: string): string | undefined {
    const mutant = MUTANTS[name];
    if (mutant === undefined) throw new Error(`Unknown mutant ${name}. Use ${Object.keys(MUTANTS).join(', ')}.`);
    const { mix, features = [] } = mutant;
    const { states, violation } = new Search(mutant).run(mix, features, MUTANT_DEPTH);
    printCount(states, 'states');
    return violation && describeViolation(violation, mix, features);
}

function printCount(count: number, description: string): void {
    console.log(`${count.toLocaleString('en-US').padStart(12)}  ${description}`);
}

const [argument = '0'] = process.argv.slice(2);
const report = /^-?\d+$/.test(argument) ? searchAll(Number(argument)) : searchMutant(argument);
if (report !== undefined) {
    console.log(report);
    process.exitCode = 1;
}
