import { assertRejects } from '../../support/assertRejects';
import { afterTest } from '../../support/hooks';
import { connectionSettings, openLock } from '../../support/locks';
import { RedisCluster } from '../../support/RedisCluster';
import { waitFor } from '../../support/waitFor';

/** Its primary is not the one that a health check without a slot map asks. */
const KEY = 'k';

suite('A Cluster primary that has forgotten its Cluster', () => {
    test('fails every health check, and its keys are never requested from a default address', async () => {
        const cluster = await RedisCluster.startForSuite();
        afterTest(() => cluster.stop());
        const lock = await openLock(cluster.settings);
        const primary = await cluster.primaryOf(KEY);
        const survivors = cluster.servers.filter((server) => server !== primary);
        await lock.checkHealth(null);

        await primary.client.cluster('RESET', 'HARD');
        // Each check asks a random node for the slot map.
        for (let check = 0; check < 20; check++) await assertRejects(lock.checkHealth(null), 'CONNECTION_FAILED');

        // Each of the others notices at its next ping. Until then, it redirects to the old address.
        for (const { client } of survivors) {
            await waitFor(async () => (await client.get(KEY).catch(String))?.endsWith(' :0'), true, 60_000);
        }
        const seeds = connectionSettings(survivors);
        const newcomer = await openLock({ ...seeds, 'options.topology': 'cluster' });
        await waitFor(async () => {
            const { message } = await assertRejects(newcomer.tryAcquire(null, KEY), 'CONNECTION_FAILED');
            return message.includes('whose address the others have lost');
        });
    });
});
