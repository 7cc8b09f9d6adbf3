/*
 * Chaos testing: worker processes contend for locks on real servers while a nemesis injects faults. A checker then
 * verifies the recorded history, and the exit code is 1 if it finds a violation. Requires Linux, and Redis 7 or later
 * or Valkey. REDIS_SERVER selects the server binary.
 *
 *     npm run chaos -- --topology sentinel --minutes 5 --protection off
 *
 *   --topology    standalone, replicated, sentinel, cluster or redlock. By default, each of them in turn.
 *   --protection  on (default) sets options.grace_period and options.replicas; off sets both to 0.
 *   --schedule    sequential (default) injects one fault at a time into a healthy deployment; concurrent overlaps them;
 *                 survivable injects only brief faults, which every lease and every job must survive.
 *   --minutes     the duration for each topology (default 2)
 *   --ttl         the longest TTL, and the grace period, in milliseconds (default 4000)
 *   --fault       injects only the fault with this name, such as "packet loss"
 *   --seed        repeats the random choices of an earlier run
 *
 * An overlap between two holders is a violation, unless the servers of its key have just gone through something that
 * docs/guarantees.md does not cover (see losses.ts). The report then says what that was. A lost lease or a dropped job
 * is a violation unless Redis may have lost its lock, or an outage was too long for its TTL. An idle key or an error that
 * reports an outage is a violation unless a fault or a stall explains it. The report says for how much of the run nothing
 * would have, which is less on a busy machine.
 *
 * The survivable schedule excuses no lost lease and no dropped job, so a machine that freezes for several seconds can
 * fail it. It runs until each of its faults has occurred, even if that takes longer than --minutes. It accepts neither
 * --ttl nor --protection: all locks have a TTL of 15 s, options.replicas is set, and there is no grace period.
 *
 * Packet loss needs network namespaces (see namespaces.ts). Without them, the report says that it was skipped.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import type { Settings } from '../support/locks';
import { Random } from '../support/Random';
import { waitFor } from '../support/waitFor';
import { checkHistory, type CheckedFault, type Report } from './checker';
import { isHealthy, waitForRecovery, type Deployment } from './Deployment';
import { FAULTS, SURVIVABLE_FAULTS, SURVIVABLE_TTL_MS, type Fault } from './faults';
import { HistoryWriter, readHistory } from './history';
import { LOSS_REASONS } from './losses';
import { recordHealth, recordStalls } from './monitors';
import { findNamespaceObstacle, isInPrivateNetwork, NetworkNamespace, restartInPrivateNetwork } from './namespaces';
import { Nemesis, type FaultRecord } from './Nemesis';
import { Network } from './Network';
import { TOPOLOGIES, type Topology } from './topologies';
import { Worker } from './Worker';

/** The method of the nemesis that runs each schedule. */
const SCHEDULES = {
    sequential: 'runSequentially',
    concurrent: 'runConcurrently',
    survivable: 'runSurvivably',
} as const;

type Schedule = keyof typeof SCHEDULES;

interface RunOptions {
    readonly topology: Topology;
    readonly protection: 'on' | 'off';
    readonly schedule: Schedule;
    readonly minutes: number;
    readonly ttlMs: number;
    readonly seed: number;
    readonly faults: readonly Fault[];
    /** Why the workers have no network namespaces, if they have none. */
    readonly namespaceObstacle: string | undefined;
}

const WORKER_COUNT = 4;
/** After the last fault, every worker must finish its operations within this time. */
const SHUTDOWN_TIMEOUT_MS = 30_000;
/** Each waiter can retain its key for one TTL. So a worker may take this many TTLs, if that is longer. */
const SHUTDOWN_TIMEOUT_TTLS = 7;
/** A wait queue that contains only crashed waiters expires after a minute. */
const CLEANUP_TIMEOUT_MS = 65_000;
/** Redis counts its uptime in whole seconds, so the grace period can last this much longer. */
const UPTIME_PRECISION_MS = 1000;
const MAX_PRINTED_VIOLATIONS = 10;

