/*
 * Uses this lock in the way that the users of five other Redis locks use theirs: with the same kind of deployment,
 * addresses and calls. None of the other locks runs here. `interoperability.test.ts` tests sharing keys with them.
 */
import { assert } from 'chai';
import { assertRejects } from '../../support/assertRejects';
import { openLock } from '../../support/locks';
import { waitForWaiters } from '../../support/lockState';
import { RedisServer } from '../../support/RedisServer';
import { startShardingProxy } from '../../support/shardingProxy';
import { waitFor } from '../../support/waitFor';

const PASSWORD = 's3cret';
const TTL_MS = 60_000;

suite('Usage patterns of other locks', () => {
    test('pip-services: tries and releases a lock with a top-level host and port and a string context', async () => {
        const { host, port, client } = await RedisServer.start();
        const lock = await openLock({ host, port });

        assert.isTrue(await lock.tryAcquireLock('123', 'key1', 3000));
        assert.isFalse(await lock.tryAcquireLock('123', 'key1', 3000));
        assert.closeTo(await client.pttl('key1'), 1500, 1500);

        await lock.releaseLock('123', 'key1');
        assert.strictEqual(await client.exists('key1'), 0);
    });

    test('go-zero: re-enters, renews and cancels over host:port with a password, and ignores a stale release', async () => {
        const { host, port, client } = await startServerWithPassword();
        const settings = {
            'connection.host': `${host}:${port}`,
            'connection.tls': false,
            'credential.password': PASSWORD,
        };
        const [first, second] = [await openLock(settings), await openLock(settings)];

        const lease = await first.acquire(null, 'order', { ttl: TTL_MS });
        assert.strictEqual(await first.withLock(lease, 'order', ({ holderId }) => holderId), lease.holderId);
        await lease.renew(10 * TTL_MS);
        assert.isAbove(await client.pttl('order'), TTL_MS);

        const controller = new AbortController();
        const waiting = second.acquire(null, 'order', { timeout: Infinity, signal: controller.signal });
        await waitForWaiters(first, 'order', 1);
        controller.abort();
        await assertRejects(waiting, 'LOCK_ABORTED');

        // The key expires in Redis while the first holder still believes that it has the lock.
        await client.pexpire('order', 1);
        const successor = await second.acquire(null, 'order', { timeout: Infinity });
        assert.isFalse(await lease.release());
        assert.strictEqual(await client.get('order'), successor.holderId);
    });

    test('SETNX: excludes and is excluded by a plain SET NX client, with a password and a database number', async () => {
        const { settings, client } = await startServerWithPassword();
        await client.select(5);
        const lock = await openLock({ ...settings, 'credential.password': PASSWORD, 'options.db_num': 5 });
        const setNx = (): Promise<string | null> => client.set('counter', 'token', 'PX', TTL_MS, 'NX');

        assert.isTrue(await lock.tryAcquireLock(null, 'counter', TTL_MS));
        assert.isNull(await setNx());
        await lock.releaseLock(null, 'counter');

        assert.strictEqual(await setNx(), 'OK');
        assert.isFalse(await lock.tryAcquireLock(null, 'counter', TTL_MS));
        await client.del('counter');
        assert.isTrue(await lock.tryAcquireLock(null, 'counter', TTL_MS));
    });

    test('redlock-go: locks three tcp:// nodes for 200 ms, reports the validity, and unlocks by key', async () => {
        const nodes = await Promise.all([1, 2, 3].map(() => RedisServer.start()));
        const uris = nodes.map(
            ({ host, port }, index) => [`connections.${index}.uri`, `tcp://${host}:${port}`] as const,
        );
        const lock = await openLock({
            ...Object.fromEntries(uris),
            'options.topology': 'redlock',
            'options.grace_period': 0,
        });
        const countHoldingNodes = async (): Promise<number> =>
            (await Promise.all(nodes.map(({ client }) => client.exists('resource')))).filter(Boolean).length;

        const lease = await lock.acquire(null, 'resource', { ttl: 200, autoRenew: false, timeout: Infinity });
        const validity = lease.remaining();
        assert.isAbove(validity, 0);
        assert.isBelow(validity, 200);

        // With a long TTL, only the release can explain that the key disappears.
        await lock.acquireLock(null, 'resource', TTL_MS, TTL_MS);
        assert.isAtLeast(await countHoldingNodes(), 2);
        await lock.releaseLock(null, 'resource');
        await waitFor(countHoldingNodes, 0);
    });

    test('Codis: unlocks a prefixed key by its token from another client, through a sharding proxy', async () => {
        const shards = [await RedisServer.start(), await RedisServer.start()];
        const settings = { ...(await startShardingProxy(shards)), 'options.key_prefix': 'lock:' };
        const [first, second] = [await openLock(settings), await openLock(settings)];
        const storedKeys = async (): Promise<string[]> =>
            (await Promise.all(shards.map(({ client }) => client.keys('*')))).flat();

        assert.isNotNull(await first.tryAcquire(null, 'stock', { owner: 'token-1', ttl: TTL_MS, autoRenew: false }));
        assert.isNull(await second.tryAcquire(null, 'stock', { owner: 'token-2' }));

        assert.isFalse(await second.forceRelease(null, 'stock', { owner: 'token-2' }));
        assert.deepEqual(await storedKeys(), ['lock:stock']);

        assert.isTrue(await second.forceRelease(null, 'stock', { owner: 'token-1' }));
        assert.isEmpty(await storedKeys());
    });
});

/** Starts a server that requires a password. Its own client has already authenticated. */
async function startServerWithPassword(): Promise<RedisServer> {
    const server = await RedisServer.start();
    await server.client.config('SET', 'requirepass', PASSWORD);
    return server;
}
