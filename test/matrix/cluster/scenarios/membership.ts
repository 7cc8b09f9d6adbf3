import { setTimeout as sleep } from 'node:timers/promises';
import { checkNoCallFailed } from '../../checks';
import type { Client } from '../../Client';
import { newHost } from '../../network';
import { all, every } from '../../steps';
import type { World } from '../World';
import { allPrimaries, firstPrimary } from './common';
import type { Scenario, Scenarios } from './Scenario';

/** The long `retry_timeout` keeps a waiter without a subscription from getting its lock by polling. */
const UNNOTICED_BY_IDLE_CLIENTS: Omit<Scenario, 'fault'> = {
    activity: 'subscribed',
    lockOptions: { retry_timeout: 60_000 },
    check: checkUndisturbed,
};

/** Nodes join our Cluster, leave it, or change their addresses. */
export const MEMBERSHIP: Scenarios = {
    'replicas-replaced-while-idle': {
        ...UNNOTICED_BY_IDLE_CLIENTS,
        // With two replicas for each primary, most of the node ids that the clients know disappear.
        replicas: 6,
        async fault(world) {
            await removeReplicas(world);
            await all(world.ours.primaries, (primary) => world.ours.add(primary));
        },
    },
    'replicas-removed-while-idle': { ...UNNOTICED_BY_IDLE_CLIENTS, replicas: 6, fault: removeReplicas },
    'rolling-replacement': {
        async fault({ ours }) {
            const successors = await all(ours.primaries, (primary) => ours.add(primary));
            for (const [index, successor] of successors.entries()) {
                await ours.failOver(successor);
                await ours.primary(index).kill();
                await sleep(700);
            }
        },
    },
    'all-new-addresses': { replicas: 3, fault: ({ ours }) => ours.restart(ours.running.map(newHost)) },
    'all-swap-addresses': {
        replicas: 3,
        async fault({ ours }) {
            const hosts = ours.running.map(({ host }) => host);
            await ours.restart([...hosts.slice(-1), ...hosts.slice(0, -1)]);
        },
    },
    'del-node': { replicas: 1, seeds: allPrimaries, fault: removeFirstPrimary },
    'del-node-only-seed': { replicas: 1, seeds: firstPrimary, fault: removeFirstPrimary },
    // A removed replica founds another Cluster. It keeps its address, and also its node id.
    'del-node-reused': {
        replicas: 2,
        async fault({ ours }) {
            const founder = ours.replica(1);
            await ours.remove(founder);
            await founder.call('cluster addslotsrange 0 16383');
            await founder.waitForState('ok');
            await ours.failOver(ours.replica(0));
            await sleep(1000);
        },
    },
};

async function removeFirstPrimary({ ours, first }: World): Promise<void> {
    await ours.failOver(ours.replica(0));
    await sleep(1000);
    await ours.remove(first);
    await sleep(1000);
}

/** Half of the removed replicas are stopped. The others keep running, so a subscriber there is not disconnected. */
async function removeReplicas({ ours }: World): Promise<void> {
    for (const [index, replica] of ours.replicas.entries()) {
        await ours.remove(replica);
        if (index % 2 === 0) await replica.kill();
    }
    await sleep(1000);
}

async function checkUndisturbed({ clients }: World, control: Client): Promise<string[]> {
    const violations = [];
    if (!(await every(clients, (client) => client.isNotifiedBy(control)))) violations.push('WAITER-NOT-NOTIFIED');
    return [...violations, ...checkNoCallFailed(clients)];
}
