import { assert } from 'chai';
import { Descriptor, References } from 'pip-services4-components-node';
import type { RedisLock } from '../../../src';
import { MemoryStore } from '../../../src/store/memory/MemoryStore';
import { assertRejects } from '../../support/assertRejects';
import { afterTest } from '../../support/hooks';
import { connectionSettings, createLock, openLock } from '../../support/locks';
import { RedisCluster } from '../../support/RedisCluster';
import { RedisServer } from '../../support/RedisServer';
import { ReplicatedPair } from '../../support/ReplicatedPair';
import { createObservedLock, openObservedLock, TelemetryRecorder } from '../../support/telemetry';
import { waitFor } from '../../support/waitFor';

/** Returns the message of the check, whose error must be of the same kind as that of an acquire. */
async function assertFailsLikeAcquire(lock: RedisLock, code: string, key = 'key'): Promise<string> {
    const [error, expected] = await Promise.all([
        assertRejects(lock.checkHealth('trace'), code),
        assertRejects(lock.tryAcquire(null, key), code),
    ]);
    assert.strictEqual(Reflect.get(error, 'isTransient'), Reflect.get(expected, 'isTransient'));
    assert.strictEqual(error.trace_id, 'trace');
    return error.message;
}

function waitUntilHealthy(lock: RedisLock): Promise<void> {
    return waitFor(async () => (await Promise.allSettled([lock.checkHealth()]))[0].status, 'fulfilled');
}

function setMaxMemory({ client }: RedisServer, bytes: number): Promise<unknown> {
    return client.config('SET', 'maxmemory', bytes);
}

