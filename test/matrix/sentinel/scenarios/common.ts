import { checkNoCallFailed } from '../../checks';
import { pointName } from '../../privateNetwork';
import { Relay } from '../../Relay';
import type { Scenario as ScenarioOf } from '../../Scenario';
import { all } from '../../steps';
import { OLD_CLIENTS } from '../../unsharded';
import type { World, WorldOptions } from '../World';

export type Scenario = ScenarioOf<World> & WorldOptions;
export type Scenarios = Readonly<Record<string, Scenario>>;
type Traits = Omit<Scenario, 'fault'>;

/**
 * Without `replicas`, a client can lock on a replaced primary until it hears of the failover. That may take about 2 s,
 * whereas the Sentinels need 8 s or more to demote that server.
 */
export const BRIEF_OVERLAP: Traits = { maxOverlapMs: 2500 };

/** The short TTL shortens the grace period at the start. A failover can outlast it. */
export const WITH_REPLICAS: Traits = { lockOptions: { replicas: 1, ttl: 5000 }, mayLoseLease: true };

/** The first Sentinel is the only seed. It will die, so no new client can open. */
export const DOOMED_SEED: Traits = { seeds: ({ first }) => [first.host], activities: OLD_CLIENTS };

/** A stable address that leads to a random running Sentinel of our group, like a Kubernetes Service. */
export function service(world: World): string[] {
    return [Relay.balancing(() => world.ours.sentinels).host];
}

/** Points one host name to the present address of each Sentinel, and returns the names. */
export function publishPodNames({ ours }: World): string[] {
    return ours.sentinels.map((sentinel, index) => pointName(`sentinel-${index}.test`, [sentinel]));
}

/** The machine with the primary and the first Sentinel crashes. */
export async function crashFirstMachine({ ours, first }: World): Promise<void> {
    await all([ours.original, first], (server) => server.kill());
    await ours.waitForFailover();
}

/** For a fault that leaves the primary alone. The open clients must keep their connections to it. */
export function unnoticed(fault: (world: World) => Promise<void>): Scenario {
    let idsBefore: readonly string[] = [];
    return {
        activities: OLD_CLIENTS,
        async fault(world) {
            idsBefore = await world.ours.primary.clientIds();
            await fault(world);
        },
        async check({ ours, clients }) {
            const ids = await ours.primary.clientIds();
            const haveStayed = idsBefore.every((id) => ids.includes(id));
            return [...(haveStayed ? [] : ['LEFT-THE-PRIMARY']), ...checkNoCallFailed(clients)];
        },
    };
}
