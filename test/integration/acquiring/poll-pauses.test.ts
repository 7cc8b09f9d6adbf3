import { assert } from 'chai';
import type { AcquireOptions, RedisLock } from '../../../src';
import { Waiter } from '../../../src/session/Waiter';
import { POLL_INTERVAL_MS } from '../../../src/store/LockStore';
import { afterTest } from '../../support/hooks';
import { connectionSettings, openLock, type Settings } from '../../support/locks';
import { enqueuePassiveWaiter } from '../../support/passiveWaiter';
import { queueKey } from '../../support/redisKeys';
import { RedisServer } from '../../support/RedisServer';
import { realTime, stubTime } from '../../support/stubTime';
import { isInCurrentTest } from '../../support/testScope';
import { waitFor } from '../../support/waitFor';

const WITHOUT_PUBSUB = 'user default on nopass ~* +@all resetchannels';
const SETTINGS = { 'options.ttl': 3_600_000, 'options.command_timeout': 600_000 };

/** Each pause is 5 ms plus half of the earlier pauses, up to the default `retry_timeout`. They are rounded. */
const PAUSES_AT_THE_FRONT = [5, 8, 11, 17, 25, 38, 57, 85, 100, 100];

suite("The pauses between a waiter's polls", () => {
    let now: number;
    let sleeps: { readonly delay: number; readonly end: () => void }[];

    // A waiter sleeps until the test wakes it, and only those sleeps advance the clock.
    setup(() => {
        [now, sleeps] = [Math.ceil(realTime.monotonicNow()), []];
        stubTime({ monotonicNow: () => now });
        const sleep = Reflect.get(Waiter.prototype, 'sleep');
        Waiter.prototype.sleep = function (delay) {
            if (!isInCurrentTest()) return sleep.call(this, delay);
            return new Promise((resolve) => sleeps.push({ delay, end: () => resolve(false) }));
        };
        afterTest(() => (Waiter.prototype.sleep = sleep));
    });

    /** Opens a client that holds the keys. */
    async function holding(settings: Settings, ...keys: string[]): Promise<RedisLock> {
        const lock = await openLock({ ...SETTINGS, ...settings });
        for (const key of keys) await lock.acquire(null, key);
        return lock;
    }

    function startWaiting(lock: RedisLock, keys: string | string[], options: AcquireOptions = {}): void {
        const controller = new AbortController();
        lock.acquire(null, keys, { ...options, timeout: Infinity, signal: controller.signal }).catch(() => undefined);
        afterTest(() => {
            controller.abort();
            sleeps.shift()?.end();
        });
    }

    /** Lets the waiter poll until it has begun this many further pauses, and leaves it in the last one. */
    async function nextPauses(count: number): Promise<number[]> {
        const pauses: number[] = [];
        while (pauses.length < count) {
            const previous = sleeps.shift();
            now += previous?.delay ?? 0;
            previous?.end();
            await waitFor(() => sleeps.length, 1);
            pauses.push(Math.round(sleeps[0]?.delay ?? NaN));
        }
        return pauses;
    }

    const kinds: Record<string, AcquireOptions> = {
        'an exclusive lock': {},
        'a shared lock': { mode: 'shared' },
        'a permit': { permits: 2 },
    };
    for (const [kind, options] of Object.entries(kinds)) {
        test(`grow up to retry_timeout without pub/sub, for ${kind}`, async () => {
            const redis = await RedisServer.start([], WITHOUT_PUBSUB);
            startWaiting(await holding(redis.settings, 'key'), 'key', options);
            assert.deepEqual(await nextPauses(10), PAUSES_AT_THE_FRONT);
        });
    }

    test('grow in the same way with Redlock', async () => {
        const nodes = await Promise.all([1, 2, 3].map(() => RedisServer.start([], WITHOUT_PUBSUB)));
        const redlock = { ...connectionSettings(nodes), 'options.topology': 'redlock', 'options.grace_period': 0 };
        for (const { client } of nodes) await client.set('key', 'another client');
        startWaiting(await holding(redlock), 'key');
        assert.deepEqual(await nextPauses(10), PAUSES_AT_THE_FRONT);
    });

    test('start at a twentieth of retry_timeout', async () => {
        const redis = await RedisServer.start([], WITHOUT_PUBSUB);
        startWaiting(await holding({ ...redis.settings, 'options.retry_timeout': 400 }, 'key'), 'key');
        assert.deepEqual(await nextPauses(3), [20, 30, 45]);
    });

    test('are 10 ms longer for each waiter ahead, and start over when the queue moves', async () => {
        const redis = await RedisServer.start([], WITHOUT_PUBSUB);
        const lock = await holding(redis.settings, 'key');
        for (const clientId of ['a1', 'b2']) await enqueuePassiveWaiter(redis.client, 'key', clientId, 1);
        startWaiting(lock, 'key');
        assert.deepEqual(await nextPauses(6), [25, 38, 56, 84, 120, 120]);
        await redis.client.zpopmin(queueKey('key'));
        assert.deepEqual(await nextPauses(2), [15, 23]);
    });

    test('start over in the queue of the next key of a multi-key call', async () => {
        const redis = await RedisServer.start([], WITHOUT_PUBSUB);
        startWaiting(await holding(redis.settings, 'a', 'b'), ['a', 'b']);
        assert.deepEqual(await nextPauses(10), PAUSES_AT_THE_FRONT);
        await redis.client.del('a');
        assert.deepEqual(await nextPauses(2), [5, 8]);
    });

    test('do not start short with pub/sub, even behind a foreign holder', async () => {
        const redis = await RedisServer.start();
        const lock = await holding(redis.settings, 'key');
        await enqueuePassiveWaiter(redis.client, 'key', 'a1', 1);
        startWaiting(lock, 'key');
        // On a slow machine, the first polls can precede the subscription.
        await waitFor(async () => (await nextPauses(1))[0], POLL_INTERVAL_MS + 10);
        await redis.client.zpopmin(queueKey('key'));
        await redis.client.set('key', 'another client');
        assert.deepEqual(await nextPauses(2), [100, 100]);
    });
});
