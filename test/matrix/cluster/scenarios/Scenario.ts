import type { Client } from '../../Client';
import type { World, WorldOptions } from '../World';

export interface Scenario extends WorldOptions {
    /** Runs before the clients connect. */
    prepare?(world: World): Promise<void>;
    /**
     * Injects the fault, and does what our Cluster needs to become healthy again. Each step must throw unless it has
     * taken effect. A sleep only sets how long the clients are exposed to a state.
     */
    fault(world: World): Promise<void>;
    /** Checks additional requirements after the recovery, and returns the violations. `control` is a new client. */
    check?(world: World, control: Client): Promise<string[]>;
    /** A limit on the connections per second and client while `fault` runs. */
    readonly maxFaultConnectRate?: number;
}

export type Scenarios = Readonly<Record<string, Scenario>>;
