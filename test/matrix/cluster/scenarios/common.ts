import { setTimeout as sleep } from 'node:timers/promises';
import { newHost } from '../../network';
import { all } from '../../steps';
import type { Cluster } from '../Cluster';
import type { Node } from '../Node';
import type { World } from '../World';

export const firstPrimary = (ours: Cluster): readonly Node[] => [ours.primary(0)];
export const allPrimaries = (ours: Cluster): readonly Node[] => ours.primaries;
export const allNodes = (ours: Cluster): readonly Node[] => ours.running;

/** Leaves only the third primary, which replies CLUSTERDOWN. */
export async function loseMajority(world: World): Promise<void> {
    world.isServiceOpen = false;
    await world.first.kill();
    await world.second.kill();
    await world.third.waitForState('fail');
    await sleep(3000);
}

/** The dead primaries return with their data, at new addresses. */
export async function revivePrimaries({ ours }: World): Promise<void> {
    const dead = ours.primaries.filter((node) => !node.isRunning);
    await all(dead, (node) => node.start(newHost()));
    await ours.meet();
}
