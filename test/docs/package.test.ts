/** Installs the packed package, and compiles and runs the documentation's code blocks against it. */
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { assert } from 'chai';
import { CPU_BOUND_TIMEOUT_MS } from '../support/cpuBound';
import { afterTest } from '../support/hooks';
import { RedisServer } from '../support/RedisServer';
import { ConsumerProject } from './ConsumerProject';
import * as fixtures from './fixtures';
import { blocksOf, PAGES, proseOf, read, ROOT } from './pages';
import { recipeWith } from './runRecipe';

/** Catches files that are packed by mistake. It is not a budget for code or documentation. */
const MAX_UNPACKED_BYTES = 2_000_000;
const PUBLISHED_FILE =
    /^(obj\/src\/.+\.(js|d\.ts)|(config|docs)\/[\w-]+\.(yml|md|svg)|examples\/.+\.(ts|md|yml|sql|json)|(README|CHANGELOG|CONTRIBUTING|SECURITY)\.md|LICENSE|package\.json)$/;

/** A block that starts with `// name.ts` is a complete file. Any other is a snippet, which runs inside a function. */
const FILE_HEADER = /^\/\/ ([\w.]+\.ts)\n/;
const IMPORT = /^import .*\n/gm;

const BLOCKS = PAGES.flatMap((page) => blocksOf(page, 'ts'));
const SNIPPETS = BLOCKS.filter((block) => !FILE_HEADER.test(block));

const OPEN_LOCK = `
import { RedisLock } from 'pip-services4-redis-lock-node';

export async function openLock(): Promise<RedisLock> {
    const lock = new RedisLock('redis://localhost:6379');
    await lock.open(null);
    return lock;
}
`;

/** Sends SIGTERM to an HTTP server that is streaming a response that never ends. */
const RUN_HTTP_SERVER = `
import { createServer, get } from 'node:http';
import type { AddressInfo } from 'node:net';
import { openLock } from './openLock.js';
import { closeServerOnSignal } from './closeServerOnSignal.js';

void openLock().then((lock) => {
    const server = createServer((_, response) => void response.write('data: 1\\n\\n'));
    closeServerOnSignal(server, () => lock.close(null), 100);
    server.listen(0, '127.0.0.1', () => {
        const { port } = server.address() as AddressInfo;
        get({ host: '127.0.0.1', port }, () => process.kill(process.pid, 'SIGTERM')).on('error', () => undefined);
    });
    process.on('exit', () => console.log('isOpen:', lock.isOpen()));
});
`;

const RUN_HTTP_SERVER_UNDER_LOAD = `
import { createServer } from 'node:http';
import { openLock } from './openLock.js';
import { closeServerOnSignal } from './closeServerOnSignal.js';
import { signalUnderLoad } from './keepAliveLoad.js';

void openLock().then((lock) => {
    const server = createServer();
    closeServerOnSignal(server, () => lock.close(null));
    return signalUnderLoad(server, lock);
});
`;

/** Closes the toolkit's endpoint, twice, and then the lock client, as a container would. */
const RUN_HTTP_ENDPOINT_UNDER_LOAD = `
import { Descriptor } from 'pip-services4-components-node';
import type { HttpEndpoint } from 'pip-services4-http-node';
import { openLock } from './openLock.js';
import { drainingHttpFactory } from './drainingHttpFactory.js';
import { signalUnderLoad } from './keepAliveLoad.js';

const endpoint: HttpEndpoint = drainingHttpFactory.create(Descriptor.fromString('pip-services:endpoint:http:default:1.0'));
void openLock().then(async (lock) => {
    await endpoint.open(null);
    process.on('SIGTERM', async () => {
        for (const component of [endpoint, endpoint, lock]) await component.close(null);
        process.exit(0);
    });
    await signalUnderLoad(endpoint.getServer().server, lock);
});
`;

/** The import of the `sleep` that stands in for a file's work. */
const SLEEP_IMPORT = "import { setTimeout as sleep } from 'node:timers/promises';";

