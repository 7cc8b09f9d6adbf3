/*
 * The fault matrix checks that clients survive the faults of real deployments, and never lock on the wrong server.
 * Requires Linux, and Redis 7 or later or Valkey.
 *
 *     npm run test:matrix -- sentinel cluster-primary-killed 'cluster-stranger-*'
 *
 * The arguments are topologies, names of scenarios, or prefixes that end in `*`. The topologies are `sentinel`,
 * `cluster`, `redlock` and `endpoint`, which is a primary and a replica behind one address. By default, all scenarios
 * run. One that is selected several times runs several times. `--list` prints the names.
 *
 * All topologies except `cluster` need network namespaces, and so iproute2, nftables, util-linux, and either root or
 * unprivileged user namespaces. Without those, their scenarios are skipped. `--fail-on-skip` makes that an error.
 *
 * These environment variables apply:
 *
 *   REDIS_SERVER  the server binary
 *   UNDER_TEST    the directory of another build of this package, which is tested instead of this one
 *   JOBS          how many scenarios run side by side (default 6)
 *   PATIENCE      how many seconds a client may take to recover (default 12)
 *   VERBOSE       if set, adds a line for each client
 *
 * Each scenario has its own process, loopback subnet and servers, and about eight clients. After the fault, each client
 * is exercised and gets a verdict (see Client.ts). A scenario holds if all clients recover without opening too many
 * connections, and pass its further checks (see checks.ts). Its recovery time is that of its slowest client, and
 * connection rates are per client. Its overlap is the time from a failover to the last guard key that was granted.
 *
 * A line that says OVERLOADED comes from a process that was short of CPU. Its recovery is then too slow, and its
 * connection rates are too low. Repeat that scenario with fewer JOBS.
 *
 * The exit code is 1 if a scenario fails, and 2 if one could not be set up. Some failures depend on which node a client
 * happens to ask, so repeat a pass before you rely on it.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { inPrivateNetwork } from '../chaos/namespaces';
import { redisBinary } from '../support/redisBinary';
import { findPrivateNetworkObstacle } from './privateNetwork';
import { seconds, summarize, type Result } from './report';
import { MATRIX, type Entry } from './scenarios';
import { all } from './steps';

const EXIT_CODES = { ok: 0, FAIL: 1, SETUP: 2 } as const;
/** A scenario needs the most CPU while it starts, so the jobs do not all start at once. */
const JOB_STAGGER_MS = 700;
const NAME_WIDTH = Math.max(...MATRIX.map(({ name }) => name.length));

function select(pattern: string): Entry[] {
    const entries = MATRIX.filter(({ name, topology }) =>
        pattern.endsWith('*') ? name.startsWith(pattern.slice(0, -1)) : [name, topology].includes(pattern),
    );
    if (entries.length === 0) throw new Error(`No scenario matches "${pattern}". Use --list to see the names.`);
    return entries;
}

async function runInWorker({ name, needsNamespaces }: Entry, env: NodeJS.ProcessEnv): Promise<Result> {
    const results: Result[] = [];
    const program = [
        process.execPath,
        '--disable-warning=RedisLockWarning',
        join(__dirname, 'worker.js'),
        name,
    ] as const;
    const [command, ...args] = needsNamespaces ? inPrivateNetwork(program) : program;
    const worker = spawn(command, args, { env, stdio: ['ignore', 'inherit', 'inherit', 'ipc'] });
    worker.on('message', (message) => results.push(message as Result));
    await once(worker, 'close');
    return results[0] ?? { status: 'SETUP', text: 'The process has ended without a result.' };
}

function print(name: string, { status, isOverloaded, text }: Result, durationMs: number): void {
    const warning = isOverloaded ? 'OVERLOADED; ' : '';
    console.log(
        `${status.padEnd(5)} ${name.padEnd(NAME_WIDTH)} [${seconds(durationMs).padStart(5)}] ${warning}${text}`,
    );
}

/** Creates the directory for the servers' data, which is deleted when this process ends. */
function createDataDirectory(): string {
    const directory = mkdtempSync(join(tmpdir(), 'redis-lock-matrix-'));
    process.on('exit', () => rmSync(directory, { recursive: true, force: true, maxRetries: 3 }));
    for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(EXIT_CODES.SETUP));
    return directory;
}

async function main(): Promise<void> {
    const { values, positionals } = parseArgs({
        options: { list: { type: 'boolean' }, 'fail-on-skip': { type: 'boolean' } },
        allowPositionals: true,
    });
    const queue = (positionals.length > 0 ? positionals : ['*']).flatMap(select);
    if (values.list) return console.log(queue.map(({ name }) => name).join('\n'));
    if (process.platform !== 'linux') {
        throw new Error('The fault matrix requires Linux, because each server needs its own address in 127.0.0.0/8.');
    }
    const jobs = Number(process.env['JOBS'] ?? 6);
    if (!Number.isInteger(jobs) || jobs < 1) throw new Error('JOBS must be a positive integer.');

    // With NODE_EXTRA_CA_CERTS, each worker would parse all trusted certificates at its start.
    const env = {
        ...process.env,
        NODE_EXTRA_CA_CERTS: undefined,
        REDIS_SERVER: redisBinary(),
        TMPDIR: createDataDirectory(),
    };
    const obstacle = findPrivateNetworkObstacle();
    const results: (Result & { name: string })[] = [];
    await all(Array.from({ length: Math.min(jobs, queue.length) }), async (_, job) => {
        await sleep(job * JOB_STAGGER_MS);
        for (let entry = queue.shift(); entry !== undefined; entry = queue.shift()) {
            const startedAt = performance.now();
            const result: Result =
                entry.needsNamespaces && obstacle !== undefined
                    ? { status: 'SKIP', text: `There is no private network: ${obstacle}` }
                    : await runInWorker(entry, env);
            print(entry.name, result, performance.now() - startedAt);
            results.push({ name: entry.name, ...result });
        }
    });
    console.log(summarize(results));
    const exitCodes = { ...EXIT_CODES, SKIP: values['fail-on-skip'] ? EXIT_CODES.SETUP : EXIT_CODES.ok };
    process.exitCode = Math.max(...results.map(({ status }) => exitCodes[status]));
}

main().catch((error: Error) => {
    console.error(error.message);
    process.exit(EXIT_CODES.SETUP);
});
