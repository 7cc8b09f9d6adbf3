import { execFileSync, spawnSync } from 'node:child_process';
import { copyFileSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { assert } from 'chai';
import { read, ROOT } from './pages';

/** Just below the suite's timeout, which cannot interrupt a synchronous child process. */
const PROCESS_TIMEOUT_MS = 590_000;

/** The npm registry used for development lacks these packages. Each has a file in `stand-ins/`. */
const STAND_INS = ['pip-services4-data-node', 'pip-services4-http-node', 'pip-services4-rpc-node'];

/** What `npm pack --json` reports about a package. */
interface Tarball {
    readonly name: string;
    readonly filename: string;
    readonly unpackedSize: number;
    readonly files: readonly { readonly path: string }[];
}

/** Packs the package, as it was last built, into a directory. */
export function pack(directory: string): Tarball {
    const args = ['pack', '--ignore-scripts', '--json', '--pack-destination', directory];
    // The report is an array up to npm 11, and an object with a property for each package in npm 12.
    const report = JSON.parse(execFileSync('npm', args, { cwd: ROOT, encoding: 'utf8' })) as Record<string, Tarball>;
    return Object.values(report)[0] ?? assert.fail('npm has packed nothing.');
}

/** A temporary application that has installed the packed package. Its other dependencies are links or stand-ins. */
export class ConsumerProject {
    readonly tarball: Tarball;
    readonly #directory = mkdtempSync(join(tmpdir(), 'docs-consumer-'));

    constructor() {
        this.tarball = pack(this.#directory);
        const target = this.path(`node_modules/${this.tarball.name}`);
        mkdirSync(target);
        execFileSync('tar', ['xzf', this.path(this.tarball.filename), '-C', target, '--strip-components=1']);

        const { dependencies } = JSON.parse(read('package.json')) as { dependencies: object };
        for (const name of [
            ...Object.keys(dependencies),
            'pip-services4-container-node',
            '@types/node',
            'mocha',
            '@types/mocha',
            'chai',
            '@types/chai',
            '@opentelemetry/api',
            'pg',
            '@types/pg',
            '@nestjs',
            'bullmq',
            'rxjs',
            'express',
        ]) {
            symlinkSync(join(ROOT, 'node_modules', name), this.path(`node_modules/${name}`));
        }
        for (const name of STAND_INS) {
            this.write(`node_modules/${name}/package.json`, '{ "main": "index.js" }');
            for (const extension of ['js', 'd.ts']) {
                const compiled = join(__dirname, 'stand-ins', `${name}.${extension}`);
                copyFileSync(compiled, this.path(`node_modules/${name}/index.${extension}`));
            }
        }
    }

    write(name: string, text: string): void {
        writeFileSync(this.path(name), text);
    }

    /** Compiles the TypeScript files that are not excluded, and the package's declarations, into `out/`. */
    compile(compiler: 'typescript' | 'typescript5', type: 'commonjs' | 'module', exclude: readonly string[]): void {
        const module = type === 'module' ? 'nodenext' : 'commonjs';
        const options = { module, target: 'es2020', lib: ['es2020'], types: ['node'], strict: true, outDir: 'out' };
        // NestJS finds a constructor's dependencies through the metadata of these decorators.
        const decorators = { experimentalDecorators: true, emitDecoratorMetadata: true };
        this.write('package.json', JSON.stringify({ type }));
        this.write('tsconfig.json', JSON.stringify({ compilerOptions: { ...options, ...decorators }, exclude }));
        this.node(join(ROOT, 'node_modules', compiler, 'bin', 'tsc'));
    }

    /** Runs Node.js, asserts that it succeeds, and returns its standard output. */
    node(...args: readonly string[]): string {
        // Collecting coverage from these processes would only slow them down.
        const env = { ...process.env, NODE_V8_COVERAGE: '', REDIS_PASS: '' };
        const options = { cwd: this.#directory, env, encoding: 'utf8', timeout: PROCESS_TIMEOUT_MS } as const;
        // A service whose shutdown hangs ignores SIGTERM.
        const { status, stdout, stderr, error } = spawnSync(process.execPath, args, {
            ...options,
            killSignal: 'SIGKILL',
        });
        assert.strictEqual(error ?? status, 0, stdout + stderr);
        return stdout;
    }

    remove(): void {
        rmSync(this.#directory, { recursive: true });
    }

    /** Resolves a path inside the project, and creates its parent directory. */
    path(name: string): string {
        const path = join(this.#directory, name);
        mkdirSync(dirname(path), { recursive: true });
        return path;
    }
}
