import { assert } from 'chai';
import { assertRejects } from '../../support/assertRejects';
import { openLock, type Settings } from '../../support/locks';
import { RedisServer } from '../../support/RedisServer';
import { realTime, stubTime } from '../../support/stubTime';
import { waitFor } from '../../support/waitFor';

const CONFIG = 'cluster-enabled yes\ncluster-require-full-coverage no\ncluster-announce-ip 127.0.0.1';
const [KEY, SLOT] = ['key', 12_539];
const OTHER_SLOTS = Array.from({ length: 16_384 }, (_, slot) => slot).filter((slot) => slot !== SLOT);

suite('An idle client of a Cluster whose primaries change', () => {
    let seed: RedisServer;
    /** Serves only the hash slot of the key. */
    let extra: RedisServer;
    let settings: Settings;

    setup(async () => {
        // On a busy machine, a slot map can arrive after the client would have stopped waiting for it.
        stubTime({ waitAtMost: (promise, limit) => realTime.waitAtMost(promise, 20 * limit) });
        [seed, extra] = await Promise.all([RedisServer.start([], CONFIG), RedisServer.start([], CONFIG)]);
        settings = { ...seed.settings, 'options.topology': 'cluster' };
        await seed.client.cluster('ADDSLOTS', ...OTHER_SLOTS);
        await extra.client.cluster('ADDSLOTS', SLOT);
        await waitForInfo('cluster_state:ok');
    });

    async function waitForInfo(line: string): Promise<void> {
        for (const { client } of [seed, extra]) {
            await waitFor(async () => (await client.cluster('INFO')).includes(line));
        }
    }

    async function addPrimary(): Promise<void> {
        await seed.client.cluster('MEET', extra.host, extra.port);
        await waitForInfo('cluster_slots_assigned:16384');
    }

    /** As after `redis-cli --cluster del-node`, the node keeps running, and keeps its connections. */
    async function removePrimary(): Promise<void> {
        await extra.client.flushall();
        await extra.client.cluster('RESET', 'SOFT');
        await seed.client.cluster('FORGET', await extra.client.cluster('MYID'));
        await seed.client.cluster('ADDSLOTS', SLOT);
    }

    test('takes a lock at its first call after the primary of the key was removed', async () => {
        await addPrimary();
        const lock = await openLock(settings);
        await lock.inspect(null, KEY);
        // After it has lost a primary, a client takes no lock from a server that has only just started.
        await waitFor(async () => /uptime_in_seconds:([3-9]|\d\d)/.test(await seed.client.info('server')));
        await removePrimary();
        const lease = await lock.tryAcquire(null, KEY);
        assert.strictEqual(await seed.client.get(KEY), lease?.holderId);
    });

    test('lists the locks on a new primary', async () => {
        const lock = await openLock(settings);
        await addPrimary();
        await (await openLock(settings)).acquire(null, KEY);
        assert.lengthOf(await lock.list(null, '*'), 1);
    });

    test('lists the locks after a primary was removed', async () => {
        await addPrimary();
        const lock = await openLock(settings);
        await removePrimary();
        await (await openLock(settings)).acquire(null, KEY);
        assert.lengthOf(await lock.list(null, '*'), 1);
    });

    test('reports a hash slot that no primary serves', async () => {
        const lock = await openLock(settings);
        const { message } = await assertRejects(lock.tryAcquire(null, KEY), 'CONNECTION_FAILED');
        assert.include(message, 'Hash slot not served');
    });
});
