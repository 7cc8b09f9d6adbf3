import { assert } from 'chai';
import { isTransientError } from '../../../src';
import { runCli, writeConfig } from '../../cli/Cli';
import { assertPollsEvery } from '../../support/assertPollsEvery';
import { assertRejects } from '../../support/assertRejects';
import { openConnection } from '../../support/connections';
import { openLock, type Settings } from '../../support/locks';
import { RedisServer } from '../../support/RedisServer';
import { startShardingProxy } from '../../support/shardingProxy';
import { TcpProxy } from '../../support/TcpProxy';
import { openObservedLock, TelemetryRecorder } from '../../support/telemetry';
import { WaiterGroup } from '../../support/WaiterGroup';
import { waitFor } from '../../support/waitFor';

const MISSING_NOTIFICATIONS = /^warn .*No notifications arrive from Redis at 127.* poll instead/;
const FAST_POLLS = { 'options.retry_timeout': 10 };
/** An `open` that waits for it fails the test. */
const LONG_CONNECT_TIMEOUT = { 'options.connect_timeout': 600_000 };

suite('A server that restricts scripts', () => {
    /** Returns the warnings of a client whose waiters have polled often. */
    async function warningsAfterPolling(settings: Settings, server: RedisServer): Promise<string[]> {
        const recorder = new TelemetryRecorder();
        const lock = await openObservedLock(recorder, { ...settings, ...FAST_POLLS });
        const waiters = await WaiterGroup.enqueue([lock], 'key', 3);
        await waitFor(() => recorder.warnings.length);
        await assertPollsEvery(FAST_POLLS['options.retry_timeout']);
        // Waiters that expect notifications would need over a minute for these.
        const callsBefore = await server.scriptCalls();
        await waitFor(async () => (await server.scriptCalls()) > callsBefore + 100);
        await waiters.drain();
        waiters.assertFifo();
        return recorder.linesMatching(/^warn/);
    }

    function assertWarnedOnce(warnings: readonly string[]): void {
        assert.lengthOf(warnings, 1);
        assert.match(warnings.join(), MISSING_NOTIFICATIONS);
    }

    suite('in a Cluster whose scripts cannot publish', () => {
        let server: RedisServer;
        let settings: Settings;

        suiteSetup(async () => {
            const config = 'cluster-enabled yes\ncluster-announce-ip 127.0.0.1\nrename-command PUBLISH ""';
            server = await RedisServer.startForSuite([], config);
            settings = { ...server.settings, 'options.topology': 'cluster' };
            await server.client.cluster('ADDSLOTS', ...Array.from({ length: 16_384 }, (_, slot) => slot));
            await waitFor(async () => (await server.client.cluster('INFO')).includes('cluster_state:ok'));
        });
        suiteTeardown(() => server.stop());

        test('waiters poll in FIFO order, with one warning', async () => {
            assertWarnedOnce(await warningsAfterPolling(settings, server));
        });

        test('doctor says that waiters poll', async () => {
            const lock = { descriptor: 'pip-services:lock:redis:default:1.0', ...settings };
            const { stdout } = await runCli(['doctor', '--config', writeConfig(JSON.stringify([lock]))]);
            assert.match(stdout, /^warning +notifications .* poll .*\n +Fix: .*PUBLISH in scripts/m);
        });
    });

    test('waiters poll with one warning if a proxy closes the connection on SUBSCRIBE', async () => {
        const server = await RedisServer.start();
        assertWarnedOnce(await warningsAfterPolling(await startShardingProxy([server]), server));
    });

    test('a test message that is counted but never arrives confirms nothing', async () => {
        const [server, unrelated] = [await RedisServer.start(), await RedisServer.start()];
        const proxy = await TcpProxy.start(server.port);
        const { connection } = await openConnection(proxy.settings);
        await server.client.psubscribe('*');
        proxy.redirect(unrelated.port);
        await connection.subscribe('channel', () => undefined);
        await waitFor(() => connection.hasSubscriptionFailed);
        assert.isFalse(connection.isSubscribed);
    });

    test('the subscription is confirmed once scripts may publish again', async () => {
        const server = await RedisServer.start();
        await server.client.call('acl', 'setuser', 'default', '-publish');
        const { connection } = await openConnection(server.settings);
        await connection.subscribe('channel', () => undefined);
        assert.isFalse(connection.isSubscribed);
        await server.client.call('acl', 'setuser', 'default', '+publish');
        await waitFor(() => connection.isLivenessDetectable);
    });

    test('a server that is still loading is not taken for one without notifications', async () => {
        const proxy = await TcpProxy.start((await RedisServer.start()).port);
        const { connection } = await openConnection(proxy.settings);
        proxy.rejectScripts('LOADING Redis is loading the dataset in memory');
        await connection.subscribe('channel', () => undefined);
        await waitFor(() => proxy.rejectedScripts > 3);
        assert.isFalse(connection.hasSubscriptionFailed);
    });

    suite('open fails at once, and names the requirement', () => {
        async function assertRefused(settings: Settings, remedy: RegExp): Promise<void> {
            const error = await assertRejects(openLock({ ...settings, ...LONG_CONNECT_TIMEOUT }), 'SERVER_REFUSED');
            assert.match(error.message, remedy);
            assert.isFalse(isTransientError(error));
        }

        test('if TIME is disabled', async () => {
            const server = await RedisServer.start([], 'rename-command TIME ""');
            await assertRefused(server.settings, /must allow TIME in scripts/);
        });

        test('if an ACL denies TIME', async () => {
            const server = await RedisServer.start();
            await server.client.call('acl', 'setuser', 'default', '-time');
            await assertRefused(server.settings, /\btime\b.*ACL permissions/i);
        });

        test('if an ACL denies scripts to a user whose name contains "key"', async () => {
            const server = await RedisServer.start();
            await server.client.call(
                'acl',
                'setuser',
                'api-key-service',
                'on',
                '>secret',
                '~*',
                '+@all',
                '-@scripting',
            );
            const credential = { 'credential.username': 'api-key-service', 'credential.password': 'secret' };
            await assertRefused({ ...server.settings, ...credential }, /ACL permissions/);
        });

        for (const [reply, remedy] of [
            ['ERR This Redis command is not allowed from script', /must allow TIME in scripts/],
            ['ERR bad lua script for redis cluster, keys must come from the KEYS array', /script_check_enable to 0/],
        ] as const) {
            test(`for "${reply}"`, async () => {
                const proxy = await TcpProxy.start((await RedisServer.start()).port);
                proxy.rejectScripts(reply);
                await assertRefused(proxy.settings, remedy);
            });
        }
    });

    test('open refers to the requirements after retrying an unknown refusal', async () => {
        const proxy = await TcpProxy.start((await RedisServer.start()).port);
        proxy.rejectScripts('ERR operation denied');
        const opening = openLock({ ...proxy.settings, 'options.connect_timeout': 1000 });
        assert.match((await assertRejects(opening, 'SERVER_REFUSED')).message, /denied.*TIME.*server requirements/);
    });
});
