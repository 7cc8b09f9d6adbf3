import { CLUSTER_SCENARIOS } from './cluster/scenarios';
import { World as ClusterWorld } from './cluster/World';
import { ENDPOINT_SCENARIOS, EndpointWorld } from './endpoint';
import { REDLOCK_SCENARIOS, RedlockWorld } from './redlock';
import type { Scenario, Stage } from './Scenario';
import { SENTINEL_SCENARIOS } from './sentinel/scenarios';
import { World as SentinelWorld } from './sentinel/World';

export interface Entry {
    /** Begins with the topology. */
    readonly name: string;
    readonly topology: string;
    readonly needsNamespaces: boolean;
    readonly scenario: Scenario<Stage>;
    start(): Promise<Stage>;
}

/** The topologies with the slowest scenarios come first, so that a pass does not end by waiting for one of those. */
export const MATRIX: readonly Entry[] = [
    ...entries('endpoint', ENDPOINT_SCENARIOS, (scenario) => EndpointWorld.start(scenario)),
    ...entries('sentinel', SENTINEL_SCENARIOS, (scenario) => SentinelWorld.start(scenario)),
    ...entries('redlock', REDLOCK_SCENARIOS, () => RedlockWorld.start()),
    ...entries('cluster', CLUSTER_SCENARIOS, (scenario) => ClusterWorld.start(scenario)),
];

function entries<World extends Stage, S extends Scenario<World>>(
    topology: string,
    scenarios: Readonly<Record<string, S>>,
    start: (scenario: S) => Promise<World>,
): Entry[] {
    return Object.entries(scenarios).map(([name, scenario]) => ({
        name: `${topology}-${name}`,
        topology,
        needsNamespaces: topology !== 'cluster',
        scenario,
        start: () => start(scenario),
    }));
}
