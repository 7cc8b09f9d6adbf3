import { assert } from 'chai';
import { Descriptor, References } from 'pip-services4-components-node';
import type { RedisLock } from '../../../src';
import type { LookupService } from '../../../src/errors';
import { yieldToEventLoop } from '../../../src/util/time';
import { assertRejects } from '../../support/assertRejects';
import { Gate } from '../../support/eventLoop';
import { afterTest } from '../../support/hooks';
import { createLock, type Settings } from '../../support/locks';
import { RedisCluster } from '../../support/RedisCluster';
import { RedisServer } from '../../support/RedisServer';
import { RemoteStore } from '../../support/RemoteStore';
import { realTime, stubTime } from '../../support/stubTime';
import { TelemetryRecorder } from '../../support/telemetry';
import { waitFor } from '../../support/waitFor';

const TOPOLOGIES = {
    standalone: {},
    sentinel: { 'options.sentinel_name': 'locks' },
    cluster: {},
    redlock: { 'options.grace_period': 0 },
};

type Topology = keyof typeof TOPOLOGIES;

const ALL_TOPOLOGIES = Object.keys(TOPOLOGIES) as Topology[];

const LONG_TTL_MS = 600_000;

/** Each service, with the code of the error for its empty answer. */
const SERVICES = [
    ['discovery service', 'NO_CONNECTION'],
    ['credential store', 'NO_CREDENTIAL'],
] as const;

