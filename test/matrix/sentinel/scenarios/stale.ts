import { setTimeout as sleep } from 'node:timers/promises';
import { CLIENTS, newHost, type Host } from '../../network';
import { partition } from '../../privateNetwork';
import { Relay } from '../../Relay';
import { Server } from '../../Server';
import { all } from '../../steps';
import { NAME } from '../Sentinel';
import type { World } from '../World';
import { BRIEF_OVERLAP, publishPodNames, unnoticed, WITH_REPLICAS, type Scenarios } from './common';

/** Some Kubernetes operators let a new Sentinel monitor this address, where no server runs, until they configure it. */
const LOCALHOST: Host = { host: '127.0.0.1' };

/** Some or all of our Sentinels name the wrong server. */
export const STALE: Scenarios = {
    'stale-names-replica': { fault: (world) => misleadFirst(world, world.ours.replica) },
    'stale-names-localhost': { fault: (world) => misleadFirst(world, LOCALHOST) },
    'stale-names-frozen': { fault: (world) => hideFailoverFromFirst(world, 'freeze') },
    'stale-names-deleted': { fault: (world) => hideFailoverFromFirst(world, 'delete') },
    minority: { ...WITH_REPLICAS, fault: isolateFirstMachine },
    // The clients reach each Sentinel through a forwarded port. The answers that are right come late, and still count.
    'right-ones-far-away': {
        ...BRIEF_OVERLAP,
        seeds: ({ ours, first }) =>
            ours.sentinels.map((sentinel) => Relay.balancing(() => [sentinel], sentinel === first ? 0 : 300).host),
        prepare: ({ ours }) => partition([CLIENTS], ours.sentinels),
        fault: isolateFirstMachine,
    },
    // An operator forces a failover at the smaller site. Its one Sentinel has the higher epoch, which beats a majority.
    'two-stale-live': {
        ...BRIEF_OVERLAP,
        async fault({ ours, first, second }) {
            await ours.isolate([ours.original, first, second]);
            await ours.failOver();
            await all([first, second], (sentinel) => sentinel.waitUntilItNames(ours.original));
        },
    },
    // Two Sentinels are recreated from a template that names the dead primary. They have no peers, and so no vote.
    'two-stale-dead': {
        seeds: publishPodNames,
        async fault(world) {
            const { ours, first, second } = world;
            await ours.original.kill();
            await ours.waitForFailover();
            ours.exclude([first, second]);
            await all([first, second], async (sentinel) => {
                await sentinel.delete();
                await sentinel.recreate(ours.template, newHost());
            });
            publishPodNames(world);
            await sleep(2500);
            await ours.primary.dropClients();
            await all([first, second], (sentinel) => sentinel.waitUntilItNames(ours.original));
        },
    },
    // A Kubernetes operator keeps resetting two Sentinels that find no peers. New clients must not wait for them forever.
    'reset-loop': {
        async fault({ ours, first, second }) {
            const misled = [first, second];
            await ours.isolate(misled);
            await all(misled, (sentinel) => sentinel.kill());
            await all(misled, (sentinel) => sentinel.recreate({ primary: LOCALHOST, epoch: 0 }));
            await all(misled, (sentinel) => sentinel.waitForPeerCount(0));
            // The resets go on during the recovery, and end with the scenario's process.
            setInterval(() => void all(misled, (sentinel) => sentinel.call(`sentinel reset ${NAME}`)), 2000);
        },
    },
    // The Sentinels find each other and agree, but their epoch is lower than the one that the clients have seen.
    'template-names-empty-primary': {
        epoch: 1,
        ...unnoticed(async (world) => recreateAll(world, await new Server().start(), 2)),
    },
    'template-names-replica': { epoch: 1, ...unnoticed((world) => recreateAll(world, world.ours.replica, 2)) },
    // The epochs are equal, but the Sentinels admit that their server is a replica.
    'template-names-replica-epoch0': unnoticed((world) => recreateAll(world, world.ours.replica, 2)),
    // Our group has never had a failover, so the epochs are equal. But Sentinels without peers are no evidence.
    'template-names-dead-epoch0': unnoticed((world) => recreateAll(world, LOCALHOST, 0)),
};

/** This needs no partition, because a Sentinel keeps a wrong address until it hears of a higher epoch. */
async function misleadFirst({ ours, first }: World, wrong: Host): Promise<void> {
    ours.exclude([first]);
    await first.call(`sentinel remove ${NAME}`);
    await first.monitor(wrong);
    await first.waitForPeerCount(2);
    await ours.primary.dropClients();
    await first.waitUntilItNames(wrong);
}

async function hideFailoverFromFirst({ ours, first }: World, primaryFault: 'freeze' | 'delete'): Promise<void> {
    await ours.isolate([first]);
    await ours.original[primaryFault]();
    await ours.waitForFailover();
    await first.waitUntilItNames(ours.original);
}

/** The primary and the first Sentinel are cut off from the others, which fail over. */
async function isolateFirstMachine({ ours, first }: World): Promise<void> {
    await ours.isolate([ours.original, first]);
    await ours.waitForFailover();
    await first.waitUntilItNames(ours.original);
}

/** All Sentinels restart at epoch 0, from a template that names the wrong server. Each then finds `peerCount` peers. */
async function recreateAll({ ours }: World, wrong: Host, peerCount: number): Promise<void> {
    ours.exclude(ours.sentinels);
    await all(ours.sentinels, (sentinel) => sentinel.kill());
    await all(ours.sentinels, (sentinel) => sentinel.recreate({ primary: wrong, epoch: 0 }));
    await all(ours.sentinels, (sentinel) => sentinel.waitForPeerCount(peerCount));
    // A client may have asked before the Sentinels found each other. This makes it ask again, without a wait of 30 s.
    await all(ours.sentinels, (sentinel) => sentinel.dropClients());
    await sleep(4000);
    await all(ours.sentinels, (sentinel) => sentinel.waitUntilItNames(wrong));
}
