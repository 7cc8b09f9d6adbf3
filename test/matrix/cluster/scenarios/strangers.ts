import { setTimeout as sleep } from 'node:timers/promises';
import { newHost } from '../../network';
import { Server } from '../../Server';
import { all } from '../../steps';
import { Node } from '../Node';
import type { World } from '../World';
import { loseMajority, revivePrimaries } from './common';
import type { Scenarios } from './Scenario';

/** Another server takes the address of one of our nodes, and the clients must not lock there. */
export const STRANGERS: Scenarios = {
    'stranger-while-down-now': { otherCluster: 'stranger', fault: (world) => displaceLastNode(world, 0) },
    'stranger-while-down-later': { otherCluster: 'stranger', fault: (world) => displaceLastNode(world, 4000) },
    // The only seed leads to another Cluster, while our nodes briefly report that ours is down.
    'stranger-at-seed-failover': {
        otherCluster: 'stranger',
        replicas: 2,
        seeds: (ours) => [ours.replica(1)],
        async fault(world) {
            const { ours, first, second, third } = world;
            await displaceSecondReplica(world, 0);
            // The election is delayed, because it can otherwise be over before any client has seen the Cluster down.
            await ours.replica(0).call('config set cluster-replica-no-failover yes');
            await first.kill();
            await all([second, third], (node) => node.waitForState('fail'));
            await sleep(1000);
            await ours.replica(0).call('config set cluster-replica-no-failover no');
            await ours.waitForPromotion(ours.replica(0));
        },
    },
    // The only seed leads to another Cluster, while just one of our five nodes answers.
    'stranger-at-seed-restart': {
        otherCluster: 'stranger',
        replicas: 2,
        seeds: (ours) => [ours.replica(1)],
        async fault(world) {
            await displaceSecondReplica(world, 0);
            const restarting = world.ours.running.filter((node) => node !== world.third);
            await all(restarting, (node) => node.kill());
            await world.third.waitForState('fail');
            await sleep(3000);
            await all(restarting, (node) => node.start());
        },
    },
    // There is no outage. A planned failover merely makes the clients ask for a new slot map.
    'stranger-at-replica': {
        otherCluster: 'stranger',
        replicas: 2,
        async fault(world) {
            await displaceSecondReplica(world, 3000);
            await world.ours.failOver(world.ours.replica(0));
            await sleep(1000);
        },
    },
    'stranger-at-primary-later': {
        otherCluster: 'stranger',
        replicas: 1,
        async fault(world) {
            const { ours, first } = world;
            await first.kill();
            await ours.waitForPromotion(ours.replica(0));
            await sleep(3000);
            await world.moveStrangerTo(first.host);
            await sleep(1000);
        },
    },
    'stranger-at-primary-now': {
        otherCluster: 'stranger',
        fault: (world) => displacePrimary(world, (host) => world.moveStrangerTo(host)),
    },
    'stranger-own-passwords': {
        otherCluster: 'stranger',
        password: 'ours',
        fault: (world) => displacePrimary(world, (host) => world.moveStrangerTo(host, 'theirs')),
    },
    'standalone-at-primary': {
        fault: (world) => displacePrimary(world, (host) => new Server().start(host)),
    },
    'empty-node-at-primary': { fault: (world) => displacePrimary(world, (host) => new Node().start(host)) },
};

/** A primary dies, its address is taken at once, and it returns at a new address. */
async function displacePrimary(world: World, takeAddress: (host: string) => Promise<unknown>): Promise<void> {
    await world.first.kill();
    await takeAddress(world.first.host);
    await sleep(2000);
    await revivePrimaries(world);
}

/** A replica moves to a new address, and the stranger gets the old one. */
async function displaceSecondReplica(world: World, vacancyMs: number): Promise<void> {
    const replica = world.ours.replica(1);
    const { host } = replica;
    await replica.kill();
    await replica.start(newHost());
    await world.ours.meet();
    await world.ours.waitUntilHealthy();
    await sleep(vacancyMs);
    await world.moveStrangerTo(host);
}

/** All of our nodes die, and the stranger gets the address of the one that answered last. */
async function displaceLastNode(world: World, vacancyMs: number): Promise<void> {
    await loseMajority(world);
    await world.third.kill();
    await sleep(vacancyMs);
    await world.moveStrangerTo(world.third.host);
    await sleep(1000);
    await revivePrimaries(world);
}
