import { createPrivateKey } from 'node:crypto';
import { once } from 'node:events';
import fs, { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createServer } from 'node:tls';
import { assert } from 'chai';
import { Cluster, Redis } from 'ioredis';
import { isTransientError } from '../../../src';
import { assertRejects } from '../../support/assertRejects';
import { createCertificate } from '../../support/certificate';
import { assertAbandonedRequestIsDiscarded, openConnection } from '../../support/connections';
import { afterTest } from '../../support/hooks';
import { openLock, type Settings } from '../../support/locks';
import { recordClients } from '../../support/recordClients';
import { RedisServer } from '../../support/RedisServer';
import { TcpProxy } from '../../support/TcpProxy';
import { openObservedLock, TelemetryRecorder } from '../../support/telemetry';
import { waitFor } from '../../support/waitFor';

/** A server's TLS port is this much higher than its plain port. */
const TLS_PORT_OFFSET = 10_000;

suite('TLS', () => {
    const directory = mkdtempSync(join(tmpdir(), 'redis-lock-tls-'));
    const servers: RedisServer[] = [];
    /** A standalone server, and the client certificate that all servers require. */
    let settings: Settings;
    let sentinelSettings: Settings;
    let clusterSettings: Settings;

    suiteSetup(async () => {
        const [certificate, key] = createCertificate(directory, 'server');
        const files = `tls-cert-file ${certificate}\ntls-key-file ${key}\ntls-ca-cert-file ${certificate}`;
        const start = async (config: string, ...args: string[]): Promise<Settings> => {
            const withTls = (port: number): string => `tls-port ${port + TLS_PORT_OFFSET}\n${files}\n${config}`;
            const server = await RedisServer.startForSuite(args, withTls);
            servers.push(server);
            return { 'connection.host': 'localhost', 'connection.port': server.port + TLS_PORT_OFFSET };
        };
        settings = {
            ...(await start('')),
            'options.tls.ca': certificate,
            'options.tls.cert': certificate,
            'options.tls.key': key,
        };
        sentinelSettings = {
            ...(await start(`sentinel monitor locks 127.0.0.1 ${settings['connection.port']} 1`, '--sentinel')),
            'options.topology': 'sentinel',
            'options.sentinel_name': 'locks',
        };
        clusterSettings = {
            ...(await start('cluster-enabled yes\ntls-cluster yes\ncluster-announce-ip 127.0.0.1')),
            'options.topology': 'cluster',
        };
        await servers[2]?.client.cluster('ADDSLOTS', ...Array.from({ length: 16_384 }, (_, slot) => slot));
    });

    suiteTeardown(async () => {
        await Promise.all(servers.map((server) => server.stop()));
        rmSync(directory, { recursive: true });
    });

    const BY_ADDRESS = { 'connection.host': '127.0.0.1', 'options.tls.servername': 'redis.example' };

    for (const [description, overrides] of [
        ['PEM files', () => ({})],
        ['PEM text', () => ({ 'options.tls.key': readFileSync(String(settings['options.tls.key']), 'utf8') })],
        ['a valkeys URI', () => ({ 'connection.uri': `valkeys://localhost:${settings['connection.port']}` })],
        ['a rediss URI', () => ({ 'connection.uri': `rediss://localhost:${settings['connection.port']}` })],
        ['an explicit server name', () => BY_ADDRESS],
        ['verification turned off', () => ({ 'options.tls.ca': null, 'options.tls.reject_unauthorized': false })],
        ['a Sentinel that announces an IP address', () => sentinelSettings],
        ['a Sentinel and an explicit server name', () => ({ ...sentinelSettings, ...BY_ADDRESS })],
        ['a Cluster that announces IP addresses', () => clusterSettings],
        ['a Cluster and an explicit server name', () => ({ ...clusterSettings, ...BY_ADDRESS })],
    ] as const) {
        test(`hands a lock to a waiter with ${description}`, async () => {
            const lock = await openLock({ ...settings, ...overrides() });
            const lease = await lock.acquire(null, 'key');
            const nextLease = lock.acquire(null, 'key');
            await waitFor(async () => {
                const channels = await Promise.all(
                    servers.map(({ client }) => client.pubsub('CHANNELS').catch(String)),
                );
                return channels.join().includes('redis-lock:');
            });
            await lease.release();
            assert.isTrue(await (await nextLease).release());
        });
    }

    for (const [description, settingsFor] of [
        ['?tls=true', (port: number) => ({ 'connection.uri': `redis://:secret@localhost:${port}?tls=true` })],
        ['?ssl=true', (port: number) => ({ 'connection.uri': `redis://:secret@localhost:${port}?ssl=true` })],
        ['connection.tls', (port: number) => ({ 'connection.port': port, 'connection.tls': true })],
        ['connection.ssl', (port: number) => ({ 'connection.port': port, 'connection.ssl': true })],
        ['connection.protocol', (port: number) => ({ 'connection.port': port, 'connection.protocol': 'rediss' })],
        ['a Cluster', (port: number) => ({ port, tls: true, 'options.topology': 'cluster' })],
        [
            'a Sentinel',
            (port: number) => ({ port, tls: true, 'options.topology': 'sentinel', 'options.sentinel_name': 'locks' }),
        ],
    ] as const) {
        test(`starts a handshake with the host name as SNI for ${description}`, async () => {
            const serverNames = new Set<string>();
            const server = createServer({
                SNICallback: (name, callback) => {
                    serverNames.add(name);
                    callback(new Error('The test needs only the name'));
                },
            });
            await once(server.listen(0, '127.0.0.1'), 'listening');
            afterTest(() => server.close());
            openLock(settingsFor((server.address() as AddressInfo).port)).catch(() => undefined);
            await waitFor(() => [...serverNames].join(), 'localhost');
        });
    }

    for (const [description, overrides, message] of [
        [
            'an unknown CA',
            () => ({ 'options.tls.ca': createCertificate(directory, 'other')[0] }),
            /certificate.*options\.tls/,
        ],
        ['a wrong server name', () => ({ 'options.tls.servername': 'other.example' }), /certificate.*other\.example/],
        [
            'a Cluster certificate that does not match',
            () => ({ ...clusterSettings, 'connection.host': '127.0.0.1' }),
            /certificate.*options\.tls/,
        ],
        ['a missing client certificate', () => ({ 'options.tls.cert': null, 'options.tls.key': null }), /tls/i],
        [
            'a port without TLS',
            () => ({ 'connection.port': servers[0]?.port ?? 0, 'options.connect_timeout': 500 }),
            /TLS/,
        ],
        [
            'a Sentinel without TLS',
            // The Sentinel gets half of this time, so its own timeout becomes the cause of the error.
            () => ({ ...sentinelSettings, 'connection.port': servers[1]?.port ?? 0, 'options.connect_timeout': 2000 }),
            /check whether the server expects TLS/,
        ],
    ] as const) {
        test(`open explains ${description}`, async () => {
            const error = await assertRejects(openLock({ ...settings, ...overrides() }), 'CONNECTION_FAILED');
            assert.match(error.message, message);
        });
    }

    const pemOf = (name: string): string => readFileSync(String(settings[`options.tls.${name}`]), 'utf8');

    test("a node that is no seed gets TLS if any seed of an application's Cluster has it", async () => {
        const tls = { ca: pemOf('ca'), cert: pemOf('cert'), key: pemOf('key'), servername: 'localhost' };
        // The first seed is dead. The node announces its IP address, which the client cannot match to the second.
        const seeds = [{ port: 1 }, { host: 'localhost', port: Number(clusterSettings['connection.port']), tls }];
        const original = new Cluster(seeds, { lazyConnect: true, dnsLookup: (name, done) => done(null, name) });
        const lock = await openLock({ 'options.connect_timeout': 20_000 }, original);
        assert.isTrue(await (await lock.acquire(null, 'key')).release());
    });

    test('PEM text is never opened as a file', async () => {
        const [key, original] = [pemOf('key'), fs.readFileSync];
        const paths: unknown[] = [];
        afterTest(() => (fs.readFileSync = original));
        fs.readFileSync = ((...args: Parameters<typeof original>) => {
            paths.push(args[0]);
            return original(...args);
        }) as typeof original;
        await openLock({ ...settings, 'options.tls.key': key });
        assert.include(paths, settings['options.tls.cert']);
        assert.notInclude(paths.join(), 'PRIVATE KEY');
    });

    function writePem(text: string): string {
        const file = join(directory, 'faulty.pem');
        writeFileSync(file, text);
        return file;
    }

    const ENCRYPTION = { type: 'pkcs8', format: 'pem', cipher: 'aes-256-cbc', passphrase: 'secret' } as const;

    for (const [description, name, pem] of [
        ['an encrypted key', 'key', () => String(createPrivateKey(pemOf('key')).export(ENCRYPTION))],
        ['a key with escaped line breaks', 'key', () => pemOf('key').replaceAll('\n', '\\n')],
        ['a certificate in place of the key', 'key', () => pemOf('cert')],
        ['a key in place of the certificate', 'cert', () => pemOf('key')],
    ] as const) {
        test(`open rejects ${description}, as text and as a file`, async () => {
            const option = `options.tls.${name}`;
            for (const value of [pem(), writePem(pem())]) {
                const error = await assertRejects(openLock({ ...settings, [option]: value }), 'BAD_OPTION');
                assert.include(error.message, option);
                assert.notInclude(JSON.stringify(error) + error.message, pem().slice(45, 70));
            }
        });
    }

    test('a combined file that has only its certificate so far is a transient failure', async () => {
        const file = writePem(pemOf('cert'));
        const overrides = { 'options.tls.cert': file, 'options.tls.key': file, 'options.connect_timeout': 200 };
        assert.isTrue(isTransientError(await assertRejects(openLock({ ...settings, ...overrides }))));
    });

    test('a half-written key file is a transient failure', async () => {
        const overrides = { 'options.tls.key': writePem(pemOf('key').slice(0, 100)), 'options.connect_timeout': 200 };
        assert.isTrue(isTransientError(await assertRejects(openLock({ ...settings, ...overrides }))));
    });

    test('a second error on a socket, as after a TLS alert, is not an uncaught exception', async () => {
        const original = new Redis({ port: servers[0]?.port ?? 0, lazyConnect: true });
        const clients = recordClients(original);
        await openLock({}, original);
        const client = clients[0] ?? assert.fail();
        const { stream } = client;
        stream.emit('error', new Error('tlsv13 alert certificate required'));
        assert.doesNotThrow(() => stream.emit('error', new Error('read ECONNRESET')));
    });

    for (const [topology, overrides, serverIndex] of [
        ['a standalone server', () => ({}), 0],
        ['a Sentinel-managed primary', () => sentinelSettings, 0],
        ['a Cluster', () => clusterSettings, 2],
    ] as const) {
        test(`a request to ${topology} that was given up never arrives`, async () => {
            const { connection } = await openConnection({ ...settings, ...overrides() });
            const server = servers[serverIndex] as RedisServer;
            await assertAbandonedRequestIsDiscarded(connection, server, () => connection.close());
        });
    }

    test('a runtime that hides the TCP connection of a TLS socket, as Bun does, works with one warning', async () => {
        const { client } = servers[0] as RedisServer;
        await client.ping();
        const tcpPrototype = Object.getPrototypeOf(Reflect.get(client.stream, '_handle')) as { reset: unknown };
        const { reset } = tcpPrototype;
        tcpPrototype.reset = undefined;
        afterTest(() => (tcpPrototype.reset = reset));
        const recorder = new TelemetryRecorder();
        const lock = await openObservedLock(recorder, settings);
        await client.call('client', 'kill', 'type', 'normal');
        await lock.withLock(null, 'without-reset', () => undefined);
        await lock.close(null);
        await waitFor(async () => (await client.info('clients')).includes('connected_clients:1\r'));
        assert.lengthOf(recorder.linesMatching(/^warn .*cannot reset a TLS connection/), 1);
    });

    for (const usesSentinelTls of [true, false]) {
        test(`an application's client reaches a TLS primary ${usesSentinelTls ? 'with' : 'without'} sentinelTLS`, async () => {
            const [cert, key] = ['cert', 'key'].map((name) => readFileSync(String(settings[`options.tls.${name}`])));
            const tls = { ca: cert, cert, key, servername: 'redis.example' };
            const { host, port } = servers[1] as RedisServer;
            const client = new Redis({
                sentinels: [{ host, port: usesSentinelTls ? port + TLS_PORT_OFFSET : port }],
                sentinelTLS: usesSentinelTls ? tls : undefined,
                name: 'locks',
                enableTLSForSentinelMode: true,
                tls,
                lazyConnect: true,
            });
            await (await openLock({}, client)).checkHealth(null);
        });
    }

    test("an application's Cluster reaches its seed at tls.host, also during an outage", async () => {
        const [cert, key] = ['cert', 'key'].map((name) => readFileSync(String(settings[`options.tls.${name}`])));
        const port = Number(clusterSettings['connection.port']);
        const [seed, node] = await Promise.all([TcpProxy.start(port), TcpProxy.start(port)]);
        const client = new Cluster([{ host: 'seed.invalid', port: seed.port }], {
            lazyConnect: true,
            dnsLookup: (name, done) => done(null, name),
            natMap: () => ({ host: node.host, port: node.port }),
            redisOptions: { tls: { ca: cert, cert, key, host: seed.host, servername: 'redis.example' } },
        });
        await openLock({}, client);
        const { connectionCount } = seed;
        node.redirect(1);
        node.disconnect();
        await waitFor(() => seed.connectionCount > connectionCount);
    });

    test('open suggests TLS when a plain connection reaches a TLS port', async () => {
        const plain = { 'connection.port': settings['connection.port'] ?? 0, 'options.connect_timeout': 500 };
        assert.match((await assertRejects(openLock(plain), 'CONNECTION_FAILED')).message, /TLS/);
    });

    test('reconnects with renewed certificate files', async () => {
        const lock = await openLock({ ...settings, ...sentinelSettings });
        createCertificate(directory, 'server');
        for (const server of servers.slice(0, 2)) await server.restart();
        await waitFor(() => lock.tryAcquireLock(null, 'key', 30_000).catch(() => false));
    });
});
