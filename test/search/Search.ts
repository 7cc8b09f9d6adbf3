import { INVARIANTS } from './invariants';
import { Model } from './Model';
import type { Mutant } from './mutants';
import { describeMix, type Feature, type Mix } from './scenarios';
import { Server } from './Server';
import { fingerprintOf, type World } from './World';

export interface Violation {
    /** The postcondition or invariant that does not hold. */
    readonly statement: string;
    /** No shorter one leads to a violation. */
    readonly schedule: readonly string[];
}

export interface SearchResult {
    readonly states: number;
    /** Whether longer schedules would reach no further state. */
    readonly isComplete: boolean;
    readonly violation: Violation | undefined;
}

/** The steps that lead to a state, last first. */
type Trail = readonly [description: string, earlier: Trail] | undefined;

/** Searches with one version of the scripts. The searches of one instance share the outcomes of their requests. */
export class Search {
    readonly #server: Server;
    readonly #invariants: [statement: string, holds: (world: World) => boolean][];

    /** @param mutant changes the scripts, and turns off all checks but the one that must detect it */
    constructor(mutant?: Pick<Mutant, 'edits' | 'violates'>) {
        const isChecked = (statement: string): boolean => mutant === undefined || statement === mutant.violates;
        this.#server = new Server(mutant?.edits ?? [], isChecked);
        this.#invariants = Object.entries(INVARIANTS).filter(([statement]) => isChecked(statement));
    }

    /** Tries every schedule of up to `depth` steps, breadth first, and stops at the first violation. */
    run(mix: Mix, features: readonly Feature[], depth: number): SearchResult {
        const model = new Model(this.#server, mix, features);
        let frontier: [World, Trail][] = [[model.initialWorld(), undefined]];
        const seen = new Set(frontier.map(([world]) => fingerprintOf(world)));
        for (let length = 1; length <= depth; length++) {
            const next: typeof frontier = [];
            const earlierStates = seen.size;
            for (const [origin, earlier] of frontier) {
                for (const { description, world, violation } of model.stepsFrom(origin)) {
                    const isNew = seen.size < seen.add(fingerprintOf(world)).size;
                    const statement = violation ?? (isNew ? this.#violatedInvariant(world) : undefined);
                    const trail: Trail = [description, earlier];
                    if (statement !== undefined) {
                        const schedule = scheduleOf(trail);
                        return { states: seen.size, isComplete: false, violation: { statement, schedule } };
                    }
                    if (isNew && length < depth) next.push([world, trail]);
                }
            }
            if (seen.size === earlierStates) return { states: seen.size, isComplete: true, violation: undefined };
            frontier = next;
        }
        return { states: seen.size, isComplete: false, violation: undefined };
    }

    #violatedInvariant(world: World): string | undefined {
        return this.#invariants.find(([, holds]) => !holds(world))?.[0];
    }
}

export function describeViolation({ statement, schedule }: Violation, mix: Mix, features: readonly Feature[]): string {
    const steps = schedule.map((step, index) => `  ${index + 1}. ${step}`);
    return [`Violated: ${statement}`, `Callers: ${[describeMix(mix), ...features].join('; ')}`, ...steps].join('\n');
}

function scheduleOf(trail: Trail): string[] {
    return trail === undefined ? [] : [...scheduleOf(trail[1]), trail[0]];
}
