/*
 * Deterministic simulation testing: runs the real lock, ioredis and Lua scripts against simulated time, networks and
 * servers, and stops at the first seed that violates an invariant. A single simulation prints its trace.
 *
 *     npm run simulate -- [count] [first seed] [mutant or workload...]
 *
 * With mutants (see mutants.ts), the search runs once for each of them. The first seed may then be `known`, which
 * starts each at its `knownSeed`. The search passes over violations other than the one that the mutant names, except
 * in a single simulation. With the name of a workload (see Simulator.ts), the search runs only the simulations of that
 * workload, on the unmodified lock.
 */
import { loadMutated } from './loadMutated';
import { MUTANTS, type Mutant } from './mutants';
import { Simulator, WORKLOADS } from './Simulator';

const UNMODIFIED: Mutant = { violation: /./, knownSeed: 1, edits: [], appliesTo: () => true };

const MIN_RUNS_WITH_HANDOFF = 100;

const [count = '1000', firstSeed = '1', ...names] = process.argv.slice(2);

async function search(simulator: Simulator, mutant: Mutant, name = ''): Promise<void> {
    const { appliesTo, edits, knownSeed } = mutant;
    const { Simulation } = loadMutated(edits);
    let [grantCount, handoffCount] = [0, 0];
    for (let seed = firstSeed === 'known' ? knownSeed : Number(firstSeed), runs = 0; runs < Number(count); seed += 1) {
        simulator.reset(seed);
        if (!appliesTo(simulator)) continue;
        runs += 1;
        const { violation, grants, handoffs } = await new Simulation(simulator).run();
        grantCount += grants;
        handoffCount += handoffs;
        if (violation === undefined || (count !== '1' && !mutant.violation.test(violation))) continue;
        const replay = `npm run simulate -- 1 ${seed}${edits.length > 0 ? ` ${name}` : ''}`;
        console.log(`Seed ${seed} (run ${runs}): ${violation}. Replay it with: ${replay}`);
        process.exitCode = 1;
        return;
    }
    // Without handoffs the lock still works, only more slowly, so nothing else would notice.
    if (handoffCount === 0 && Number(count) >= MIN_RUNS_WITH_HANDOFF && edits.length === 0) {
        console.log(`${count} simulations had no handoff`);
        process.exitCode = 1;
        return;
    }
    console.log(`${count} simulations passed, ${grantCount} grants checked, ${handoffCount} of them handoffs`);
}

function isWorkload(name: string): boolean {
    return WORKLOADS.some((workload) => workload === name);
}

async function main(): Promise<void> {
    const simulator = new Simulator();
    // The workload releases late under a shared context on purpose.
    process.removeAllListeners('warning');
    if (count === '1' && !names.some(isWorkload)) simulator.time.onTrace = console.log;
    // Faults cause many errors, whose stack traces are expensive. The replay of a seed still shows them.
    else Error.stackTraceLimit = 0;
    if (names.length === 0) await search(simulator, UNMODIFIED);
    for (const name of names) {
        const appliesTo = ({ workload }: Simulator): boolean => workload === name;
        const mutant = isWorkload(name) ? { ...UNMODIFIED, appliesTo } : MUTANTS[name];
        if (mutant === undefined) throw new Error(`Unknown mutant ${name}. Use ${Object.keys(MUTANTS).join(', ')}.`);
        await search(simulator, mutant, name);
    }
}

void main();
