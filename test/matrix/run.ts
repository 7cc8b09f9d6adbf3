/*
 * The Cluster fault matrix checks that clients survive the faults of a real Cluster, and never lock in another one.
 * Requires Linux, and Redis 7 or later or Valkey.
 *
 *     npm run test:matrix -- primary-killed 'stranger-*'
 *
 * The arguments are names of scenarios, or prefixes that end in `*`. By default, all scenarios run. `--list` prints the
 * names. These environment variables apply:
 *
 *   REDIS_SERVER  the server binary
 *   UNDER_TEST    the directory of another build of this package, which is tested instead of this one
 *   JOBS          how many scenarios run side by side (default 6)
 *   PATIENCE      how many seconds a client may take to recover (default 12)
 *   VERBOSE       if set, adds a line for each client
 *
 * Each scenario has its own process, loopback subnet and Cluster, and eight clients. Once the Cluster is healthy again,
 * each client is exercised and gets a verdict (see Client.ts). A scenario holds if all clients recover without opening
 * too many connections. Its recovery time is that of its slowest client, and connection rates are per client.
 *
 * A line that says OVERLOADED comes from a process that was short of CPU. Its recovery is then too slow, and its
 * connection rates are too low. Repeat that scenario with fewer JOBS.
 *
 * The exit code is 1 if a scenario fails, and 2 if one could not be set up. Some failures depend on which node a client
 * happens to ask, so repeat a pass before you rely on it.
 */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { redisBinary } from '../support/redisBinary';
import { seconds, summarize } from './report';
import type { Result } from './report';
import { SCENARIOS } from './cluster/scenarios';
import { all } from './steps';

const EXIT_CODES = { ok: 0, FAIL: 1, SETUP: 2 } as const;
/** A scenario needs the most CPU while it starts, so the jobs do not all start at once. */
const JOB_STAGGER_MS = 700;

function select(pattern: string): string[] {
    const names = Object.keys(SCENARIOS).filter((name) =>
        pattern.endsWith('*') ? name.startsWith(pattern.slice(0, -1)) : name === pattern,
    );
    if (names.length === 0) throw new Error(`No scenario matches "${pattern}". Use --list to see the names.`);
    return names;
}

async function runInWorker(name: string, env: NodeJS.ProcessEnv): Promise<Result> {
    const startedAt = performance.now();
    const results: Result[] = [];
    const worker = fork(join(__dirname, 'worker.js'), [name], { env });
    worker.on('message', (message) => results.push(message as Result));
    await once(worker, 'close');
    const result: Result = results[0] ?? { status: 'SETUP', text: 'The process has ended without a result.' };
    const duration = seconds(performance.now() - startedAt);
    const warning = result.isOverloaded ? 'OVERLOADED; ' : '';
    console.log(`${result.status.padEnd(5)} ${name.padEnd(29)} [${duration.padStart(5)}] ${warning}${result.text}`);
    return result;
}

/** Creates the directory for the servers' data, which is deleted when this process ends. */
function createDataDirectory(): string {
    const directory = mkdtempSync(join(tmpdir(), 'redis-lock-cluster-'));
    process.on('exit', () => rmSync(directory, { recursive: true, force: true, maxRetries: 3 }));
    for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(EXIT_CODES.SETUP));
    return directory;
}

async function main(): Promise<void> {
    const { values, positionals } = parseArgs({ options: { list: { type: 'boolean' } }, allowPositionals: true });
    const queue = (positionals.length > 0 ? positionals : ['*']).flatMap(select);
    if (values.list) return console.log(queue.join('\n'));
    if (process.platform !== 'linux') {
        throw new Error('The Cluster matrix requires Linux, because each node needs its own address in 127.0.0.0/8.');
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
    const results: (Result & { name: string })[] = [];
    await all(Array.from({ length: Math.min(jobs, queue.length) }), async (_, job) => {
        await sleep(job * JOB_STAGGER_MS);
        for (let name = queue.shift(); name !== undefined; name = queue.shift()) {
            results.push({ name, ...(await runInWorker(name, env)) });
        }
    });
    console.log(summarize(results));
    process.exitCode = Math.max(...results.map(({ status }) => EXIT_CODES[status]));
}

main().catch((error: Error) => {
    console.error(error.message);
    process.exit(EXIT_CODES.SETUP);
});
