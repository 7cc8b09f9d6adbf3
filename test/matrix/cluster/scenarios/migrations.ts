import assert from 'node:assert';
import { setTimeout as sleep } from 'node:timers/promises';
import { TAGS } from '../../keys';
import { all, until } from '../../steps';
import type { World } from '../World';
import { allPrimaries } from './common';
import type { Scenarios } from './Scenario';

const [TAG] = TAGS;

/** A slot of the first primary moves. */
export const MIGRATIONS: Scenarios = {
    'scale-out': {
        async fault({ ours, first }) {
            await ours.migrate(TAG, first, await ours.add());
        },
    },
    'scale-in': {
        async prepare({ ours, first }) {
            await ours.migrate(TAG, first, await ours.add());
        },
        async fault({ ours, first }) {
            const added = ours.running.at(-1) ?? assert.fail();
            await ours.migrate(TAG, added, first);
            await ours.remove(added);
            await added.kill();
        },
    },
    'importing-node-dies': {
        async fault(world) {
            const { ours, first: source, second: target } = world;
            await ours.beginMigration(TAG, source, target);
            await until('a client has followed ASK', () => target.says('info commandstats', 'cmdstat_asking'));
            await Promise.all([world.burst(TAG, 500), sleep(200).then(() => target.kill())]);
            await source.waitForState('fail');
            await target.start();
            await ours.waitUntilHealthy();
            await ours.migrate(TAG, source, target);
        },
    },
    'late-moved': { seeds: allPrimaries, relayed: 'clients', fault: (world) => redirectLate(world, 'MOVED') },
    'late-ask': { seeds: allPrimaries, relayed: 'clients', fault: (world) => redirectLate(world, 'ASK') },
};

/** A redirection arrives after the client has lost its target, and while no node accepts a new connection. */
async function redirectLate(world: World, redirection: 'MOVED' | 'ASK'): Promise<void> {
    const { ours, first: source, second: target, third } = world;
    await source.relay.withholdRepliesDuring(async () => {
        await ours.beginMigration(TAG, source, target);
        if (redirection === 'MOVED') await ours.migrate(TAG, source, target);
        await source.call('config resetstat');
        await world.burst(TAG, 30);
        await source.waitForError(redirection);
        if (redirection === 'ASK') await ours.migrate(TAG, source, target);

        await all(ours.running, (node) => node.refuseConnections());
        await all([target, third], async (node) => assert((await node.dropConnections()) > 0, 'Nobody was connected.'));
        await sleep(300);
    });
    await sleep(500);
    await all(ours.running, (node) => node.acceptConnections());
}
