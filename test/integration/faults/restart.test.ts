import { assert } from 'chai';
import type { AcquireOptions, RedisLock } from '../../../src';
import { assertRejects } from '../../support/assertRejects';
import { connectionSettings, openLock, type Settings } from '../../support/locks';
import { holderIds, waitForWaiters } from '../../support/lockState';
import { holdersKey, queueKey } from '../../support/redisKeys';
import { RedisServer } from '../../support/RedisServer';
import { startShardingProxy } from '../../support/shardingProxy';
import { TcpProxy } from '../../support/TcpProxy';
import { waitFor } from '../../support/waitFor';

/** Longer than any test, so that no scheduled renewal or expiry can explain a result. */
const HOUR = 3_600_000;

async function uptimeSeconds({ client }: RedisServer): Promise<number> {
    return Number(/uptime_in_seconds:(\d+)/.exec(await client.info('server'))?.[1]);
}

suite('A restart without data, by default', () => {
    let redis: RedisServer;
    let lock: RedisLock;

    setup(async () => {
        redis = await RedisServer.start();
        lock = await openLock(redis.settings);
    });

    test('a holder learns of its loss on reconnecting, not at its next renewal', async () => {
        const { signal } = await lock.acquire(null, 'key', { ttl: HOUR });
        await redis.restart();
        await waitFor(() => signal.aborted);
        assert.propertyVal(signal.reason, 'code', 'LOCK_LOST');
    });

    test('a client that saw the outage takes no lock until the server has been up for 2 s', async () => {
        await redis.restart();
        await lock.acquire(null, 'key');
        assert.isAtLeast(await uptimeSeconds(redis), 3);
    });

    test('that also applies to a request that was in flight and is resent', async () => {
        const [proxy, restarted] = [await TcpProxy.start(redis.port), await RedisServer.start()];
        lock = await openLock(proxy.settings);
        proxy.redirect(restarted.port);
        proxy.resetOnNext('request');
        await lock.acquire(null, 'key');
        assert.isAtLeast(await uptimeSeconds(restarted), 3);
    });

    test('a user without the INFO permission is not held off', async () => {
        await redis.client.call('ACL', 'SETUSER', 'default', '-info');
        await redis.client.call('CLIENT', 'KILL', 'TYPE', 'normal');
        assert.isTrue((await lock.acquire(null, 'key')).isHeld());
    });
});

