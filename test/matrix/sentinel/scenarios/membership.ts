import { setTimeout as sleep } from 'node:timers/promises';
import { newHost } from '../../network';
import { pointName } from '../../privateNetwork';
import { all } from '../../steps';
import type { World } from '../World';
import { BRIEF_OVERLAP, crashFirstMachine, DOOMED_SEED, service, type Scenarios } from './common';

/** Sentinels join our group, leave it, or change their addresses or ids. */
export const MEMBERSHIP: Scenarios = {
    // A client must forget the twelve dead addresses, or they delay the failover.
    'four-rollouts': {
        seeds: service,
        async fault({ ours }) {
            for (let rollout = 0; rollout < 4; rollout++) {
                await ours.reschedule();
                await ours.original.dropClients();
                await sleep(1000);
            }
            await ours.original.kill();
            await ours.waitForFailover();
        },
    },
    // No connection is closed, so a client learns the new addresses only because it asks its seed every 30 s.
    'peers-replaced-silently': {
        ...DOOMED_SEED,
        async fault(world) {
            await all([world.second, world.third], async (sentinel) => {
                await sentinel.vanish();
                await sentinel.start(newHost());
            });
            await world.ours.waitUntilHealthy();
            await sleep(33_000);
            await crashFirstMachine(world);
        },
    },
    // The failover comes right after a client has lost its last connection to the original Sentinels.
    'all-replaced': {
        ...BRIEF_OVERLAP,
        seeds: service,
        async fault({ ours }) {
            await ours.reschedule();
            await ours.failOver();
        },
    },
    'all-new-addresses': {
        seeds: publishSharedName,
        async fault(world) {
            const { ours } = world;
            await ours.primary.call('save');
            await all(ours.members, (member) => member.delete());
            await sleep(2000);
            for (const member of ours.members) member.host = newHost();
            publishSharedName(world);
            await ours.start();
        },
    },
    // The command connection and the subscriber must both go on with the Sentinels that the client has learned.
    'only-seed-gone': { ...DOOMED_SEED, fault: crashFirstMachine },
    // The learned Sentinels restart one by one with new ids, while no seed can vouch for them.
    'new-ids-seed-down': {
        ...DOOMED_SEED,
        ...BRIEF_OVERLAP,
        async fault({ ours, first, second, third }) {
            await first.kill();
            for (const sentinel of [second, third]) {
                await sentinel.kill();
                await sentinel.recreate(ours.template);
                await Promise.all([ours.waitUntilHealthy(), sleep(4000)]);
            }
            await ours.failOver();
        },
    },
};

/** Points one host name to the present addresses of all Sentinels, like a headless Service, and returns the name. */
function publishSharedName({ ours }: World): string[] {
    return [pointName('sentinels.test', ours.sentinels)];
}
