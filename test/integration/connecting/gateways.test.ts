import { assert } from 'chai';
import { defineScript } from '../../../src/connect/Script';
import { assertRejects } from '../../support/assertRejects';
import { APPEND, openConnection } from '../../support/connections';
import { openLock } from '../../support/locks';
import { RedisServer } from '../../support/RedisServer';
import { TcpProxy } from '../../support/TcpProxy';
import { captureProcessWarnings } from '../../support/telemetry';
import { WaiterGroup } from '../../support/WaiterGroup';
import { waitFor } from '../../support/waitFor';

/** Long enough that a call which waits for it fails the test, and that a busy machine never reaches it. */
const LONG_COMMAND_TIMEOUT = { 'options.command_timeout': 600_000 };

suite('Behind a gateway or load balancer', () => {
    let primary: RedisServer;
    let gateway: TcpProxy;
    let sharedServer: RedisServer;

    suiteSetup(async () => {
        sharedServer = await RedisServer.startForSuite();
    });
    suiteTeardown(() => sharedServer.stop());

    setup(async () => {
        primary = await RedisServer.start(['--repl-diskless-sync-delay', '0']);
        gateway = await TcpProxy.start(primary.port);
    });

    /** After losing its connection, a lock client takes no lock from a server that has only just started. */
    async function longRunningServer(): Promise<RedisServer> {
        await waitFor(async () => /uptime_in_seconds:([4-9]|\d\d)/.test(await sharedServer.client.info('server')));
        await sharedServer.client.flushall();
        return sharedServer;
    }

    async function startReplica(): Promise<RedisServer> {
        const replica = await RedisServer.start(['--replicaof', primary.host, String(primary.port)]);
        await primary.waitForReplica();
        return replica;
    }

    suite('when a connection is reset', () => {
        test('tryAcquireLock succeeds on a new connection', async () => {
            gateway.redirect((await longRunningServer()).port);
            const lock = await openLock({ ...gateway.settings, ...LONG_COMMAND_TIMEOUT });
            gateway.resetOnNext('request');
            assert.isTrue(await lock.tryAcquireLock(null, 'key', 30_000));
        });

        test('tryAcquire recognizes its own grant if only the reply was lost', async () => {
            const server = await longRunningServer();
            gateway.redirect(server.port);
            const lock = await openLock({ ...gateway.settings, ...LONG_COMMAND_TIMEOUT });
            await lock.tryAcquire(null, 'loads-the-script');
            gateway.resetOnNext('reply');
            const lease = await lock.tryAcquire(null, 'key');
            assert.strictEqual(await server.client.get('key'), lease?.holderId);
        });

        test('calls that fail together are resent in call order', async () => {
            const { connection } = await openConnection({ ...gateway.settings, ...LONG_COMMAND_TIMEOUT });
            await connection.run(APPEND, ['list'], ['a']);
            gateway.resetOnNext('request');
            await Promise.all(['b', 'c', 'd'].map((value) => connection.run(APPEND, ['list'], [value])));
            assert.deepEqual(await primary.client.lrange('list', 0, -1), ['a', 'b', 'c', 'd']);
        });

        test('a script that is not repeatable is not resent', async () => {
            const { connection } = await openConnection(gateway.settings);
            const script = defineScript(APPEND.text, { hasIdempotentReply: false });
            await connection.run(script, ['list'], ['a']);
            gateway.resetOnNext('reply');
            await assertRejects(connection.run(script, ['list'], ['b']), 'CONNECTION_FAILED');
            assert.deepEqual(await primary.client.lrange('list', 0, -1), ['a', 'b']);
        });

        test('a call fails without waiting for command_timeout if the backend is down', async () => {
            const { connection } = await openConnection({ ...gateway.settings, ...LONG_COMMAND_TIMEOUT });
            gateway.redirect(1);
            gateway.resetOnNext('request');
            const error = await assertRejects(connection.run(APPEND, ['list'], ['a']), 'CONNECTION_FAILED');
            assert.include(error.message, `${gateway.host}:${gateway.port}`);
        });
    });

    suite('when the subscriber is routed to another server', () => {
        test('waiters whose subscriber is on a replica are served in FIFO order', async () => {
            const replica = await startReplica();
            const locks = [await openLock(primary.settings), await openLock(gateway.settings)] as const;
            gateway.redirect(replica.port);
            const waiters = await WaiterGroup.enqueue(locks, 'key', 6);
            await waiters.drain();
            waiters.assertFifo();
        });

        for (const [description, startServer, isSubscribed, isCounted] of [
            ['the primary', () => primary, true, true],
            ['a replica', startReplica, true, false],
            ['an unrelated server', () => RedisServer.start(), false, false],
        ] as const) {
            test(`the connection knows whether messages arrive and are counted on ${description}`, async () => {
                const server = await startServer();
                const { connection } = await openConnection(gateway.settings);
                gateway.redirect(server.port);
                await connection.subscribe('channel', () => undefined);
                await waitFor(() => connection.isSubscribed, isSubscribed);
                assert.strictEqual(connection.isLivenessDetectable, isCounted);
            });
        }

        test('a subscriber leaves a demoted primary that replicates nothing', async () => {
            const { connection } = await openConnection({ ...gateway.settings, ...LONG_COMMAND_TIMEOUT });
            await connection.subscribe('channel', () => undefined);
            await primary.client.replicaof('127.0.0.1', 1);
            gateway.redirect((await RedisServer.start()).port);
            await connection.run(APPEND, ['list'], ['a']);
            await waitFor(() => connection.isLivenessDetectable);
        });

        test('a subscriber leaves an unrelated server although the command connection has not moved', async () => {
            const { connection } = await openConnection(gateway.settings);
            gateway.redirect((await RedisServer.start()).port);
            await connection.subscribe('channel', () => undefined);
            await waitFor(() => connection.hasSubscriptionFailed);
            gateway.redirect(primary.port);
            await waitFor(() => connection.isLivenessDetectable);
        });

        test('a subscriber that stays on a demoted primary is no longer considered counted', async () => {
            const { connection } = await openConnection({ ...gateway.settings, ...LONG_COMMAND_TIMEOUT });
            await connection.subscribe('channel', () => undefined);
            const successor = await RedisServer.start();
            await primary.client.replicaof(successor.host, successor.port);
            gateway.redirect(successor.port);
            await connection.run(APPEND, ['list'], ['a']);
            assert.isFalse(connection.isLivenessDetectable);
        });
    });

    suite('when the primary is demoted', () => {
        test('a call follows the address to the new primary', async () => {
            const successor = await longRunningServer();
            const lock = await openLock({ ...gateway.settings, ...LONG_COMMAND_TIMEOUT });
            await primary.client.replicaof('127.0.0.1', 1);
            gateway.redirect(successor.port);
            const lease = await lock.tryAcquire(null, 'key');
            assert.strictEqual(await successor.client.get('key'), lease?.holderId);
        });

        test('reconnects back off until command_timeout, and the error names the cause', async () => {
            const { connection } = await openConnection({ ...gateway.settings, 'options.command_timeout': 2000 });
            await primary.client.replicaof('127.0.0.1', 1);
            const startedAt = performance.now();
            const error = await assertRejects(connection.run(APPEND, ['list'], ['a']), 'CONNECTION_FAILED');
            assert.match(error.message, /READONLY.*must lead to the primary/);
            // Five short delays, and then at least 500 ms each.
            assert.isAtMost(gateway.connectionCount, 7 + (performance.now() - startedAt) / 500);
        });

        test('many rejected calls cause no listener leak warning', async () => {
            const warnings = captureProcessWarnings();
            const successor = await RedisServer.start();
            const { connection } = await openConnection({ ...gateway.settings, ...LONG_COMMAND_TIMEOUT });
            await connection.run(APPEND, ['loads-the-script'], ['a']);
            await primary.client.replicaof('127.0.0.1', 1);
            gateway.redirect(successor.port);
            await Promise.all(Array.from({ length: 30 }, (_, index) => connection.run(APPEND, [`${index}`], ['a'])));
            assert.isEmpty(warnings);
        });

        test('the listener hears of one outage, however many reconnects it takes', async () => {
            const { connection, events } = await openConnection({ ...gateway.settings, ...LONG_COMMAND_TIMEOUT });
            await primary.client.replicaof('127.0.0.1', 1);
            const call = connection.run(APPEND, ['list'], ['a']);
            await waitFor(() => gateway.connectionCount > 3);
            assert.deepEqual(events, ['lost']);
            await primary.client.replicaof('NO', 'ONE');
            await call;
            await waitFor(() => events.join(), 'lost,restored');
        });
    });

    test('never falls back to database 0 if the new backend lacks the configured database', async () => {
        const { connection } = await openConnection({
            ...gateway.settings,
            ...LONG_COMMAND_TIMEOUT,
            'options.db_num': 5,
        });
        const successor = await RedisServer.start(['--databases', '1']);
        gateway.redirect(successor.port);
        gateway.resetOnNext('request');
        assert.match(
            (await assertRejects(connection.run(APPEND, ['list'], ['a']))).message,
            /DB index.*options\.db_num/,
        );
        assert.strictEqual(await successor.client.dbsize(), 0);
    });

    test('finds a Cluster through its seed after every node has changed its address', async () => {
        const startNode = (): Promise<RedisServer> =>
            RedisServer.start([], 'cluster-enabled yes\ncluster-announce-ip 127.0.0.1');
        const [oldPrimary, oldReplica, newPrimary] = [await startNode(), await startNode(), await startNode()];
        for (const { client } of [oldPrimary, newPrimary]) {
            await client.cluster('ADDSLOTS', ...Array.from({ length: 16_384 }, (_, slot) => slot));
            await client.config('SET', 'repl-diskless-sync-delay', '0');
        }
        await oldReplica.client.cluster('MEET', oldPrimary.host, oldPrimary.port);
        const primaryId = await oldPrimary.client.cluster('MYID');
        await waitFor(() => oldReplica.client.cluster('REPLICATE', primaryId).catch(() => false));
        await waitFor(() => oldPrimary.client.incr('offset').catch(() => false));
        await oldPrimary.waitForReplica();
        await waitFor(async () => (await oldPrimary.client.cluster('SLOTS'))[0]?.length, 4);

        gateway.redirect(oldPrimary.port);
        const lock = await openLock({ ...gateway.settings, 'options.topology': 'cluster' });
        await Promise.all([oldPrimary.kill(), oldReplica.kill()]);
        gateway.redirect(newPrimary.port);
        await lock.acquire(null, 'key', { timeout: 20_000 });
        assert.strictEqual(await newPrimary.client.exists('key'), 1);
    });
});
