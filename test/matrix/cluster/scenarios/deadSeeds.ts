import { setTimeout as sleep } from 'node:timers/promises';
import { TAGS } from '../../keys';
import { all } from '../../steps';
import type { World } from '../World';
import { firstPrimary, loseMajority, revivePrimaries } from './common';
import type { Scenarios } from './Scenario';

/** The seeds are gone for good, so the clients can only recover through the nodes that they have learned of. */
export const DEAD_SEEDS: Scenarios = {
    'dead-seed-survivor': {
        seeds: firstPrimary,
        async fault(world) {
            await loseMajority(world);
            await revivePrimaries(world);
        },
    },
    'dead-seed-survivor-full': {
        seeds: firstPrimary,
        async fault(world) {
            await loseMajority(world);
            await world.third.refuseConnections();
            await sleep(3000);
            await world.third.acceptConnections();
            await revivePrimaries(world);
        },
    },
    'dead-seed-survivor-frozen': {
        seeds: firstPrimary,
        async fault(world) {
            await loseMajority(world);
            await world.third.freeze();
            await sleep(4000);
            await world.third.thaw();
            await revivePrimaries(world);
        },
    },
    'dead-seed-survivor-takes-all': {
        seeds: firstPrimary,
        async fault(world) {
            await loseMajority(world);
            await giveAllSlotsToThird(world);
        },
    },
    // Two nodes reply CLUSTERDOWN. One of them dies while clients, some with a subscription, wait for its reply.
    'dead-seed-one-survivor-dies': {
        replicas: 1,
        seeds: (ours) => [ours.primary(0), ours.replica(0)],
        async fault(world) {
            const { ours, first, second, third } = world;
            await all([ours.replica(0), first], (node) => node.kill());
            await all([second, third], (node) => node.waitForState('fail'));
            await sleep(1000);
            await second.freeze();
            await sleep(1500);
            await second.kill();
            await giveAllSlotsToThird(world);
        },
    },
    'dead-seed-all-restart': {
        replicas: 1,
        seeds: firstPrimary,
        async fault({ ours, first }) {
            await ours.failOver(ours.replica(0));
            await first.kill();
            await sleep(1500);
            await ours.restart();
        },
    },
};

async function giveAllSlotsToThird({ ours, first, second, third }: World): Promise<void> {
    await all([...ours.replicas, first, second], (dead) => third.forget(dead));
    // The guard keys of the dead primaries are lost, so no client may lock until they have been set again.
    await third.call('acl setuser default -eval -evalsha -set');
    await third.call(`cluster addslotsrange ${ours.slotRange(0)} ${ours.slotRange(1)}`);
    await ours.waitUntilHealthy();
    await all(TAGS, (tag) => third.holdGuards(tag));
    await third.call('acl setuser default +@all');
}
