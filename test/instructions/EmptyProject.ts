import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { assert } from 'chai';
import { pack } from '../docs/ConsumerProject';
import { afterTest } from '../support/hooks';
import { waitFor } from '../support/waitFor';

interface Shell {
    readonly process: ChildProcess;
    /** Resolves to the exit code and the signal. */
    readonly closed: Promise<unknown[]>;
    output: string;
}

/** A user's project after `npm init -y`, with our tarball copied into it. It is removed after the test. */
export class EmptyProject {
    readonly #directory = mkdtempSync(join(tmpdir(), 'docs-instructions-'));

    /** The variables that the user has exported. */
    readonly env: NodeJS.ProcessEnv = {
        ...process.env,
        // `npm run` adds this repository's programs, such as tsc, which a user does not have.
        PATH: process.env['PATH']
            ?.split(delimiter)
            .filter((path) => !path.includes('node_modules'))
            .join(delimiter),
        // Without a terminal, npx would download and run whichever package has the name of a missing program.
        npm_config_yes: 'false',
    };

    static async create(): Promise<EmptyProject> {
        const project = new EmptyProject();
        afterTest(() => rmSync(project.#directory, { recursive: true }));
        await project.run('npm init -y');
        pack(project.#directory);
        return project;
    }

    write(name: string, text: string): void {
        writeFileSync(join(this.#directory, name), text);
    }

    /** Runs shell commands, asserts that all of them succeed, and returns their output. */
    async run(commands: string): Promise<string> {
        const shell = this.#spawn(commands);
        assert.deepEqual(await shell.closed, [0, null], commands);
        return shell.output;
    }

    /**
     * Runs shell commands, of which the last starts a service, and calls `use` once the output matches `ready`. Then
     * stops the service with Ctrl-C, asserts that it exits with 0, and returns the output.
     */
    async serve(commands: string, ready: RegExp, use?: () => Promise<void>): Promise<string> {
        // With `exec`, the signal reaches the service instead of the shell.
        const shell = this.#spawn(commands.replace(/.+\n$/, 'exec $&'));
        await waitFor(() => ready.test(shell.output) || shell.process.stderr?.closed, true, Infinity);
        assert.match(shell.output, ready);
        await use?.();
        shell.process.kill('SIGINT');
        assert.deepEqual(await shell.closed, [0, null], commands);
        return shell.output;
    }

    #spawn(commands: string): Shell {
        const child = spawn('sh', ['-exc', commands], { cwd: this.#directory, env: this.env });
        afterTest(() => child.kill('SIGKILL'));
        const shell = { process: child, closed: once(child, 'close'), output: '' };
        for (const stream of [child.stdout, child.stderr]) {
            stream.on('data', (data) => (shell.output += String(data)));
            // If a service hangs, or crashes during a request, only its output shows why.
            stream.pipe(process.stdout);
        }
        return shell;
    }
}
