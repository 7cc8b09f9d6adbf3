import type { LockAdapter, LockClient } from './adapters';
import type { Deployment } from './deployments';
import type { Scenario } from './scenarios';
import type { Clients } from './workloads';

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
            return { ...series, clients: await connectClients(adapter, deployment) };
        }),
    );
    for (const workload of scenario.skipsWarmUp ? [] : scenario.workloads) {
        for (const participant of participants) {
            await workload(participant, scenario.roundMs, deployment);
        }
    }
    for (let round = 0; round < scenario.rounds; round++) {
        for (const workload of scenario.workloads) {
            // In a fixed order, the same adapter would always pay for collecting another one's garbage.
            for (const participant of round % 2 === 0 ? participants : participants.toReversed()) {
                const figures = await workload(participant, scenario.roundMs, deployment);
                for (const [column, figure] of Object.entries(figures)) {
                    (participant.samples[column] ??= []).push(figure);
                }
            }
        }
    }
    await Promise.all(participants.flatMap(({ clients }) => clients.map((client) => client.close())));
    return participants.map(({ name, samples }) => ({ name, samples }));
}

function connectClients(adapter: LockAdapter, { target }: Deployment): Promise<Clients> {
    const connect = (): Promise<LockClient> => adapter.connect(target);
    return Promise.all([connect(), connect(), connect(), connect()]);
}