suite('A restart with options.grace_period', () => {
    const GRACE_PERIOD = 6000;
    const OPTIONS = { 'options.grace_period': GRACE_PERIOD, 'options.ttl': GRACE_PERIOD };
    /** Past its grace period, and shared so that the suite waits for that only once. */
    let original: RedisServer;
    let endpoint: TcpProxy;
    let lock: RedisLock;

    suiteSetup(async () => {
        original = await RedisServer.startForSuite();
        await waitFor(async () => (await uptimeSeconds(original)) > GRACE_PERIOD / 1000);
    });
    suiteTeardown(() => original.stop());

    setup(async () => {
        await original.client.flushall();
        endpoint = await TcpProxy.start(original.port);
        lock = await open();
    });

    function open(settings: Settings = {}): Promise<RedisLock> {
        return openLock({ ...endpoint.settings, ...OPTIONS, ...settings });
    }

    /** Replaces the server by a new one at the same address. */
    async function restart(restoreSnapshot?: (server: RedisServer) => Promise<unknown>): Promise<RedisServer> {
        const restarted = await RedisServer.start();
        await restoreSnapshot?.(restarted);
        endpoint.redirect(restarted.port);
        endpoint.disconnect();
        return restarted;
    }

    const KINDS: Record<string, AcquireOptions> = {
        'an exclusive lock': {},
        'a shared lock': { mode: 'shared' },
        'a permit': { permits: 2 },
        'several permits': { permits: 3, weight: 2 },
    };
    for (const [kind, options] of Object.entries(KINDS)) {
        test(`a renewing holder reclaims ${kind}`, async () => {
            const lease = await lock.acquire(null, 'key', options);
            const restarted = await restart();
            await waitFor(() => restarted.client.exists('key'));
            assert.isTrue(await lease.release());
        });
    }

    test('a renewing holder reclaims its whole weight, and adds it to the total that the snapshot has', async () => {
        const { holderId } = await lock.acquire(null, 'other', { permits: 9, weight: 3, autoRenew: false });
        const lease = await lock.acquire(null, 'key', { permits: 9, weight: 6 });
        const { client } = await restart(async (server) => {
            await server.client.set('key', '__redis-lock__:shared+2', 'PX', HOUR);
            await server.client.zadd(holdersKey('key'), Date.now() + HOUR, holderId);
        });
        await waitFor(() => client.get('key'), '__redis-lock__:shared+7');
        assert.isTrue(await lease.release());
        assert.strictEqual(await client.get('key'), '__redis-lock__:shared+2');
    });

    test('a reclaimed permit revives no holder of a set that the snapshot has without its lock key', async () => {
        const { holderId: formerHolderId } = await lock.acquire(null, 'other', { permits: 2, autoRenew: false });
        const lease = await lock.acquire(null, 'key', { permits: 2 });
        const restarted = await restart(({ client }) =>
            client.zadd(holdersKey('key'), Date.now() + HOUR, formerHolderId),
        );
        await waitFor(() => restarted.client.exists('key'));
        assert.deepEqual(await holderIds(lock, 'key'), [lease.holderId]);
    });

    test('a holder that releases before it has reclaimed its lock is not told that it was lost', async () => {
        const lease = await lock.acquire(null, 'key', { autoRenew: false });
        await restart();
        await lock.inspect(null, 'key');
        assert.isTrue(await lease.release());
    });

    test('a release reports the loss if the snapshot restores another holder', async () => {
        const lease = await lock.acquire(null, 'key', { autoRenew: false });
        await restart(({ client }) => client.set('key', 'another holder', 'PX', HOUR));
        await lock.inspect(null, 'key');
        assert.isFalse(await lease.release());
    });

    test('a new client is granted nothing, and is told the option and the time left', async () => {
        await restart();
        const newcomer = await open({ 'options.grace_period': HOUR });
        const { message } = await assertRejects(newcomer.tryAcquireLock(null, 'key', 1000), 'CONNECTION_FAILED');
        assert.match(message, /another 3\d{6} ms \(options\.grace_period\)/);
    });

    test('a waiter keeps waiting, and gets the lock only after the grace period', async () => {
        const lease = await lock.acquire(null, 'key');
        const next = (await open()).acquire(null, 'key', { timeout: Infinity });
        await waitForWaiters(lock, 'key', 1);
        const restarted = await restart();
        await waitFor(() => restarted.client.exists('key'));
        await lease.release();
        assert.isAbove((await next).fencingToken, lease.fencingToken);
        assert.isAbove(await uptimeSeconds(restarted), GRACE_PERIOD / 1000);
    });

    test('the holder loses the lock if the snapshot restores an earlier holder', async () => {
        const { holderId } = await lock.withLock(null, 'key', (earlier) => earlier);
        const other = await open();
        const { signal } = await other.acquire(null, 'key');
        await lock.close(null);
        await restart(({ client }) => client.set('key', holderId, 'PX', HOUR));
        await waitFor(() => signal.aborted);
        assert.match(String(signal.reason), /no longer has it/);
    });

    test('a reader loses the lock if the snapshot restores a writer', async () => {
        const { signal } = await lock.acquire(null, 'key', { mode: 'shared' });
        const restarted = await restart(({ client }) => client.set('key', 'a writer', 'PX', HOUR));
        await waitFor(() => signal.aborted);
        assert.strictEqual(await restarted.client.get('key'), 'a writer');
    });

    test('a wait queue in the snapshot does not displace the holder', async () => {
        const { holderId: waiter } = await lock.acquire(null, 'other', { autoRenew: false });
        await lock.withLock(null, 'key', () => undefined);
        // Releases are repeated in order, so this one shows that the previous one has been.
        const released = await lock.withLock(null, 'released', (marker) => marker);
        const lease = await lock.acquire(null, 'key', { autoRenew: false });
        // The waiter is not known to be dead, so the repeated release would reserve the lock for it.
        const restarted = await restart(({ client }) =>
            Promise.all([client.zadd(queueKey('key'), 1, waiter), client.set('released', released.holderId)]),
        );
        await waitFor(() => restarted.client.exists('released'), 0);
        await lease.renew();
        assert.strictEqual(await restarted.client.get('key'), lease.holderId);
    });

    test('a reclaimed shared lock leaves the restored wait queue, where a reservation would shorten it', async () => {
        const lease = await lock.acquire(null, 'key', { mode: 'shared' });
        const restarted = await restart(({ client }) => client.zadd(queueKey('key'), 1, lease.holderId));
        await waitFor(() => restarted.client.exists('key'));
        assert.strictEqual(await restarted.client.exists(queueKey('key')), 0);
    });

    test('a lock can be resumed although the snapshot has restored its expired reservation', async () => {
        const { holderId } = await lock.acquire(null, 'key', { owner: 'job', autoRenew: false });
        await original.client.zadd(queueKey('key'), -1, holderId);
        assert.isNotNull(await lock.resume(null, 'key', 'job'));
    });

    test('resume does not take over a lock during the grace period', async () => {
        const { holderId } = await lock.acquire(null, 'key', { owner: 'job', autoRenew: false });
        await restart(({ client }) => client.set('key', holderId, 'PX', HOUR));
        const worker = await open({ 'options.grace_period': HOUR });
        assert.include((await assertRejects(worker.resume(null, 'key', 'job'))).message, 'options.grace_period');
    });

    test('a renewal reclaims nothing after the grace period', async () => {
        const lease = await lock.acquire(null, 'key');
        await original.client.del('key');
        await assertRejects(lease.renew(), 'LOCK_LOST');
    });

    test('options.ttl must not exceed it', async () => {
        const { message } = await assertRejects(open({ 'options.ttl': GRACE_PERIOD + 1 }), 'BAD_OPTION');
        assert.match(message, /^options\.ttl .*options\.grace_period/);
    });

    test('no call can outlast it', async () => {
        const tooLong = GRACE_PERIOD + 1;
        const lease = await lock.acquire(null, 'key');
        for (const call of [
            () => lock.tryAcquireLock(null, 'other', tooLong),
            () => lock.acquire(null, 'other', { minHoldTime: tooLong }),
            () => lock.acquire(lease, 'key', { ttl: tooLong }),
            () => lock.resume(null, 'key', 'job', { ttl: tooLong }),
            () => lease.renew(tooLong),
        ]) {
            assert.include((await assertRejects(call(), 'BAD_ARGUMENT')).message, 'options.grace_period');
        }
    });

    test('it works behind a sharding proxy', async () => {
        const proxied = await open(await startShardingProxy([original]));
        assert.isNotNull(await proxied.tryAcquire(null, 'key'));
    });

    for (const keyPattern of ['~*', '~app:*']) {
        test(`open fails without the INFO permission, for a user with the keys ${keyPattern}`, async () => {
            await original.client.call('ACL', 'SETUSER', 'app', 'reset', 'on', '>secret', keyPattern, '+@all', '-info');
            const opening = open({ 'credential.username': 'app', 'credential.password': 'secret' });
            assert.match((await assertRejects(opening, 'BAD_OPTION')).message, /^options\.grace_period needs the INFO/);
        });
    }
});

suite('Fresh Redlock nodes', () => {
    let settings: Settings;

    setup(async () => {
        const nodes = await Promise.all([1, 2, 3].map(() => RedisServer.start()));
        settings = { ...connectionSettings(nodes), 'options.topology': 'redlock', 'options.ttl': HOUR };
    });

    test('grant immediately with grace_period 0', async () => {
        const lock = await openLock({ ...settings, 'options.grace_period': 0 });
        assert.isTrue(await lock.tryAcquireLock(null, 'key', 2 * HOUR));
    });

    test('otherwise wait for one TTL, and the error names the option and the time left', async () => {
        const lock = await openLock(settings);
        const calls = [lock.tryAcquire(null, 'key'), lock.acquire(null, 'key', { timeout: 1000 })];
        for (const { message } of await Promise.all(calls.map((call) => assertRejects(call, 'NO_QUORUM')))) {
            assert.match(message, /another 3\d{6} ms \(options\.grace_period\)/);
        }
    });

    test('reject options.replicas', async () => {
        const { message } = await assertRejects(openLock({ ...settings, 'options.replicas': 1 }), 'BAD_OPTION');
        assert.match(message, /^options\.replicas/);
    });
});
