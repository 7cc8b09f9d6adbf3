/** The process that runs one scenario, and sends the result to run.ts. Its servers die when it exits. */
import assert from 'node:assert';
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { setTimeout as sleep } from 'node:timers/promises';
import { inspect } from 'node:util';
import { Client, HANG_MS, PATIENCE_MS } from './Client';
import { CLIENT_COUNT } from './keys';
import { recordConnects } from './network';
import { judge } from './report';
import type { ConnectRates, Result } from './report';
import { SCENARIOS } from './cluster/scenarios';
import type { Scenario } from './cluster/scenarios/Scenario';
import { all, every } from './steps';
import { World } from './cluster/World';

const WARM_UP_MS = 700;
/** The margin lets a client that recovers at the last moment complete its rounds. */
const RECOVERY_TIMEOUT_MS = Math.max(PATIENCE_MS, HANG_MS) + 1500;
const SCENARIO_TIMEOUT_MS = 90_000 + RECOVERY_TIMEOUT_MS;
/** The process counts as overloaded if the 99th percentile of its event loop delay is above this. */
const MAX_LOOP_DELAY_MS = 300;

const loopDelay = monitorEventLoopDelay({ resolution: 20 });

async function runScenario(scenario: Scenario): Promise<Result> {
    const world = await World.start(scenario);
    await scenario.prepare?.(world);
    await all(world.clients, (client) => client.open());
    const healed = new AbortController();
    const traffic = all(world.busyClients, (client) => client.keepBusy(healed.signal));
    await sleep(WARM_UP_MS);
    assert(await every(world.ours.replicas, (node) => node.says('role', 'slave')), 'A failover preceded the fault.');

    const connectTimes = recordConnects();
    const faultAt = performance.now();
    await scenario.fault(world);
    await world.ours.waitUntilHealthy();
    world.isServiceOpen = true;
    healed.abort();
    const healedAt = performance.now();

    const recovery = all(world.clients, (client) => client.recover().then(() => client.drain()));
    await Promise.race([Promise.all([traffic, recovery]), sleep(RECOVERY_TIMEOUT_MS)]);
    const result = judge(world.clients, connectRates(connectTimes, faultAt, healedAt), scenario.maxFaultConnectRate);

    // The verdicts mean nothing unless the Cluster serves a new client, and still has its guard keys.
    const hosts = world.ours.running.map(({ host }) => host);
    const control = new Client(CLIENT_COUNT, 'idle', hosts, scenario);
    await control.open();
    const violations = (await scenario.check?.(world, control)) ?? [];
    if (violations.length === 0) return result;
    return { ...result, status: 'FAIL', text: [...violations, result.text].join('; ') };
}

function connectRates(times: readonly number[], faultAt: number, healedAt: number): ConnectRates {
    const rate = (from: number, to: number): number =>
        (1000 * times.filter((time) => time >= from && time < to).length) / (to - from) / CLIENT_COUNT;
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
process.on('disconnect', () => process.exit());
process.on('uncaughtException', (error) => finish({ status: 'FAIL', text: `UNCAUGHT ${inspect(error)}` }));
setTimeout(() => finish({ status: 'SETUP', text: 'The scenario has timed out.' }), SCENARIO_TIMEOUT_MS);
runScenario(SCENARIOS[process.argv[2] ?? ''] ?? assert.fail('Unknown scenario.')).then(finish, (error: unknown) =>
    finish({ status: 'SETUP', text: String(error) }),
);
