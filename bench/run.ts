/**
 * Compares this lock with other Redis locks, and writes docs/benchmarks.md and
 * docs/benchmarks.svg. A full run takes about fourteen minutes and needs an otherwise idle machine.
 *
 *     npm run bench -- [--only contended,uncontended] [--rounds 1] [--allow-idle]
 *
 * `--only` prints the named scenarios (see scenarios.ts) and writes no files. `--rounds` overrides the
 * number of rounds. `--allow-idle` lets the CPUs sleep (see machine.ts).
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { parseArgs } from 'node:util';
import { waitFor } from '../test/support/waitFor';
import { TTL_MS } from './adapters';
import { renderChart } from './chart';
import { measureRoundTrip, readInfoField, startDeployments, type Deployment } from './deployments';
import { keepCpusAwake } from './machine';
import { measure, type ScenarioResult } from './measure';
import { PEER_VERSIONS } from './peers';
import { renderReport, renderSection } from './report';
import { SCENARIOS, type Scenario } from './scenarios';

const REPORT_PATH = 'docs/benchmarks.md';
const CHART_PATH = 'docs/benchmarks.svg';

async function main(): Promise<void> {
    const { values } = parseArgs({
        options: { only: { type: 'string' }, rounds: { type: 'string' }, 'allow-idle': { type: 'boolean' } },
    });
    const names = values.only?.split(',') ?? Object.keys(SCENARIOS);
    const rounds = values.rounds === undefined ? undefined : Number(values.rounds);
    if (rounds !== undefined && rounds % 2 !== 1) throw new Error('--rounds must be a positive odd integer.');
    const scenarios = new Map(names.map((name) => [name, selectScenario(name, rounds)]));
    const commit = currentCommit();
    console.log(`Commit: ${commit}\n`);
    const deployments = await startDeployments();
    const areCpusKeptAwake = values['allow-idle'] !== true && keepCpusAwake();

    const results = new Map<string, ScenarioResult>();
    for (const [name, scenario] of scenarios) {
        const deployment = deployments[scenario.deployment];
        if (['replicated', 'redlock'].includes(scenario.deployment)) await waitForGracePeriod(deployments.replicated);
        const startedAt = performance.now();
        const series = await measure(scenario, deployment);
        const result = { scenario, series, roundTripMs: await measureRoundTrip(deployment) };
        results.set(name, result);
        console.log(`${renderSection(result)}Took ${Math.round((performance.now() - startedAt) / 1000)} s.\n`);
    }

    if (values.only !== undefined) return;
    const redisVersion = await readInfoField(deployments.loopback, 'redis_version');
    const versions = { 'Node.js': process.versions.node, Redis: redisVersion, ...PEER_VERSIONS };
    writeFileSync(CHART_PATH, renderChart(results));
    const sections = [...results.values()].map(renderSection);
    writeFileSync(REPORT_PATH, renderReport(sections, { commit, versions, areCpusKeptAwake }));
    execFileSync('npx', ['prettier', '--write', REPORT_PATH]);
}

/** Returns the abbreviated hash, which ends in "-dirty" if there are uncommitted changes. */
function currentCommit(): string {
    const { status, stdout } = spawnSync('git', ['describe', '--always', '--dirty', '--exclude=*'], {
        encoding: 'utf8',
    });
    return status === 0 ? stdout.trim() : 'unknown';
}

function selectScenario(name: string, rounds: number | undefined): Scenario {
    const scenario = new Map<string, Scenario>(Object.entries(SCENARIOS)).get(name);
    if (scenario === undefined) {
        throw new Error(`Unknown scenario "${name}". Choose from: ${Object.keys(SCENARIOS).join(', ')}.`);
    }
    return { ...scenario, rounds: rounds ?? scenario.rounds };
}

/** With the failover options or Redlock, a server grants nothing for one TTL after it starts. */
async function waitForGracePeriod(lastStarted: Deployment): Promise<void> {
    await waitFor(async () => Number(await readInfoField(lastStarted, 'uptime_in_seconds')) > TTL_MS / 1000 + 1);
}

// The servers stop when this process exits.
main().then(
    () => process.exit(),
    (error: unknown) => {
        console.error(error);
        process.exit(1);
    },
);
