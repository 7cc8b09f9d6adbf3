import { spawn, type ChildProcessWithoutNullStreams } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { constants, tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterTest } from '../support/hooks';

export const BINARY = join(__dirname, '../../src/bin/redis-lock.js');

/** Nothing listens on this port. */
export const UNREACHABLE_URI = 'redis://127.0.0.1:1';

export interface CliOptions {
    /** The value of `REDIS_URI`, which is otherwise empty. */
    readonly uri?: string;
    readonly env?: NodeJS.ProcessEnv;
    /** Runs it on a pseudo-terminal, using `script` from util-linux. */
    readonly terminal?: boolean;
    /** The bash script that starts it on that terminal, as `"$@"`. */
    readonly launcher?: string;
}

export interface CliResult {
    readonly stdout: string;
    readonly stderr: string;
    readonly exitCode: number;
}

/** A running `redis-lock` process. It is terminated when the test ends. */
export class Cli {
    stdout = '';
    stderr = '';
    /** Resolves with the exit code as a shell reports it, once all processes have closed the output pipes. */
    readonly exited: Promise<number>;
    readonly #process: ChildProcessWithoutNullStreams;

    constructor(args: readonly string[], { uri = '', env, terminal, launcher = 'exec "$@"' }: CliOptions = {}) {
        const words = [process.execPath, BINARY, ...args];
        const quoted = ['bash', '-c', launcher, 'bash', ...words].map((word) => `'${word.replaceAll("'", `'\\''`)}'`);
        const commandLine = `exec ${quoted.join(' ')}`;
        const [program = '', ...rest] = terminal ? ['script', '-qec', commandLine, '/dev/null'] : words;
        this.#process = spawn(program, rest, {
            env: { ...process.env, REDIS_URI: uri, REDIS_LOCK_KEY_PREFIX: '', ...env },
        });
        this.#process.stdout.on('data', (chunk: Buffer) => (this.stdout += chunk.toString()));
        this.#process.stderr.on('data', (chunk: Buffer) => (this.stderr += chunk.toString()));
        this.exited = once(this.#process, 'close').then(([code, signal]) =>
            signal === null ? Number(code) : 128 + constants.signals[signal as NodeJS.Signals],
        );
        afterTest(async () => {
            this.kill('SIGTERM');
            await this.exited;
        });
    }

    async result(): Promise<CliResult> {
        const exitCode = await this.exited;
        return { stdout: this.stdout, stderr: this.stderr, exitCode };
    }

    kill(signal: NodeJS.Signals): void {
        this.#process.kill(signal);
    }

    /** Closes the reading end of standard output, as `head` does. */
    closeStdout(): void {
        this.#process.stdout.destroy();
    }

    write(text: string): void {
        this.#process.stdin.write(text);
    }

    /** Writes to standard input and closes it. */
    endInput(text: string): void {
        this.#process.stdin.end(text);
    }
}

export function runCli(args: readonly string[], options?: CliOptions): Promise<CliResult> {
    return new Cli(args, options).result();
}

export function uriOf(server: { readonly host: string; readonly port: number }): string {
    return `redis://${server.host}:${server.port}`;
}

/** Writes a container configuration that is deleted when the test ends. @returns its path */
export function writeConfig(yaml: string): string {
    const directory = mkdtempSync(join(tmpdir(), 'redis-lock-'));
    afterTest(() => rmSync(directory, { recursive: true }));
    const path = join(directory, 'config.yml');
    writeFileSync(path, yaml);
    return path;
}