/** Precedes the Express recipe. */
const INTERRUPT_ROUTE = `
import { createServer } from 'node:http';
import express from 'express';
import { openLock } from './openLock.js';
import { observeShutdown, sendRequest, sleep } from './interruptedWork.js';

observeShutdown();
const lock = await openLock();
const payments = { refund: () => sleep().then(() => console.log('Refunded')) };
const app = express();
// The recipe's port may be taken.
app.listen = () => {
    const server = createServer(app);
    void sendRequest(server, '/orders/42/refund');
    return server;
};
`;

const REPORT_OPTIONAL_MODULES = `
process.on('exit', () => {
    for (const path of Object.keys(require.cache)) if (/@opentelemetry|pip-services4-container-node/.test(path)) console.log(path);
});
`;

/** Runs each snippet with a lock client of its own. */
const RUN_SNIPPETS = `
import { openLock } from './openLock.js';
${SNIPPETS.map((_, index) => `import { run as run${index} } from './snippet${index}.js';`).join('\n')}

async function main(): Promise<void> {
    for (const run of [${SNIPPETS.map((_, index) => `run${index}`).join(', ')}]) {
        const lock = await openLock();
        await run(lock);
        await lock.close(null);
    }
    console.log('All snippets have run.');
}
void main();
`;

function snippetToModule(snippet: string): string {
    return `
        ${snippet.match(IMPORT)?.join('') ?? ''}
        import type { RedisLock as LockClient } from 'pip-services4-redis-lock-node';
        import { ${Object.keys(fixtures).join(', ')} } from './fixtures.js';

        export async function run(lock: LockClient): Promise<void> {
            ${snippet.replaceAll(IMPORT, '')}
        }`;
}

