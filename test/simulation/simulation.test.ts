import { assert } from 'chai';
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { MUTANTS } from './mutants';

/** Returns the result of each search. The simulator replaces the global clocks and timers, so it needs its own process. */
function simulate(...args: string[]): string[] {
    // Collecting coverage would take a third of the time and cover nothing that the other tests do not.
    const env = { ...process.env, NODE_V8_COVERAGE: '' };
    const { stdout } = spawnSync(process.execPath, [join(__dirname, 'run.js'), ...args], { env, encoding: 'utf8' });
    // A violation can include a stack trace.
    return stdout.trim().split(/\n(?=Seed |\d+ simulations)/);
}

suite('Simulation', function () {
    // These tests are CPU-bound and take minutes on a busy machine.
    this.timeout(600_000);

    test('finds no violation in the lock', () => {
        assert.match(
            simulate('100').join('\n'),
            /^100 simulations passed, [1-9]\d* grants checked, [1-9]\d* of them handoffs$/,
        );
    });

    test('finds no repeated long stall beside locks that are nested in reverse order', () => {
        assert.match(simulate('1', '1', 'deadlocks').join('\n'), /^1 simulations passed, \d{3,} grants checked/);
    });

    test('detects every mutant', () => {
        const names = Object.keys(MUTANTS);
        const results = simulate('300', 'known', ...names);
        for (const [index, name] of names.entries()) assert.match(results[index] ?? '', /^Seed \d+ /, name);
    });
});
