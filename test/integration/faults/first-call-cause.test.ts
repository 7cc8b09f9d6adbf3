import { inspect } from 'node:util';
import { assert } from 'chai';
import type { ApplicationException } from 'pip-services4-commons-node';
import { References } from 'pip-services4-components-node';
import type { RedisLock } from '../../../src';
import { MIN_ROUND_INTERVAL_MS } from '../../../src/connect/ioredis/cluster/RefreshLoop';
import { assertRejects } from '../../support/assertRejects';
import { connectionSettings, createLock, type Settings } from '../../support/locks';
import { RedisServer } from '../../support/RedisServer';
import { realTime, stubTime } from '../../support/stubTime';
import { TcpProxy } from '../../support/TcpProxy';
import { waitFor } from '../../support/waitFor';

const CLOSED_PORTS = [1, 2, 3];
const PASSWORD = 'secret-password';
const NO_REPLY = /did not reply within the timeout of the call/;
/** Too long to pass during a test. */
const LONG_MS = 600_000;

suite('A call that times out while its client is opening', () => {
    /** Creates a client that connects at its first call, and keeps trying for the whole test. */
    function clientOf(topology: string, ports: readonly number[], settings: Settings = {}): RedisLock {
        const servers = ports.slice(0, topology === 'redlock' ? 3 : 1).map((port) => ({ host: '127.0.0.1', port }));
        const lock = createLock({
            ...connectionSettings(servers),
            'credential.password': PASSWORD,
            'options.topology': topology,
            'options.connect_timeout': LONG_MS,
            ...(topology === 'sentinel' && { 'options.sentinel_name': 'locks' }),
            ...settings,
        });
        lock.setReferences(new References());
        return lock;
    }

    function timeOut(lock: RedisLock): Promise<ApplicationException> {
        return assertRejects(lock.acquire(null, 'key', { timeout: 1 }));
    }

    /** On a slow machine, a call can time out before the client has met the failure, so further calls follow. */
    async function firstExplainedError(call: () => Promise<ApplicationException>): Promise<ApplicationException> {
        await waitFor(async () => !NO_REPLY.test((await call()).message), true, 500);
        return call();
    }

    /** Each of these proxies accepts a connection and closes it, as a server that expects TLS does. */
    function startClosingProxies(): Promise<TcpProxy[]> {
        return Promise.all(CLOSED_PORTS.map((port) => TcpProxy.start(port)));
    }

    async function startSilentProxy(): Promise<TcpProxy> {
        const proxy = await TcpProxy.start((await RedisServer.start()).port);
        proxy.partition();
        return proxy;
    }

    for (const topology of ['standalone', 'sentinel', 'cluster', 'redlock']) {
        test(`names a refused connection, with the code that open gives (${topology})`, async () => {
            const lock = clientOf(topology, CLOSED_PORTS);
            const error = await firstExplainedError(() => timeOut(lock));
            assert.include(error.message, 'ECONNREFUSED');
            assert.strictEqual(error.code, topology === 'redlock' ? 'NO_QUORUM' : 'CONNECTION_FAILED');
            assert.notInclude(inspect(error, { depth: null }), PASSWORD);
        });

        test(`suggests TLS if the server closes the connection (${topology})`, async () => {
            const ports = (await startClosingProxies()).map(({ port }) => port);
            const lock = clientOf(topology, ports);
            assert.include((await firstExplainedError(() => timeOut(lock))).message, 'expects TLS');
        });
    }

    test('names the cause if the timeout is the retry budget of acquireLock', async () => {
        const lock = clientOf('standalone', CLOSED_PORTS, { 'options.retry_timeout': 1 });
        const error = await firstExplainedError(() => assertRejects(lock.acquireLock(null, 'key', 1000)));
        assert.include(error.message, 'ECONNREFUSED');
    });

    test('names the cause before a Cluster client has asked its seeds a second time', async () => {
        stubTime({
            sleep: (delay, signal) => realTime.sleep(delay === MIN_ROUND_INTERVAL_MS ? LONG_MS : delay, signal),
        });
        const lock = clientOf('cluster', CLOSED_PORTS);
        assert.include((await firstExplainedError(() => timeOut(lock))).message, 'ECONNREFUSED');
    });

    test('says that a silent server did not reply, even after command_timeout', async () => {
        const proxy = await startSilentProxy();
        const lock = clientOf('standalone', [proxy.port], { 'options.command_timeout': 20 });
        await timeOut(lock);
        await waitFor(() => proxy.connectionCount > 2);
        assert.match((await timeOut(lock)).message, NO_REPLY);
    });

    test('does not blame a minority of the Redlock nodes', async () => {
        const [closing, silent, otherSilent] = [
            await TcpProxy.start(1),
            await startSilentProxy(),
            await startSilentProxy(),
        ];
        const lock = clientOf('redlock', [closing.port, silent.port, otherSilent.port]);
        await timeOut(lock);
        await waitFor(() => closing.connectionCount > 2);
        assert.match((await timeOut(lock)).message, NO_REPLY);
    });

    test('does not name a failure that the client has overcome', async () => {
        const redis = await RedisServer.start(['--requirepass', PASSWORD]);
        const proxy = await TcpProxy.start(1);
        const settings = { 'options.replicas': 1, 'options.command_timeout': LONG_MS };
        const lock = clientOf('standalone', [proxy.port], settings);
        await firstExplainedError(() => timeOut(lock));
        // The client tests WAIT after it has connected, and is still opening meanwhile.
        proxy.partitionAfter('\r\nwait\r\n');
        proxy.redirect(redis.port);
        await waitFor(async () => NO_REPLY.test((await timeOut(lock)).message), true, 500);
    });

    test('prefers the current failure to that of an earlier attempt to open', async () => {
        const proxy = await TcpProxy.start(1);
        const lock = clientOf('standalone', [proxy.port]);
        const connectTimeouts: (() => void)[] = [];
        /** The call starts one timer for each attempt to open. */
        const callTimeouts: (() => void)[] = [];
        stubTime({
            waitAtMost: (promise, limit) => {
                if (limit !== LONG_MS) return realTime.waitAtMost(promise, limit);
                const timeout = new Promise<undefined>((resolve) => connectTimeouts.push(() => resolve(undefined)));
                return Promise.race([promise, timeout]);
            },
            startTimer: (delay, action) => {
                if (delay > LONG_MS && delay <= 2 * LONG_MS) callTimeouts.push(action);
                return realTime.startTimer(delay, action);
            },
        });
        const failing = assertRejects(lock.acquire(null, 'key', { timeout: 2 * LONG_MS }));
        await waitFor(() => proxy.connectionCount > 1);
        for (const elapse of connectTimeouts) elapse();
        await waitFor(() => callTimeouts.length, 2);
        await proxy.stop();
        await waitFor(async () => (await timeOut(lock)).message.includes('ECONNREFUSED'), true, 500);
        callTimeouts[1]?.();
        assert.include((await failing).message, 'ECONNREFUSED');
    });
});
