/** Runs the recipe for an edit lock as printed, with each request on a replica of its own. */
import { randomUUID } from 'node:crypto';
import { assert } from 'chai';
import { openLock } from '../support/locks';
import { RedisServer } from '../support/RedisServer';
import { recipeWith, runRecipe } from './runRecipe';

const KEY = 'document:7';

suite('The edit lock recipe', () => {
    let redis: RedisServer;

    suiteSetup(async () => (redis = await RedisServer.startForSuite()));
    suiteTeardown(() => redis.stop());
    setup(() => redis.client.flushall());

    /** Calls a function of the recipe on a new replica, which shuts down afterwards. */
    async function call(name: 'startEditing' | 'heartbeat' | 'stopEditing', owner?: unknown): Promise<unknown> {
        const lock = await openLock(redis.settings);
        const recipe = recipeWith('startEditing').replace('ttl = 30000', 'ttl = 600000');
        const result = await runRecipe(`${recipe} return ${name}(null, 7, owner);`, { lock, randomUUID, owner });
        await lock.close(null);
        return result;
    }

    test('keeps a second editor out, and extends the lock at every heartbeat', async () => {
        const owner = await call('startEditing');
        for (let heartbeats = 0; heartbeats < 2; heartbeats++) {
            await redis.client.pexpire(KEY, 200_000);
            assert.isTrue(await call('heartbeat', owner));
            assert.isAbove(await redis.client.pttl(KEY), 200_000);
        }
        assert.isNull(await call('startEditing'));
    });

    test("lets a session that has ended neither renew nor release the next editor's lock", async () => {
        const first = await call('startEditing');
        assert.isTrue(await call('stopEditing', first));
        const second = await call('startEditing');
        assert.isFalse(await call('heartbeat', first));
        assert.isFalse(await call('stopEditing', first));
        assert.isTrue(await call('heartbeat', second));
    });
});
