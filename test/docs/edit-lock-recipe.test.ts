/** Runs the recipe for an edit lock as printed, with each request on a replica of its own. */
import { randomUUID } from 'node:crypto';
import { assert } from 'chai';
import { openLock } from '../support/locks';
import { RedisServer } from '../support/RedisServer';
import { recipeWith, runRecipe } from './runRecipe';

const KEY = 'document:7';

/** How often Chromium runs the timers of a background tab. */
const BACKGROUND_TIMER_INTERVAL_MS = 60_000;

suite('The edit lock recipe', () => {
    let redis: RedisServer;

    suiteSetup(async () => (redis = await RedisServer.startForSuite()));
    suiteTeardown(() => redis.stop());
    setup(() => redis.client.flushall());

    /** Calls a function of the recipe on a new replica, which shuts down afterwards. */
    async function call(name: 'startEditing' | 'heartbeat' | 'stopEditing', owner?: unknown): Promise<unknown> {
        const lock = await openLock(redis.settings);
        const recipe = recipeWith('startEditing');
        const result = await runRecipe(`${recipe} return ${name}(null, 7, owner);`, { lock, randomUUID, owner });
        await lock.close(null);
        return result;
    }

    /** Asserts that the lock lasts for more than two heartbeats of a background tab, counted from `since`. */
    async function assertOutlastsTwoHeartbeats(since: number): Promise<void> {
        const remaining = await redis.client.pttl(KEY);
        assert.isAbove(remaining + Date.now() - since, 2 * BACKGROUND_TIMER_INTERVAL_MS + 1000);
    }

    test('keeps a second editor out', async () => {
        await call('startEditing');
        assert.isNull(await call('startEditing'));
    });

    test('outlasts two heartbeats of a background tab, from the start and from every heartbeat', async () => {
        const startedAt = Date.now();
        const owner = await call('startEditing');
        await assertOutlastsTwoHeartbeats(startedAt);
        for (let heartbeats = 0; heartbeats < 2; heartbeats++) {
            const sentAt = Date.now();
            await redis.client.pexpire(KEY, 2 * BACKGROUND_TIMER_INTERVAL_MS - 10_000);
            assert.isTrue(await call('heartbeat', owner));
            await assertOutlastsTwoHeartbeats(sentAt);
        }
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
