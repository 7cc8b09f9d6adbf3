/** The process that runs one scenario, and sends the result to run.ts. Its servers die when it exits. */
import assert from 'node:assert';
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { setTimeout as sleep } from 'node:timers/promises';
import { inspect } from 'node:util';
import { HANG_MS, PATIENCE_MS } from './Client';
import { connects, recordConnects } from './network';
import { preparePrivateNetwork } from './privateNetwork';
import { judge, type ConnectRates, type Result } from './report';
import { MATRIX, type Entry } from './scenarios';
import { all } from './steps';

const WARM_UP_MS = 700;
/** The margin lets a client that recovers at the last moment complete its rounds. */
const RECOVERY_TIMEOUT_MS = Math.max(PATIENCE_MS, HANG_MS) + 1500;
const SCENARIO_TIMEOUT_MS = 150_000 + RECOVERY_TIMEOUT_MS;
/** The process counts as overloaded if the 99th percentile of its event loop delay is above this. */
const MAX_LOOP_DELAY_MS = 300;

const loopDelay = monitorEventLoopDelay({ resolution: 20 });
/** The warnings of Node.js itself, such as the one about listeners that pile up. */
const warnings = new Set<string>();

async function runScenario(entry: Entry): Promise<Result> {
    const { scenario } = entry;
    if (entry.needsNamespaces) preparePrivateNetwork();
    const world = await entry.start();
    const { clients } = world;
    await scenario.prepare?.(world);
    await all(clients, (client) => client.open());
    const healed = new AbortController();
    const busyClients = clients.filter(({ activity }) => activity === 'busy');
    const traffic = all(busyClients, (client) => client.keepBusy(healed.signal));
    await sleep(WARM_UP_MS);
    await world.assertIntact?.();

    const faultAt = performance.now();
    const violations = (await scenario.fault(world)) ?? [];
    await world.heal?.();
    healed.abort();
    const healedAt = performance.now();
    if (scenario.maxOverlapMs !== undefined) {
        const replacedAt = world.replacedAt ?? assert.fail('No running primary has been replaced.');
        for (const client of clients) client.admitOverlap(replacedAt, scenario.maxOverlapMs);
    }

    const { extraPatienceMs = 0 } = scenario;
    const recovery = all(clients, (client) => client.recover(PATIENCE_MS + extraPatienceMs).then(() => client.drain()));
    await Promise.race([Promise.all([traffic, recovery]), sleep(RECOVERY_TIMEOUT_MS + extraPatienceMs)]);
    const result = judge(world, connectRates(clients.length, faultAt, healedAt), scenario.maxFaultConnectRate);

    // The verdicts mean nothing unless the deployment serves a new client, and still has its guard keys.
    const control = world.createControl();
    await control.open();
    violations.push(...((await scenario.check?.(world, control)) ?? []));
    if (result.status === 'ok') violations.push(...((await world.check?.(control)) ?? []));
    violations.push(...warnings);
    if (violations.length === 0) return result;
    return { ...result, status: 'FAIL', text: [...violations, result.text].join('; ') };
}

function connectRates(clientCount: number, faultAt: number, healedAt: number): ConnectRates {
    const rate = (from: number, to: number): number =>
        (1000 * connects.filter(({ time }) => time >= from && time < to).length) / (to - from) / clientCount;
    const now = performance.now();
    let peak = 0;
    for (let from = faultAt; from < now; from += 1000) peak = Math.max(peak, rate(from, from + 1000));
    return { mean: rate(faultAt, now), duringFault: rate(faultAt, healedAt), peak };
}

function finish(result: Result): void {
    const isOverloaded = loopDelay.percentile(99) / 1e6 > MAX_LOOP_DELAY_MS;
    process.send?.({ ...result, isOverloaded }, () => process.exit());
}

loopDelay.enable();
recordConnects();
process.on('warning', ({ name }) => {
    if (name !== 'RedisLockWarning') warnings.add(`WARNING (${name})`);
});
process.on('disconnect', () => process.exit());
process.on('uncaughtException', (error) => finish({ status: 'FAIL', text: `UNCAUGHT ${inspect(error)}` }));
setTimeout(() => finish({ status: 'SETUP', text: 'The scenario has timed out.' }), SCENARIO_TIMEOUT_MS);
runScenario(MATRIX.find(({ name }) => name === process.argv[2]) ?? assert.fail('Unknown scenario.')).then(
    finish,
    (error: unknown) => finish({ status: 'SETUP', text: String(error) }),
);
