import { assert } from 'chai';
import type { RedisLock } from '../../../src';
import { scriptKeysFor } from '../../../src/store/redis/auxiliaryKeys';
import { assertRejects } from '../../support/assertRejects';
import { openLock } from '../../support/locks';
import { queueKey } from '../../support/redisKeys';
import { RedisServer } from '../../support/RedisServer';
import { ReplicatedPair } from '../../support/ReplicatedPair';
import { TcpProxy } from '../../support/TcpProxy';
import { waitFor } from '../../support/waitFor';

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
const OWNER = 'session-1';
const OWNED = { owner: OWNER, autoRenew: false, ttl: 10 * MINUTE };

suite('renew on one server', () => {
    let redis: RedisServer;
    let lock: RedisLock;

    setup(async () => {
        redis = await RedisServer.start();
        lock = await openLock(redis.settings);
    });

    for (const value of [OWNER, `;owner=${OWNER}`, `user=alice;role=admin;owner=${OWNER}`]) {
        test(`leaves the foreign value ${value} alone`, async () => {
            await redis.client.set('key', value);
            assert.isFalse(await lock.renew(null, 'key', OWNER, HOUR));
            assert.strictEqual(await redis.client.pttl('key'), -1);
        });
    }

    test('does not extend a reservation that its waiter has not claimed', async () => {
        const { holderId } = await lock.acquire(null, 'key', OWNED);
        await redis.client.zadd(queueKey('key'), -(Date.now() + OWNED.ttl), holderId);
        assert.isFalse(await lock.renew(null, 'key', OWNER, HOUR));
        assert.isAtMost(await redis.client.pttl('key'), OWNED.ttl);
    });

    test('is not limited by options.max_hold_time', async () => {
        const limited = await openLock({ ...redis.settings, 'options.max_hold_time': OWNED.ttl });
        await limited.acquire(null, 'key', OWNED);
        assert.isTrue(await limited.renew(null, 'key', OWNER, HOUR));
        assert.isAbove(await redis.client.pttl('key'), OWNED.ttl);
    });

    test('works at maxmemory', async () => {
        await lock.acquire(null, 'key', OWNED);
        await redis.client.config('SET', 'maxmemory', 1);
        assert.isTrue(await lock.renew(null, 'key', OWNER, HOUR));
    });

    test('returns false after a release that has not reached Redis yet', async () => {
        const proxy = await TcpProxy.start(redis.port);
        const client = await openLock(proxy.settings);
        const lease = await client.acquire(null, 'key', OWNED);
        proxy.rejectScripts('LOADING Redis is loading the dataset in memory');
        await lease.release();
        proxy.rejectScripts(undefined);
        assert.isFalse(await client.renew(null, 'key', OWNER, HOUR));
        assert.strictEqual(await redis.client.exists(...scriptKeysFor('key')), 0);
    });

    test('throws during the grace period, whether or not the server has the lock', async () => {
        await lock.acquire(null, 'held', OWNED);
        const guarded = await openLock({ ...redis.settings, 'options.grace_period': HOUR });
        for (const key of ['held', 'lost']) {
            const { message } = await assertRejects(guarded.renew(null, key, OWNER, HOUR), 'CONNECTION_FAILED');
            assert.include(message, 'options.grace_period');
        }
        assert.isAtMost(await redis.client.pttl('held'), OWNED.ttl);
    });

    test('rejects a ttl that exceeds the grace period', async () => {
        const guarded = await openLock({ ...redis.settings, 'options.grace_period': MINUTE });
        const { message } = await assertRejects(guarded.renew(null, 'key', OWNER, HOUR), 'BAD_ARGUMENT');
        assert.match(message, /^ttl must be at most options.grace_period/);
    });
});

suite('renew with a replica', () => {
    let pair: ReplicatedPair;

    setup(async () => {
        pair = await ReplicatedPair.start();
    });

    test('with options.replicas, succeeds only if the replica has the new expiry', async () => {
        const lock = await openLock({ ...pair.settings, 'options.replicas': 1, 'options.grace_period': 0 });
        await lock.acquire(null, 'key', OWNED);
        assert.isTrue(await lock.renew(null, 'key', OWNER, HOUR));
        assert.isAbove(await pair.replica.client.pttl('key'), OWNED.ttl);
        pair.replicationLink.partition();
        await assertRejects(lock.renew(null, 'key', OWNER, HOUR), 'CONNECTION_FAILED');
    });

    test('does not believe a demoted primary that lacks the lock', async () => {
        const lock = await openLock(pair.settings);
        pair.replicationLink.partition();
        await pair.promoteReplica();
        await pair.primary.client.replicaof(pair.replica.host, 1);
        await (await openLock(pair.settings)).acquire(null, 'key', OWNED);
        // After losing its connection, a client takes no lock from a server that has only just started.
        await waitFor(async () => /uptime_in_seconds:([4-9]|\d\d)/.test(await pair.replica.client.info('server')));
        assert.isTrue(await lock.renew(null, 'key', OWNER, HOUR));
    });
});
