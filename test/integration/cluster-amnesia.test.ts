import { assertRejects } from '../support/assertRejects';
import { afterTest } from '../support/hooks';
import { createLock, openLock } from '../support/locks';
import { RedisCluster } from '../support/RedisCluster';
import type { RedisServer } from '../support/RedisServer';
import { waitFor } from '../support/waitFor';

/** Its primary is not the one that a health check without a slot map asks. */
const KEY = 'k';

suite('A Cluster primary that has forgotten its Cluster', () => {
    test('fails every health check, and its keys are never requested from a default address', async () => {
        const cluster = await RedisCluster.startForSuite();
        afterTest(() => cluster.stop());
        const lock = await openLock(cluster.settings);
        const primary = await cluster.primaryOf(KEY);
        const survivor = cluster.servers.find((server) => server !== primary) as RedisServer;
        await lock.checkHealth(null);

        await primary.client.cluster('RESET', 'HARD');
        // Each check asks a random node for the slot map.
        for (let check = 0; check < 20; check++) await assertRejects(lock.checkHealth(null), 'CONNECTION_FAILED');

        await waitFor(async () => (await survivor.client.get(KEY).catch(String))?.endsWith(' :0'));
        const settings = { ...survivor.settings, 'options.topology': 'cluster', 'options.connect_timeout': 500 };
        // A client keeps the old address if it first asks a node that has not yet noticed.
        await waitFor(async () => {
            const newcomer = createLock(settings);
            // Opening fails too if its probe belongs to the same primary.
            const request = newcomer.open(null).then(() => newcomer.tryAcquire(null, KEY));
            const { message } = await assertRejects(request, 'CONNECTION_FAILED');
            return message.includes('whose address the others have lost');
        });
    });
});