suite('Lookups in components that open, close and fail', () => {
    let primary: RedisServer;
    let successor: RedisServer;
    let sentinel: RedisServer;
    /** Every server that can store locks. */
    let servers: RedisServer[];
    let seeds: Record<Topology, readonly RedisServer[]>;
    let stores: Record<LookupService, RemoteStore>;
    let recorder: TelemetryRecorder;

    suiteSetup(async () => {
        const cluster = await RedisCluster.startForSuite();
        [primary, successor] = [await RedisServer.startForSuite(), await RedisServer.startForSuite()];
        sentinel = await RedisServer.startForSuite(
            ['--sentinel'],
            `sentinel monitor locks 127.0.0.1 ${primary.port} 1`,
        );
        const redlock = [primary, successor, await RedisServer.startForSuite()];
        servers = [...redlock, ...cluster.servers];
        seeds = { standalone: [primary], sentinel: [sentinel], cluster: cluster.servers, redlock };
    });

    suiteTeardown(() => Promise.all([sentinel, ...servers].map((server) => server.stop())));

    setup(async () => {
        afterTest(() => Promise.all(servers.map(({ client }) => client.flushall())));
        recorder = new TelemetryRecorder();
        stores = { 'discovery service': new RemoteStore(), 'credential store': new RemoteStore() };
        for (const store of Object.values(stores)) await store.open();
        await setPassword('first-secret');
    });

    function setAddresses(addresses: readonly RedisServer[]): void {
        stores['discovery service'].entries.set(
            'redis',
            addresses.map(({ host, port }) => ({ host, port })),
        );
    }

    /** Changes the password on the servers and in the store. Existing connections keep working. */
    async function setPassword(password: string, targets = servers): Promise<void> {
        for (const { client } of targets) {
            await client.call('ACL', 'SETUSER', 'app', 'on', 'resetpass', `>${password}`, '~*', '&*', '+@all');
        }
        stores['credential store'].entries.set('login', [{ username: 'app', password }]);
    }

    function create(topology: Topology, settings: Settings = {}): RedisLock {
        setAddresses(seeds[topology]);
        const lock = createLock({
            'connections.0.discovery_key': 'redis',
            'credential.store_key': 'login',
            'options.topology': topology,
            'options.connect_timeout': 60_000,
            ...TOPOLOGIES[topology],
            ...settings,
        });
        const references = new References();
        references.put(new Descriptor('test', 'logger', '*', '*', '1.0'), recorder);
        references.put(new Descriptor('test', 'discovery', '*', '*', '1.0'), stores['discovery service']);
        references.put(new Descriptor('test', 'credential-store', '*', '*', '1.0'), stores['credential store']);
        lock.setReferences(references);
        return lock;
    }

    /** Returns a client that is connected to the server of `key`. */
    async function connect(topology: Topology, settings?: Settings): Promise<RedisLock> {
        const lock = create(topology, settings);
        await lock.withLock(null, 'key', () => undefined);
        return lock;
    }

    /** Breaks the client's connections, and waits until it can lock again. */
    async function reconnect(lock: RedisLock): Promise<void> {
        await Promise.all(servers.map(({ client }) => client.call('CLIENT', 'KILL', 'USER', 'app')));
        await lock.withLock(null, '{key}:probe', () => undefined);
    }

    /** Makes the client start a lookup in the store, and returns a function that lets this lookup end. */
    async function startSlowLookup(lock: RedisLock, store: RemoteStore): Promise<() => Promise<void>> {
        const [gate, countBefore] = [new Gate(), store.lookupCount];
        afterTest(gate.open);
        store.beforeAnswer = () => gate.opened;
        await reconnect(lock);
        await waitFor(() => store.lookupCount > countBefore);
        store.beforeAnswer = () => undefined;
        return async () => {
            gate.open();
            // Each store needs one iteration of the event loop for its answer.
            await yieldToEventLoop();
            await yieldToEventLoop();
        };
    }

    /** Moves a standalone client to `successor`, which has its own password. The former server keeps running. */
    async function moveToSuccessor(lock: RedisLock): Promise<void> {
        setAddresses([successor]);
        await setPassword('second-secret', [successor]);
        await primary.client.call('ACL', 'SETUSER', 'app', 'off');
        await reconnect(lock);
        await primary.client.call('ACL', 'SETUSER', 'app', 'on', '>second-secret');
    }

    async function closeStores(): Promise<void> {
        for (const store of Object.values(stores)) await store.close();
    }

    suite('open', () => {
        for (const topology of ['sentinel', 'cluster', 'redlock'] as const) {
            test(`names only the unresolved key of a ${topology}, although another key has several addresses`, async () => {
                const lock = create(topology, { 'connections.1.discovery_key': 'missing' });
                if (topology === 'sentinel') setAddresses([sentinel, sentinel]);
                const { message } = await assertRejects(lock.open(null), 'NO_CONNECTION');
                assert.include(message, 'connection.discovery_key missing. ');
            });
        }

        test('puts the Redlock nodes without a discovery key first, as the toolkit does', async () => {
            const lock = create('redlock', { 'connections.1.host': primary.host, 'connections.1.port': primary.port });
            setAddresses(seeds.redlock.slice(1));
            await lock.open(null);
            assert.include(recorder.lines.join(), seeds.redlock.map(({ host, port }) => `${host}:${port}`).join(', '));
        });
    });

    suite('a call before the stores have opened', () => {
        for (const topology of ALL_TOPOLOGIES) {
            for (const [service, code] of SERVICES) {
                test(`says where to list the ${service} (${topology})`, async () => {
                    stores[service] = new RemoteStore();
                    const { message } = await assertRejects(create(topology).acquire(null, 'key'), code);
                    assert.include(message, `the ${service} may be unavailable or not open yet`);
                    assert.include(message, `list the ${service} above the lock and the components that use the lock`);
                });
            }
        }
    });

    suite('a slow lookup that a later one has overtaken', () => {
        for (const [service] of SERVICES) {
            test(`does not lead back to the former server, if the ${service} was slow`, async () => {
                const lock = await connect('standalone');
                const endSlowLookup = await startSlowLookup(lock, stores[service]);
                await moveToSuccessor(lock);
                await successor.client.set('key', 'another holder');
                await endSlowLookup();
                await closeStores();
                await reconnect(lock);
                assert.isNull(await lock.tryAcquire(null, 'key'));
            });
        }

        for (const topology of ALL_TOPOLOGIES) {
            test(`does not bring back the former password (${topology})`, async () => {
                const lock = await connect(topology);
                const endSlowLookup = await startSlowLookup(lock, stores['credential store']);
                await setPassword('second-secret');
                await reconnect(lock);
                await endSlowLookup();
                await closeStores();
                await reconnect(lock);
            });
        }
    });

    suite('a credential that the store no longer has', () => {
        for (const topology of ALL_TOPOLOGIES) {
            for (const [dropped, remaining] of Object.entries({
                'the user': { password: 'default-secret' },
                'the user and the password': {},
            })) {
                test(`is not used again, if it is ${dropped} (${topology})`, async () => {
                    const lock = await connect(topology);
                    stores['credential store'].entries.set('login', [remaining]);
                    for (const { client } of servers) {
                        afterTest(() => client.call('ACL', 'SETUSER', 'default', 'nopass'));
                        if ('password' in remaining) await client.call('ACL', 'SETUSER', 'default', '>default-secret');
                        await client.call('ACL', 'DELUSER', 'app');
                    }
                    await lock.withLock(null, 'key', { timeout: 15_000 }, () => undefined);
                });
            }
        }

        test('is not used again, if it is that of the Sentinels', async () => {
            await sentinel.client.call('ACL', 'SETUSER', 'watcher', 'on', '>sentinel-secret', '&*', '+@all');
            stores['credential store'].entries.set('sentinels', [{ username: 'watcher', password: 'sentinel-secret' }]);
            const lock = await connect('sentinel', { 'sentinel_credential.store_key': 'sentinels' });
            stores['credential store'].entries.set('sentinels', [{}]);
            await sentinel.client.call('ACL', 'DELUSER', 'watcher');
            await reconnect(lock);
            await waitFor(async () => /sub=1 .*user=default/.test(String(await sentinel.client.client('LIST'))));
        });
    });

    suite('while only one of the two lookups fails', () => {
        for (const [service] of SERVICES) {
            test(`the client keeps both its address and its password, if the ${service} fails`, async () => {
                const lock = await connect('standalone');
                await stores[service].close();
                setAddresses([successor]);
                await setPassword('second-secret', [successor]);
                // The first reconnect may come before the end of the lookup.
                await reconnect(lock);
                await reconnect(lock);
                const { holderId } = await lock.acquire(null, 'key');
                assert.strictEqual(await primary.client.get('key'), holderId);
            });
        }
    });

    suite('after the stores and the lock have closed', () => {
        /** Redlock returns before its slowest node has replied. */
        function waitUntilReleased(): Promise<void> {
            return waitFor(
                async () => (await Promise.all(servers.map(({ client }) => client.keys('key')))).flat().length,
                0,
            );
        }

        for (const topology of ALL_TOPOLOGIES) {
            test(`releaseLock uses the last password (${topology})`, async () => {
                const lock = await connect(topology);
                await lock.acquireLock(null, 'key', LONG_TTL_MS, 10_000);
                await setPassword('second-secret');
                await reconnect(lock);
                await closeStores();
                await lock.close(null);
                await lock.releaseLock(null, 'key');
                await waitUntilReleased();
            });

            test(`withLock releases its key, and returns the callback's result (${topology})`, async () => {
                const lock = await connect(topology);
                const result = await lock.withLock(null, 'key', { ttl: LONG_TTL_MS }, async () => {
                    await closeStores();
                    await lock.close(null);
                    return 'shipped';
                });
                assert.strictEqual(result, 'shipped');
                await waitUntilReleased();
            });
        }

        for (const [failure, beforeAnswer] of Object.entries({
            throws: () => Promise.reject(new TypeError('Cannot read properties of null')),
            hangs: () => new Gate().opened,
        })) {
            test(`releaseLock uses the last address, although a closed store ${failure}`, async () => {
                const lock = await connect('standalone', { 'options.connect_timeout': 5000 });
                await moveToSuccessor(lock);
                await lock.acquireLock(null, 'key', LONG_TTL_MS, 10_000);
                await closeStores();
                stores['discovery service'].beforeAnswer = beforeAnswer;
                await lock.close(null);
                await lock.releaseLock(null, 'key');
                await waitUntilReleased();
            });
        }

        test('a new open does not use the last address', async () => {
            const lock = await connect('standalone');
            await closeStores();
            await lock.close(null);
            await assertRejects(lock.open(null), 'NO_CONNECTION');
        });
    });

    suite('the warning about a failed lookup', () => {
        const warnings = (): string[] => recorder.linesMatching(/^warn .*A lookup/);

        async function assertWarnsAfterDisconnect(lock: RedisLock, text: string): Promise<void> {
            await reconnect(lock);
            await waitFor(() => warnings().length, 1);
            assert.include(warnings()[0], text);
        }

        for (const topology of ALL_TOPOLOGIES) {
            test(`names a credential store that has no answer (${topology})`, async () => {
                const lock = await connect(topology);
                stores['credential store'].entries.clear();
                await assertWarnsAfterDisconnect(lock, 'credential store has failed (NO_CREDENTIAL)');
            });
        }

        test('names a discovery service that has two addresses for a standalone server', async () => {
            const lock = await connect('standalone');
            setAddresses([primary, successor]);
            await assertWarnsAfterDisconnect(lock, 'discovery service has failed (BAD_OPTION)');
        });

        for (const [service] of SERVICES) {
            for (const [error, code] of [
                [new SyntaxError('"first-secret" is not valid JSON'), 'UNKNOWN'],
                [new Error('Cannot decrypt first-secret'), 'CONNECTION_FAILED'],
            ] as const) {
                test(`does not quote the ${error.name} of a ${service}`, async () => {
                    const lock = await connect('standalone');
                    stores[service].beforeAnswer = () => Promise.reject(error);
                    await assertWarnsAfterDisconnect(lock, `${service} has failed (${code})`);
                    assert.isEmpty(recorder.linesMatching(/secret/));
                });
            }
        }

        test('comes once a minute, even if lookups succeed between the failures', async () => {
            let now = realTime.monotonicNow();
            const lock = await connect('standalone');
            stubTime({ monotonicNow: () => now });
            for (const [elapsedMs, expected] of [
                [0, 1],
                [59_000, 1],
                [2000, 2],
            ] as const) {
                now += elapsedMs;
                await stores['credential store'].close();
                await reconnect(lock);
                await stores['credential store'].open();
                await reconnect(lock);
                assert.lengthOf(warnings(), expected);
            }
        });

        test('is not logged for a lookup that fails after close, even if the client has opened again', async () => {
            const lock = await connect('standalone');
            setAddresses([]);
            const endSlowLookup = await startSlowLookup(lock, stores['discovery service']);
            await lock.close(null);
            setAddresses([primary]);
            await lock.open(null);
            await endSlowLookup();
            assert.isEmpty(warnings());
        });

        test('is not logged for a release after close, or for a failed open', async () => {
            const lock = await connect('standalone');
            await lock.acquireLock(null, 'key', LONG_TTL_MS, 10_000);
            await closeStores();
            await lock.close(null);
            await lock.releaseLock(null, 'key');
            await assertRejects(lock.open(null));
            assert.isEmpty(warnings());
        });
    });
});