/** @returns whether the run had no violations */
async function run(options: RunOptions): Promise<boolean> {
    const { minutes, namespaceObstacle, schedule, seed, topology, ttlMs } = options;
    const directory = mkdtempSync(join(tmpdir(), 'redis-lock-chaos-'));
    const history = new HistoryWriter(join(directory, 'history.jsonl'));
    const network = new Network();
    const deployment = await TOPOLOGIES[topology](network, directory);
    const settings = lockSettings(deployment, options);
    // The first grace period would look like a fault, and a failover is safe only after one TTL in sync.
    await Promise.all([waitForRecovery(deployment), sleep(ttlMs + UPTIME_PRECISION_MS)]);
    const namespaces = Array.from({ length: WORKER_COUNT }, () =>
        namespaceObstacle === undefined ? NetworkNamespace.create() : undefined,
    );
    const stopMonitors = startMonitors(deployment, history);
    const shortestTtlMs = schedule === 'survivable' ? ttlMs : Math.ceil(ttlMs / 4);
    const workers = namespaces.map((namespace, index) => {
        const address = namespace?.address ?? network.addHost();
        const keys = { ownKey: `leader${index}`, neighbourKey: `leader${(index + 1) % WORKER_COUNT}` };
        return new Worker({ settings, address, seed: seed + index, ttlMs, shortestTtlMs, ...keys }, history, namespace);
    });
    await Promise.all(workers.map((worker) => worker.waitUntilOpen()));

    const kinds = options.faults.filter(
        ({ needsNamespaces, needsReplicas }) =>
            (!needsReplicas || deployment.replication) && (!needsNamespaces || namespaceObstacle === undefined),
    );
    if (kinds.length === 0) throw new Error(`This fault is not available on ${topology}. ${namespaceObstacle ?? ''}`);
    const nemesis = new Nemesis({ deployment, network, ttlMs }, workers, new Random(seed), kinds);
    const faults = await nemesis[SCHEDULES[schedule]](minutes * 60_000);
    const shutdownTimeoutMs = Math.max(SHUTDOWN_TIMEOUT_MS, SHUTDOWN_TIMEOUT_TTLS * ttlMs);
    const exits = await Promise.all(workers.map((worker) => worker.stop(shutdownTimeoutMs)));
    await stopMonitors();
    const leftoverKeys = await shutDown(deployment);
    await network.stop();

    const checkedFaults = faults.map(({ fault, ...period }): CheckedFault => ({
        ...period,
        canStrandLocks: !fault.strandsNoLocks,
    }));
    const report = checkHistory(readHistory(history.path), {
        ttlMs,
        isProtected: options.protection === 'on',
        faults: checkedFaults,
        areFaultsSurvivable: schedule === 'survivable',
        serverEventsOf: (key) => (deployment.nodesOf?.(key) ?? deployment.nodes).flatMap(({ events }) => events),
    });
    if (exits.includes(false)) report.violations.push('A worker did not exit cleanly');
    if (leftoverKeys.length > 0) report.violations.push(`Keys were left in Redis: ${leftoverKeys.join(', ')}`);
    printReport(options, faults, report);
    if (report.violations.length === 0) {
        rmSync(directory, { recursive: true });
        return true;
    }
    const records = [...faults, ...deployment.nodes.flatMap(({ events }) => events)];
    writeFileSync(join(directory, 'faults.jsonl'), records.map((record) => `${JSON.stringify(record)}\n`).join(''));
    console.log(`The history and the faults are in ${directory}`);
    return false;
}

function lockSettings({ replication, settings }: Deployment, { protection, schedule, ttlMs }: RunOptions): Settings {
    return {
        ...settings,
        'options.ttl': ttlMs,
        'options.command_timeout': 1000,
        // Bounds the time to reconnect after packet loss, however far the kernel has backed off.
        'options.connect_timeout': 2000,
        // No survivable fault loses data. After a crash, a grace period would block `resume` until the jobs had expired.
        'options.grace_period': protection === 'on' && schedule !== 'survivable' ? ttlMs : 0,
        'options.replicas': protection === 'on' ? (replication?.replicasPerPrimary ?? 0) : 0,
    };
}

/** Watches the servers, and this process with its proxies. @returns a function that ends this */
function startMonitors(deployment: Deployment, history: HistoryWriter): () => Promise<unknown> {
    const stop = new AbortController();
    const monitors = [
        recordHealth(history, stop.signal, () => isHealthy(deployment)),
        ...deployment.nodes.map(({ server }) => recordStalls(history, stop.signal, () => server.client.ping())),
    ];
    return () => {
        stop.abort();
        return Promise.all(monitors);
    };
}

