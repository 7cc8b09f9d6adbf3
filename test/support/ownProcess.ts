import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { assert } from 'chai';
import { CPU_BOUND_TIMEOUT_MS } from './cpuBound';

const MOCHA = require.resolve('mocha/bin/mocha.js');

/**
 * Declares a test that runs in a new process, in which no other test has run. A test that measures the heap needs
 * that. Otherwise, garbage of an earlier test that is freed during the measurement could hide a leak.
 *
 * @param preload the path of a module that the process loads before the package, for example to replace a global
 */
export function testInOwnProcess(title: string, body: () => Promise<void>, preload?: string): void {
    test(title, async function () {
        this.timeout(CPU_BOUND_TIMEOUT_MS);
        if (process.env['TEST_HAS_OWN_PROCESS'] !== undefined) return body();
        const { file = '' } = this.runnable();
        const args = [MOCHA, file, '--no-parallel', '--fgrep', this.runnable().fullTitle()];
        if (preload !== undefined) args.push('--require', preload);
        const env = { ...process.env, TEST_HAS_OWN_PROCESS: 'true', NODE_V8_COVERAGE: '' };
        // The error of a failed run has the same two properties.
        const { stdout, stderr } = await promisify(execFile)(process.execPath, args, { env }).catch((error) => error);
        assert.isTrue(/\b1 passing/.test(stdout) && !stdout.includes('failing'), stdout + stderr);
    });
}