suite('checkHealth', () => {
    test('follows the life cycle of the component', async () => {
        await assertRejects(createLock({}).checkHealth(null), 'NOT_OPENED');
        const lock = createLock({}, new MemoryStore());
        await lock.checkHealth(null);
        await assertRejects(lock.checkHealth(7 as never), 'BAD_ARGUMENT');
        await lock.close(null);
        await assertRejects(lock.checkHealth(null), 'CLOSED');
    });

    test('gives up on a discovery service that never replies', async () => {
        const timeouts = { 'options.command_timeout': 100, 'options.connect_timeout': 100 };
        const lock = createLock({ 'connection.discovery_key': 'redis', ...timeouts });
        const discovery = { resolveAll: () => new Promise(() => undefined) };
        lock.setReferences(References.fromTuples(new Descriptor('test', 'discovery', 'a', 'b', '1.0'), discovery));
        assert.match((await assertRejects(lock.checkHealth(null), 'CONNECTION_FAILED')).message, /discovery/);
    });

    test('fails while a required replica is missing', async () => {
        const pair = await ReplicatedPair.start();
        const settings = { 'options.replicas': 1, 'options.grace_period': 0, 'options.command_timeout': 900 };
        const lock = await openLock({ ...pair.settings, ...settings });
        await waitUntilHealthy(lock);
        await pair.replica.kill();
        assert.match(await assertFailsLikeAcquire(lock, 'CONNECTION_FAILED'), /options\.replicas/);
    });

    test('needs a majority of the Redlock nodes, and does not wait for the others', async () => {
        const nodes = await Promise.all([RedisServer.start(), RedisServer.start(), RedisServer.start()]);
        const settings = { 'options.topology': 'redlock', 'options.grace_period': 0 };
        const lock = await openLock({ ...connectionSettings(nodes), ...settings, 'options.command_timeout': 600_000 });
        nodes[0].pause();
        await lock.checkHealth(null);
        await nodes[0].kill();
        await setMaxMemory(nodes[1], 1);
        assert.match(await assertFailsLikeAcquire(lock, 'NO_QUORUM'), /maxmemory/);
    });

    suite('on one server', () => {
        let redis: RedisServer;

        setup(async () => {
            redis = await RedisServer.start();
        });

        test('passes for many concurrent callers, and leaves no key, metric, trace or log line', async () => {
            const recorder = new TelemetryRecorder();
            const locks = await Promise.all([1, 2, 3].map(() => openObservedLock(recorder, redis.settings)));
            const record = (): unknown => structuredClone([recorder.lines, recorder.counts, recorder.timings]);
            const before = record();
            await Promise.all(locks.flatMap((lock) => Array.from({ length: 50 }, () => lock.checkHealth(null))));
            assert.strictEqual(await redis.client.dbsize(), 0);
            await setMaxMemory(redis, 1);
            for (const lock of locks) await assertRejects(lock.checkHealth(null));
            assert.deepEqual(record(), before);
            assert.isEmpty(recorder.traces);
        });

        test('opens a component that has references', async () => {
            const lock = createObservedLock(new TelemetryRecorder(), redis.settings);
            await lock.checkHealth(null);
            assert.isTrue(lock.isOpen());
        });

        test('fails in the grace period', async () => {
            const lock = await openLock({ ...redis.settings, 'options.grace_period': 600_000 });
            assert.match(await assertFailsLikeAcquire(lock, 'CONNECTION_FAILED'), /options\.grace_period/);
        });

        test('fails in an outage and in the hold-off after the restart', async () => {
            const lock = await openLock(redis.settings);
            await redis.kill();
            await assertFailsLikeAcquire(lock, 'CONNECTION_FAILED');
            await redis.restart();
            await waitUntilHealthy(lock);
            assert.isAbove(Number(/uptime_in_seconds:(\d+)/.exec(await redis.client.info('server'))?.[1]), 2);
        });

        test('fails for as long as the server is at maxmemory', async () => {
            const lock = await openLock(redis.settings);
            await setMaxMemory(redis, 1);
            assert.match(await assertFailsLikeAcquire(lock, 'SERVER_REFUSED'), /maxmemory/);
            await setMaxMemory(redis, 0);
            await lock.checkHealth(null);
        });

        test('fails on a read-only replica', async () => {
            const lock = await openLock({ ...redis.settings, 'options.command_timeout': 300 });
            await redis.client.replicaof(redis.host, 1);
            await assertFailsLikeAcquire(lock, 'CONNECTION_FAILED');
        });

        test('checks only connectivity if an ACL denies its key, but fails if it denies a command', async () => {
            await redis.client.acl('SETUSER', 'app', 'on', '>secret', '~key*', '+@all');
            const lock = await openLock({ 'connection.uri': `redis://app:secret@${redis.host}:${redis.port}` });
            await lock.checkHealth(null);
            await redis.client.acl('SETUSER', 'app', '~*', '-time');
            await assertRejects(lock.checkHealth(null), 'SERVER_REFUSED');
            assert.strictEqual(await redis.client.dbsize(), 0);
            await redis.client.acl('SETUSER', 'app', 'resetkeys');
            await redis.kill();
            await assertRejects(lock.checkHealth(null), 'CONNECTION_FAILED');
        });

        test('gives up on a silent server', async () => {
            const lock = await openLock({ ...redis.settings, 'options.command_timeout': 200 });
            redis.pause();
            await assertFailsLikeAcquire(lock, 'CONNECTION_FAILED');
        });
    });

    suite('on a Cluster', () => {
        let cluster: RedisCluster;

        suiteSetup(async () => {
            cluster = await RedisCluster.startForSuite();
        });
        suiteTeardown(() => cluster.stop());

        /** Returns the servers that make the check fail when they are at `maxmemory`. */
        async function findCheckedServers(lock: RedisLock): Promise<RedisServer[]> {
            const checked: RedisServer[] = [];
            for (const server of cluster.servers) {
                afterTest(() => setMaxMemory(server, 0));
                await setMaxMemory(server, 1);
                await lock.checkHealth(null).catch(({ message }: Error) => {
                    assert.match(message, new RegExp(`:${server.port} .*maxmemory`));
                    checked.push(server);
                });
                await setMaxMemory(server, 0);
            }
            return checked;
        }

        for (const prefix of ['app:', 'app:{']) {
            test(`checks every primary that has slots, with the prefix ${prefix}`, async () => {
                const lock = await openLock({ ...cluster.settings, 'options.key_prefix': prefix });
                assert.sameMembers(await findCheckedServers(lock), cluster.servers.slice(0, 3));
            });
        }

        test('checks only the primary of a hash tag in the prefix', async () => {
            const lock = await openLock({ ...cluster.settings, 'options.key_prefix': 'a{b}:' });
            assert.sameMembers(await findCheckedServers(lock), [await cluster.primaryOf('b')]);
        });

        test('checks a primary that has received its only slot since the client connected', async () => {
            const lock = await openLock(cluster.settings);
            await lock.checkHealth(null);
            const spare = cluster.servers[3] ?? assert.fail();
            await cluster.move('key', spare, () => Promise.resolve());
            await setMaxMemory(spare, 1);
            assert.include((await assertRejects(lock.checkHealth(null), 'SERVER_REFUSED')).message, 'maxmemory');
        });
    });
});
