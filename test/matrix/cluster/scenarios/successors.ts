import { setTimeout as sleep } from 'node:timers/promises';
import { all } from '../../steps';
import { allPrimaries, loseMajority } from './common';
import type { Scenarios } from './Scenario';

/** A new Cluster replaces ours, and the clients must follow their seeds there. */
export const SUCCESSORS: Scenarios = {
    'replaced-behind-seed': {
        otherCluster: 'successor',
        async fault(world) {
            await all(world.ours.running, (node) => node.kill());
            await sleep(2000);
            world.switchToSuccessor();
        },
    },
    'replaced-with-leftover': {
        otherCluster: 'successor',
        async fault(world) {
            await loseMajority(world);
            world.switchToSuccessor();
        },
    },
    // The leftovers forget the dead primary, so their slot map names no node that could fail. They are most of the old
    // Cluster, so the clients may stay with them until the operator stops them.
    'replaced-leftover-forgets': {
        otherCluster: 'successor',
        async fault(world) {
            const { first, second, third } = world;
            world.isServiceOpen = false;
            await first.kill();
            await second.waitForState('fail');
            await sleep(2000);
            await all([second, third], (node) => node.forget(first));
            await sleep(2000);
            world.switchToSuccessor();
            await sleep(1000);
            await all([second, third], (node) => node.kill());
        },
    },
    // The addresses stay the same, but the node ids are new.
    'replaced-in-place': {
        otherCluster: 'successor',
        seeds: allPrimaries,
        async fault(world) {
            const { primaries } = world.ours;
            await all(primaries, (node) => node.kill());
            world.switchToSuccessor();
            await world.ours.restart(primaries.map(({ host }) => host));
        },
    },
};
