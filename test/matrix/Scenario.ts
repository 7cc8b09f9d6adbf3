import type { Client } from './Client';

/** The servers and clients of one scenario, as the runner sees them on any topology. */
export interface Stage {
    readonly clients: readonly Client[];
    /** When a primary was replaced that still accepted writes. */
    readonly replacedAt?: number;
    /** Throws if the deployment has failed over by itself, as it can on an overloaded machine. */
    assertIntact?(): Promise<void>;
    /** Waits until the deployment is healthy after the fault. */
    heal?(): Promise<void>;
    /** Creates a client that is configured with the present addresses of the right servers. */
    createControl(): Client;
    /** Like {@link Scenario.check}, for what all scenarios of the topology require once every client has recovered. */
    check?(control: Client): Promise<string[]>;
}

export interface Scenario<World extends Stage> {
    /** Runs before the clients connect. */
    prepare?(world: World): Promise<void>;
    /**
     * Injects the fault, and does what our deployment needs to become healthy again. Each step must throw unless it has
     * taken effect. A sleep only sets how long the clients are exposed to a state.
     *
     * @returns the violations, if the scenario checks the clients during the fault
     */
    fault(world: World): Promise<string[] | void>;
    /** Checks additional requirements after the recovery, and returns the violations. `control` is a new client. */
    check?(world: World, control: Client): Promise<string[]>;
    /** How much longer than usual the clients may take to recover. They are exercised, and judged, in that time too. */
    readonly extraPatienceMs?: number;
    /** A limit on the connections per second and client while `fault` runs. */
    readonly maxFaultConnectRate?: number;
    /** For how long after {@link Stage.replacedAt} a client may be granted a guard key. By default, it never may. */
    readonly maxOverlapMs?: number;
}
