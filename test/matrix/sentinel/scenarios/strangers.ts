import { setTimeout as sleep } from 'node:timers/promises';
import { guardKeys } from '../../keys';
import { all } from '../../steps';
import { TAG } from '../../unsharded';
import { Group } from '../Group';
import { NAME } from '../Sentinel';
import type { World } from '../World';
import { BRIEF_OVERLAP, service, WITH_REPLICAS, type Scenarios } from './common';

/** A second deployment has the same name. The clients must follow most of their seeds, whatever else they have learned. */
export const STRANGERS: Scenarios = {
    stranger: { seeds: service, fault: displaceLearnedSentinel },
    'stranger-replicas': { ...WITH_REPLICAS, seeds: service, fault: displaceLearnedSentinel },
    // The stranger has a higher epoch, and two peers that must not add to its vote.
    'stranger-at-seed': { fault: (world) => displaceSeed(world, new Group(7)) },
    // For a moment, the stranger is the only seed that has peers.
    'stranger-during-reset': {
        async fault(world) {
            await displaceSeed(world, new Group(7));
            await openDuringReset(world);
        },
    },
    // Some Helm charts derive the id from the pod's name, so it is the same in each Kubernetes namespace.
    'stranger-same-ids': {
        async fault(world) {
            const other = new Group(7);
            for (const index of [0, 1, 2] as const) other.sentinels[index].id = world.ours.sentinels[index].id;
            await displaceSeed(world, other);
        },
    },
    // The old deployment is kept for a rollback, and its clients are disconnected to move them.
    'rebuilt-old-kept': {
        ...BRIEF_OVERLAP,
        seeds: service,
        epoch: 5,
        mayLoseLease: true,
        async fault(world) {
            const old = world.ours;
            world.ours = await new Group().startWithGuards();
            world.ours.replacedAt = performance.now();
            await old.primary.dropClients();
            await old.primary.client.del(guardKeys(TAG));
        },
    },
    // A new group starts at epoch 0. The old Sentinels keep running, and outnumber the only seed.
    'rebuilt-sentinels-left': {
        seeds: service,
        epoch: 5,
        // A client finds the new group only when it replaces its connection to the seed.
        extraPatienceMs: 30_000,
        mayLoseLease: true,
        async fault(world) {
            const old = world.ours;
            world.ours = await new Group().startWithGuards();
            await all([old.original, old.replica], (server) => server.kill());
            await all(old.sentinels, (sentinel) => sentinel.waitUntilItNames(old.original));
        },
    },
};

/** A Sentinel of another deployment gets the former address of one of ours. Later, our primary crashes. */
async function displaceLearnedSentinel({ ours, second }: World): Promise<void> {
    const other = await new Group().startServers();
    const { host } = second;
    await ours.reschedule([second]);
    const stranger = await other.sentinels[0].start(host);
    await sleep(5000);
    await ours.original.kill();
    await ours.waitForFailover();
    await stranger.waitUntilItNames(other.primary);
    await stranger.waitForPeerCount(0);
}

/** A Sentinel of the other group gets the address of the first seed. Then the clients have to reconnect. */
async function displaceSeed({ ours, first }: World, other: Group): Promise<void> {
    const [stranger] = other.sentinels;
    stranger.host = first.host;
    await ours.reschedule([first]);
    await other.start();
    await ours.primary.dropClients();
    await sleep(1000);
    // The two groups must not have merged.
    await all([ours, other], (group) => group.waitUntilHealthy());
}

/**
 * The new clients open just after all our Sentinels have forgotten their peers. The Sentinels could find each other again
 * at any moment, so their announcements are denied for a second.
 */
async function openDuringReset({ ours, clients }: World): Promise<void> {
    await all(ours.members, (member) => member.call('acl setuser default -publish'));
    await sleep(200);
    await all(ours.sentinels, (sentinel) => sentinel.call(`sentinel reset ${NAME}`));
    const opening = all(clients, (client) => client.tryToOpen());
    await sleep(1000);
    await all(ours.sentinels, (sentinel) => sentinel.waitForPeerCount(0));
    await all(ours.members, (member) => member.call('acl setuser default +publish'));
    await opening;
}
