import type { LockAdapter, LockClient } from './adapters';
import type { Deployment } from './deployments';
import type { Scenario } from './scenarios';
import type { Clients } from './workloads';

const MAX_WARM_UP_MS = 200;

/** The measurements of one adapter: for each column, one figure per round. */
export interface Series {
    readonly name: string;
    readonly samples: Record<string, number[]>;
}

export interface ScenarioResult {
    readonly scenario: Scenario;
    readonly roundTripMs: number;
    /** In the order of the scenario's adapters. */
    readonly series: readonly Series[];
}

/** Each round runs every workload on every adapter, so that a disturbance on the machine affects all figures alike. */
export async function measure(scenario: Scenario, deployment: Deployment): Promise<Series[]> {
    const participants = await Promise.all(
        scenario.adapters.map(async (adapter) => {
            const series: Series = { name: adapter.name, samples: {} };
            return { series, clients: await connectClients(adapter, deployment) };
        }),
    );
    for (const workload of scenario.workloads) {
        for (const { clients } of participants) {
            await workload(clients, Math.min(scenario.roundMs, MAX_WARM_UP_MS), deployment);
        }
    }
    for (let round = 0; round < scenario.rounds; round++) {
        for (const workload of scenario.workloads) {
            // In a fixed order, the same adapter would always pay for collecting another one's garbage.
            for (const { clients, series } of round % 2 === 0 ? participants : participants.toReversed()) {
                const figures = await workload(clients, scenario.roundMs, deployment);
                for (const [column, figure] of Object.entries(figures)) (series.samples[column] ??= []).push(figure);
            }
        }
    }
    await Promise.all(participants.flatMap(({ clients }) => clients.map((client) => client.close())));
    return participants.map(({ series }) => series);
}

function connectClients(adapter: LockAdapter, { ports }: Deployment): Promise<Clients> {
    const connect = (): Promise<LockClient> => adapter.connect(ports.slice(0, adapter.nodes));
    return Promise.all([connect(), connect(), connect(), connect()]);
}