/** Stops the servers. @returns the keys that never expire */
async function shutDown({ nodes, sentinels = [] }: Deployment): Promise<string[]> {
    const listKeys = async (): Promise<string[]> =>
        (await Promise.all(nodes.map(({ server }) => server.client.keys('*')))).flat();
    const leftoverKeys = await waitFor(async () => (await listKeys()).length, 0, CLEANUP_TIMEOUT_MS).then(
        () => [],
        listKeys,
    );
    await Promise.all([...sentinels, ...nodes].map(({ server }) => server.stop()));
    return leftoverKeys;
}

function printReport(options: RunOptions, faults: readonly FaultRecord[], report: Report): void {
    const { minutes, namespaceObstacle, protection, schedule, seed, topology, ttlMs } = options;
    const longestOverlapMs = Math.ceil(report.overlaps.reduce((max, { durationMs }) => Math.max(max, durationMs), 0));
    console.log(`
${topology}: protection ${protection}, ${schedule} faults, TTL ${ttlMs} ms, ${minutes} min, seed ${seed}
grants         ${report.grants}
overlaps       ${report.overlaps.length}, longest ${longestOverlapMs} ms`);
    for (const reason of Object.values(LOSS_REASONS)) {
        const count = report.overlaps.filter((overlap) => overlap.reason === reason).length;
        if (count > 0) console.log(`  ${count} × ${reason}`);
    }
    console.log(`lost leases    ${report.lostLeases}
timeouts       ${report.timeouts}
jobs           ${report.jobs}, of which ${report.droppedJobs} were dropped
longest wait   ${report.longestWaitMs} ms
longest idle   ${report.longestIdleMs} ms, in the ${Math.round(report.checkedMs / 1000)} s without a fault or stall
faults         ${faults.length}`);
    for (const fault of options.faults) {
        const count = faults.filter((record) => record.fault === fault).length;
        if (count > 0) console.log(`  ${count} × ${fault.name}`);
    }
    if (namespaceObstacle !== undefined) console.log(`  packet loss was skipped: ${namespaceObstacle}`);
    console.log(`violations     ${report.violations.length}`);
    for (const violation of report.violations.slice(0, MAX_PRINTED_VIOLATIONS)) console.log(`  ${violation}`);
}

function parseChoice<T extends string>(name: string, value: string, choices: readonly T[]): T {
    const choice = choices.find((candidate) => candidate === value);
    if (choice === undefined) throw new Error(`--${name} must be one of: ${choices.join(', ')}`);
    return choice;
}

function parsePositive(name: string, value: string): number {
    if (!(Number(value) > 0)) throw new Error(`--${name} must be a positive number`);
    return Number(value);
}

async function main(): Promise<void> {
    const { values } = parseArgs({
        options: {
            topology: { type: 'string' },
            protection: { type: 'string' },
            schedule: { type: 'string', default: 'sequential' },
            minutes: { type: 'string', default: '2' },
            ttl: { type: 'string' },
            fault: { type: 'string' },
            seed: { type: 'string', default: String(Math.ceil(Math.random() * 1e6)) },
        },
    });
    const schedule = parseChoice('schedule', values.schedule, Object.keys(SCHEDULES) as Schedule[]);
    const isSurvivable = schedule === 'survivable';
    if (isSurvivable && (values.ttl ?? values.protection) !== undefined) {
        throw new Error('--schedule survivable accepts neither --ttl nor --protection');
    }
    const faults = isSurvivable ? SURVIVABLE_FAULTS : FAULTS;
    const faultNames = faults.map(({ name }) => name);
    const onlyFault = values.fault === undefined ? undefined : parseChoice('fault', values.fault, faultNames);
    const options = {
        protection: parseChoice('protection', values.protection ?? 'on', ['on', 'off']),
        schedule,
        minutes: parsePositive('minutes', values.minutes),
        ttlMs: isSurvivable ? SURVIVABLE_TTL_MS : parsePositive('ttl', values.ttl ?? '4000'),
        seed: parsePositive('seed', values.seed),
        faults: faults.filter(({ name }) => onlyFault === undefined || name === onlyFault),
        namespaceObstacle: isInPrivateNetwork() ? undefined : findNamespaceObstacle(),
    };
    if (!isInPrivateNetwork() && options.namespaceObstacle === undefined) {
        process.exitCode = restartInPrivateNetwork();
        return;
    }
    const all = Object.keys(TOPOLOGIES) as Topology[];
    for (const topology of values.topology === undefined ? all : [parseChoice('topology', values.topology, all)]) {
        if (!(await run({ ...options, topology }))) process.exitCode = 1;
    }
}

void main();