suite('Packed package', function () {
    this.timeout(CPU_BOUND_TIMEOUT_MS);

    let project: ConsumerProject;
    let server: RedisServer;

    suiteSetup(async () => {
        server = await RedisServer.startForSuite();
        project = new ConsumerProject();
        const write = (name: string, [text = '']: readonly string[]): void =>
            project.write(name, text.replaceAll('localhost', server.host).replaceAll('6379', String(server.port)));

        for (const block of [...blocksOf('README.md', 'js'), ...blocksOf('README.md', 'yaml')]) {
            const [, name = assert.fail(block)] = /^(?:\/\/|#) (\S+)\n/.exec(block) ?? [];
            project.write(name, block);
        }
        // The shop has its own tests. Here, it only has to compile.
        for (const path of project.tarball.files.map((file) => file.path)) {
            if (/^examples\/shop\/.*\.ts$/.test(path)) project.write(basename(path), read(path));
        }
        for (const block of BLOCKS) {
            const [, name] = FILE_HEADER.exec(block) ?? [];
            if (name === undefined) continue;
            const code = block.replace(SLEEP_IMPORT, "import { sleep } from './interruptedWork.js';");
            write(name, [name.endsWith('.test.ts') ? block : code]);
        }
        for (const [index, snippet] of SNIPPETS.entries()) write(`snippet${index}.ts`, [snippetToModule(snippet)]);
        project.write('fixtures.ts', read('test/docs/fixtures.ts'));
        write('openLock.ts', [OPEN_LOCK]);
        project.write('runSnippets.ts', RUN_SNIPPETS);
        project.write('runHttpServer.ts', RUN_HTTP_SERVER);
        project.write('keepAliveLoad.ts', read('test/docs/keepAliveLoad.ts'));
        project.write('loadHttpServer.ts', RUN_HTTP_SERVER_UNDER_LOAD);
        project.write('loadHttpEndpoint.ts', RUN_HTTP_ENDPOINT_UNDER_LOAD);
        project.write('interruptedWork.ts', read('test/docs/interruptedWork.ts'));
        const nest = read('test/docs/nestApplication.mjs');
        project.write('out/nest.mjs', nest.replace('// The recipe goes here.', recipeWith('useGlobalInterceptors')));
        const express = blocksOf('docs/shutdown.md', 'js').find((block) => block.includes('app.listen(3000)'));
        project.write('out/interruptRoute.mjs', `${INTERRUPT_ROUTE}${express}`);
        const helper = blocksOf('docs/recipes.md', 'js').find((block) => block.startsWith('// disconnectSignal.mjs'));
        project.write('out/disconnectSignal.mjs', helper ?? assert.fail());
    });

    suiteTeardown(async () => {
        // A setup that has failed has not created everything.
        await server?.stop();
        project?.remove();
    });

    test('contains the code, the declarations and the documentation, and nothing else', () => {
        const paths = project.tarball.files.map(({ path }) => path);
        assert.deepEqual(
            paths.filter((path) => !PUBLISHED_FILE.test(path)),
            [],
        );
        assert.includeMembers(paths, ['obj/src/index.d.ts', 'obj/src/store/memory/MemoryStore.d.ts', 'docs/api.md']);
        assert.isBelow(project.tarball.unpackedSize, MAX_UNPACKED_BYTES);
    });

    test('contains every file that its pages link to', () => {
        const paths = project.tarball.files.map(({ path }) => path);
        const targets = PAGES.flatMap((page) =>
            [...proseOf(page).matchAll(/\]\((?!https:)([^)#]+)/g)].map(([, link = '']) => join(dirname(page), link)),
        );
        const isPacked = (target: string): boolean => paths.some((path) => `${path}/`.startsWith(`${target}/`));
        assert.deepEqual(
            targets.filter((target) => !isPacked(target)),
            [],
        );
    });

    test('contains every file that its examples import', () => {
        const paths = project.tarball.files.map(({ path }) => path);
        const examples = paths.filter((path) => /^examples\/.*\.ts$/.test(path));
        const imports = examples.flatMap((path) =>
            [...read(path).matchAll(/from '(\..*?)(?:\.js)?'/g)].map(([, name]) => join(dirname(path), `${name}.ts`)),
        );
        assert.isNotEmpty(imports);
        assert.includeMembers(paths, imports);
    });

    function createCheckout(): string {
        const checkout = mkdtempSync(join(tmpdir(), 'docs-checkout-'));
        afterTest(() => rmSync(checkout, { recursive: true }));
        for (const name of ['package.json', 'tsconfig.json', 'tsconfig.package.json', 'src']) {
            cpSync(join(ROOT, name), join(checkout, name), { recursive: true });
        }
        symlinkSync(join(ROOT, 'node_modules'), join(checkout, 'node_modules'));
        return checkout;
    }

    test('is packed from src alone, without the files of an earlier build', () => {
        const checkout = createCheckout();
        for (const name of ['bench', 'obj/src']) mkdirSync(join(checkout, name), { recursive: true });
        writeFileSync(join(checkout, 'bench/broken.ts'), 'export const count: number = "";');
        for (const name of ['index.js', 'stale.js']) writeFileSync(join(checkout, 'obj/src', name), '');
        const report = execFileSync('npm', ['pack', '--dry-run', '--json'], {
            cwd: checkout,
            encoding: 'utf8',
            stdio: 'pipe',
        });
        assert.include(report, 'obj/src/index.d.ts');
        assert.notInclude(report, 'stale.js');
    });

    // It is the only script that npm runs when it installs from a git address.
    test('is built from a fresh checkout by the prepare script', () => {
        const checkout = createCheckout();
        execFileSync('npm', ['run', 'prepare'], { cwd: checkout });
        for (const name of ['index.js', 'index.d.ts', 'bin/redis-lock.js']) {
            assert.isTrue(existsSync(join(checkout, 'obj/src', name)), name);
        }
    });

    /** Runs a program that names `localhost:6379`, and returns its output. A container gets Ctrl-C once it has started. */
    async function runProgram(redis: RedisServer, password: string | undefined, args: string[]): Promise<string> {
        const env = { ...process.env, TEST_REDIS_PORT: String(redis.port), REDIS_PASS: password };
        const preload = ['--require', require.resolve('./redirectDefaultPort')];
        const child = spawn(process.execPath, [...preload, ...args], { cwd: project.path('.'), env });
        afterTest(() => child.kill('SIGKILL'));
        let output = '';
        for (const stream of [child.stdout, child.stderr]) {
            stream.on('data', (chunk: Buffer) => {
                output += chunk.toString();
                // Without a connection, nothing keeps a container alive, and a signal would race with its exit.
                if (!child.killed && /Connected to Redis.*Container \S+ started/s.test(output)) child.kill('SIGINT');
            });
        }
        assert.deepEqual(await once(child, 'close'), [0, null], output);
        return output;
    }

    for (const password of [undefined, 's3"cr&t']) {
        suite(`the README's programs, ${password ? 'with' : 'without'} a password`, () => {
            let redis: RedisServer;

            setup(async () => {
                redis = await RedisServer.start();
                await redis.client.config('SET', 'requirepass', password ?? '');
            });

            test('the quick start runs as printed, without loading an optional peer dependency', async () => {
                project.write('reportOptional.cjs', REPORT_OPTIONAL_MODULES);
                assert.match(
                    await runProgram(redis, password, ['--require', './reportOptional.cjs', 'example.mjs']),
                    /^Connected to Redis .+\nHolding order:42 with fencing token \d+\nClosed the connection to Redis\n$/,
                );
            });

            test('the container runs as printed, warns of nothing, and frees its key', async () => {
                const output = await runProgram(redis, password, ['main.mjs', '--config', 'config.yml']);
                assert.include(output, 'Charging order 42\n');
                assert.notMatch(output, /WARN|ERROR|RedisLockWarning/);
                assert.isAbove(await redis.scriptCalls(), 0);
                assert.deepEqual(await redis.client.keys('*'), []);
            });
        });
    }

    test("the README's container reports a typo in its file without the password", () => {
        const yaml = readFileSync(project.path('config.yml'), 'utf8');
        project.write('typo.yml', yaml.replace('- descriptor: "pip-services:lock:', ' $&'));
        const { status, stdout, stderr } = spawnSync(process.execPath, ['main.mjs', '--config', 'typo.yml'], {
            cwd: project.path('.'),
            env: { ...process.env, REDIS_PASS: 'hunter2pw' },
            encoding: 'utf8',
            timeout: CPU_BOUND_TIMEOUT_MS,
        });
        assert.notInclude(stdout + stderr, 'hunter');
        assert.match(stderr, /READ_FAILED.* typo\.yml: invalid YAML: bad indentation of a sequence entry \(10:2\)/);
        assert.strictEqual(status, 1);
    });

    /** These files of the shop need the declarations of pg, which TypeScript 5.4 rejects. */
    const USING_PG = ['shop.ts', 'ArchiveJob.ts', 'Database.ts', 'OrderService.ts'];
    /** The declarations of NestJS and RxJS take TypeScript 5.4 several seconds to check. */
    const USING_NEST = ['AppLock.ts', 'ReportJob.ts', 'ImportProcessor.ts'];
    const TOOLCHAINS = [
        {
            title: 'with TypeScript 5.4 as CommonJS',
            compiler: 'typescript5',
            type: 'commonjs',
            exclude: [...USING_PG, ...USING_NEST],
        },
        { title: 'with TypeScript 7 as ES modules', compiler: 'typescript', type: 'module', exclude: [] },
    ] as const;
    for (const { title, compiler, type, exclude } of TOOLCHAINS) {
        suite(title, () => {
            suiteSetup(() => project.compile(compiler, type, exclude));
            setup(() => server.client.flushall());

            test('runs every snippet in the documentation', () => {
                assert.isNotEmpty(SNIPPETS);
                assert.include(project.node('out/runSnippets.js'), 'All snippets have run.');
            });

            test("runs the README's component without Redis, with the factory of the page on unit tests", async () => {
                const callsBefore = await server.scriptCalls();
                const edit = (name: string, text: string, replacement: string): void =>
                    project.write(
                        `memory-${name}`,
                        readFileSync(project.path(name), 'utf8').replace(text, replacement),
                    );
                const addFactory =
                    "container.addFactory((await import('./out/memoryLockFactory.js')).memoryLockFactory);";
                edit('main.mjs', 'container.run', `${addFactory} container.run`);
                edit('config.yml', ':lock:redis:', ':lock:memory:');
                const output = await runProgram(server, undefined, [
                    'memory-main.mjs',
                    '--config',
                    'memory-config.yml',
                ]);
                assert.include(output, 'Charging order 42\n');
                assert.strictEqual(await server.scriptCalls(), callsBefore);
            });

            test('passes the sample tests of a component', () => {
                const mocha = join(ROOT, 'node_modules/mocha/bin/mocha.js');
                assert.include(project.node(mocha, '--ui', 'tdd', '--no-timeout', 'out/shipping.test.js'), '2 passing');
            });

            test('passes the sample tests of a lost lock and an outage under node:test', () => {
                assert.include(project.node('--test-reporter', 'tap', 'out/failures.test.js'), '# pass 3\n');
            });

            for (const recipe of ['HttpEndpoint', 'HttpServer']) {
                test(`the ${recipe} recipe answers every request under load, waits for no silent connection, and leaves no lock`, async () => {
                    const output = project.node(`out/load${recipe}.js`);
                    assert.strictEqual(
                        output,
                        'between requests: close\nbusy: close\nhalf-sent: answered\nisOpen: false\n',
                    );
                    assert.deepEqual(await server.client.keys('*'), []);
                });
            }

            test('the HTTP shutdown recipe closes the lock client even if a response never ends', () => {
                assert.strictEqual(project.node('out/runHttpServer.js'), 'isOpen: false\n');
            });

            // The remaining tests do not depend on the toolchain, so they run with only one.
            if (type === 'commonjs') return;

            test('the Express recipe finishes the work of a client that has left before it closes the lock', () => {
                assert.strictEqual(project.node('out/interruptRoute.mjs'), 'Refunded\nClosing the lock\n');
            });

            test('the Express recipe exits in a cluster worker', () => {
                const output = project.node(require.resolve('../support/clusterPrimary'), 'out/interruptRoute.mjs');
                assert.strictEqual(output, 'Refunded\nClosing the lock\n');
            });

            test('the NestJS recipe turns LOCK_TIMEOUT, and no other error, into a conflict', () => {
                assert.includeMembers(project.node('out/nest.mjs', 'requests').split('\n'), [
                    'busy: 409',
                    'invalid: 500',
                ]);
            });

            test('the NestJS recipe gives two modules one client, so that a nested call re-enters', () => {
                assert.include(project.node('out/nest.mjs', 'nested'), 'tryWithLock has run\nwithLock has run\n');
            });

            test('the NestJS recipe logs an outage and its end, but not every lock', () => {
                const output = project.node('out/nest.mjs', 'outage');
                assert.match(output, /^warn RedisLock Lost the connection to Redis/m);
                assert.match(output, /^log RedisLock Restored the connection to Redis/m);
                assert.notInclude(output, 'Acquired lock');
            });

            test('the NestJS recipe finishes a scheduled job before it closes the lock, and starts no other', () => {
                const output = project.node('out/nest.mjs', 'job');
                assert.strictEqual(
                    output,
                    [
                        'error Scheduler The service is shutting down.',
                        'Sent the report',
                        'Closing the lock',
                        'log RedisLock Closed the connection to Redis\n',
                    ].join('\n'),
                );
            });

            test('the NestJS recipe closes the lock although the job that it waits for fails', () => {
                const lines = project.node('out/nest.mjs', 'job', '--fail').split('\n');
                assert.includeMembers(lines, ['error Scheduler The work failed.', 'Closing the lock']);
            });

            test('the NestJS recipe finishes a job that calls a service without a RunningWork', () => {
                const output = project.node('out/nest.mjs', 'orders');
                assert.include(output, 'Shipped order 10\nSent the report\nClosing the lock\n');
            });

            test('the NestJS processor finishes its running jobs, and leaves the others in the queue', () => {
                const output = project.node('out/nest.mjs', 'queue', String(server.port));
                const [counts = assert.fail(output)] = /^\{.*\}$/m.exec(output) ?? [];
                const { waiting, ...unfinished } = JSON.parse(counts) as { waiting: number };
                assert.deepEqual(unfinished, { active: 0, failed: 0 });
                assert.isAtLeast(waiting, 195);
            });
        });
    }
});
