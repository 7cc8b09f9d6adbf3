import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { assert } from 'chai';
import { Redis } from 'ioredis';
import { Redis as Redis5 } from 'ioredis5';
import { Context, Descriptor, References } from 'pip-services4-components-node';
import { ConnectionParams, CredentialParams, MemoryCredentialStore, MemoryDiscovery } from 'pip-services4-config-node';
import { RedisLock } from '../../../src';
import { assertRejects } from '../../support/assertRejects';
import { behindProxy } from '../../support/behindProxy';
import { afterTest } from '../../support/hooks';
import { createLock, openLock, toConfig, type Settings } from '../../support/locks';
import { RedisServer } from '../../support/RedisServer';
import { captureProcessWarnings } from '../../support/telemetry';
import { WaiterGroup } from '../../support/WaiterGroup';
import { waitFor } from '../../support/waitFor';

const DISCOVERY = new Descriptor('pip-services', 'discovery', 'memory', 'default', '1.0');
const CREDENTIAL_STORE = new Descriptor('pip-services', 'credential-store', 'memory', 'default', '1.0');
const CLIENT = new Descriptor('sample', 'client', 'ioredis', 'default', '1.0');

suite('Connections', () => {
    const directory = mkdtempSync(join(tmpdir(), 'redis-lock-'));
    const socket = join(directory, 'redis.sock');
    let redis: RedisServer;

    setup(async () => {
        redis = await RedisServer.start([], `unixsocket ${socket}\nuser us@er on >p%ss:w/rd ~* &* +@all`);
    });
    suiteTeardown(() => rmSync(directory, { recursive: true }));

    async function openWithReferences(settings: Settings, ...references: unknown[]): Promise<RedisLock> {
        const lock = createLock(settings);
        lock.setReferences(References.fromTuples(...references));
        await lock.open(null);
        return lock;
    }

    /** The second value is expected in the lock's line of CLIENT LIST. */
    for (const [template, expected] of [
        [{ 'connection.uri': 'redis://HOST:PORT' }, 'db=0 '],
        [{ 'connection.uri': 'redis://HOST:PORT/2' }, 'db=2 '],
        [{ 'connection.uri': 'redis://HOST:PORT/2', 'options.db_num': '' }, 'db=2 '],
        [{ 'connection.uri': 'redis://HOST:PORT', 'options.db_num': 0 }, 'db=0 '],
        [{ 'connection.uri': 'redis://HOST:PORT/0', 'options.db_num': 0 }, 'db=0 '],
        [{ 'connection.uri': 'redis://HOST:PORT?db=3&family=0' }, 'db=3 '],
        [{ 'connection.uri': 'redis://HOST:PORT?ssl=false' }, 'db=0 '],
        [{ 'connection.uri': 'redis://us%40er:p%25ss%3Aw%2Frd@HOST:PORT' }, 'user=us@er '],
        [{ 'connection.uri': 'valkey://HOST:PORT/4' }, 'db=4 '],
        [{ 'connection.uri': 'tcp://HOST:PORT' }, 'db=0 '],
        [{ 'connection.uri': 'SOCKET' }, socket],
        [{ 'connection.uri': 'unix://SOCKET?db=5' }, 'db=5 '],
        [{ 'connection.host': 'HOST:PORT', 'connection.tls': 'false' }, 'db=0 '],
        [{ host: 'HOST', port: 'PORT', 'options.db_num': '4' }, 'db=4 '],
    ] as const) {
        test(`connects with ${JSON.stringify(template)}`, async () => {
            const values = { HOST: redis.host, PORT: String(redis.port), SOCKET: socket };
            const json = JSON.stringify(template).replace(/HOST|PORT|SOCKET/g, (name) => values[name as 'HOST']);
            await openLock(JSON.parse(json) as Settings);
            const clients = String(await redis.client.client('LIST')).split('\n');
            assert.include(
                clients.find((client) => client.includes('cmd=eval')),
                expected,
            );
        });
    }

    test('treats blank optional values as unset', async () => {
        const names = ['uri', 'protocol', 'tls', 'discovery_key'].map((name) => `connection.${name}`);
        names.push('credential.password', 'credential.store_key', 'options.ttl', 'options.tls', 'options.tls.ca');
        const lock = await openLock({ ...redis.settings, ...Object.fromEntries(names.map((name) => [name, ''])) });
        assert.isNotNull(await lock.tryAcquire(null, 'key'));
    });

    suite('with discovery and a credential store', () => {
        const settings = { 'connection.discovery_key': 'redis', 'credential.store_key': 'login' };
        let store: MemoryCredentialStore;
        let references: unknown[];

        setup(async () => {
            const discovery = new MemoryDiscovery();
            const { host, port } = redis;
            await discovery.register(new Context(), 'redis', ConnectionParams.fromTuples('host', host, 'port', port));
            store = new MemoryCredentialStore(toConfig({ 'login.username': 'app', 'login.password': 'first' }));
            references = [DISCOVERY, discovery, CREDENTIAL_STORE, store];
            await redis.client.call('ACL', 'SETUSER', 'app', 'on', '>first', '~*', '&*', '+@all');
        });

        for (const [description, entry] of [
            ['a list of seeds', { 'redis.0.host': 'first', 'redis.1.host': 'second' }],
            ['a blank host', { 'redis.host': '', 'redis.port': 6379 }],
        ] as const) {
            test(`says that a discovery entry with ${description} has no address`, async () => {
                const discovery = new MemoryDiscovery();
                discovery.readConnections(toConfig(entry));
                const error = await assertRejects(openWithReferences(settings, DISCOVERY, discovery), 'BAD_OPTION');
                assert.include(error.message, '"redis", but the discovery entry for this key has no address');
            });
        }

        test('rejects an unknown store key', async () => {
            const opening = openWithReferences({ ...settings, 'credential.store_key': 'other' }, ...references);
            assert.include((await assertRejects(opening, 'NO_CREDENTIAL')).message, 'credential.store_key other');
        });

        test('looks up the credentials again after a disconnect', async () => {
            const lock = await openWithReferences(settings, ...references);
            await redis.client.call('ACL', 'SETUSER', 'app', 'resetpass', '>second');
            const rotated = CredentialParams.fromTuples('username', 'app', 'password', 'second');
            await store.store(new Context(), 'login', rotated);
            assert.strictEqual(await redis.client.call('CLIENT', 'KILL', 'USER', 'app'), 1);
            assert.isTrue(await (await lock.acquire(null, 'key')).release());
        });

        for (const [service, descriptor, method] of [
            ['discovery service', DISCOVERY, 'resolveAll'],
            ['credential store', CREDENTIAL_STORE, 'lookup'],
        ] as const) {
            function createWithLookup(lookUp: () => Promise<never>, options: Settings = {}): RedisLock {
                const lock = createLock({ ...settings, ...options });
                const others = descriptor === DISCOVERY ? references.slice(2) : references.slice(0, 2);
                lock.setReferences(References.fromTuples(...others, descriptor, { [method]: lookUp }));
                return lock;
            }

            test(`a bug in the ${service} reaches the caller as it is, and ends an election`, async () => {
                const bug = new TypeError('undefined is not a function');
                const lock = createWithLookup(() => Promise.reject(bug));
                captureProcessWarnings();
                assert.strictEqual<unknown>(await assertRejects(lock.acquire(null, 'key', { timeout: Infinity })), bug);
                assert.strictEqual<unknown>(await assertRejects(lock.campaign(null, 'key', () => undefined).done), bug);
            });

            test(`calls fail after connect_timeout if the ${service} never replies`, async () => {
                const lock = createWithLookup(() => new Promise(() => undefined), { 'options.connect_timeout': 100 });
                for (const call of [() => lock.open(null), () => lock.tryAcquireLock(null, 'key', 1000)]) {
                    const { message } = await assertRejects(call(), 'CONNECTION_FAILED');
                    assert.match(message, new RegExp(`${service} .*options.connect_timeout`));
                }
            });

            test(`a network failure of the ${service} is an outage that names it`, async () => {
                const lock = createWithLookup(() =>
                    Promise.reject(new TypeError('fetch failed', { cause: 'ECONNREFUSED' })),
                );
                assert.include((await assertRejects(lock.open(null), 'CONNECTION_FAILED')).message, service);
            });
        }

        test('follows a server that has moved', async () => {
            const successor = await RedisServer.start();
            let current = redis;
            const resolveAll = (): Promise<ConnectionParams[]> =>
                Promise.resolve([ConnectionParams.fromTuples('host', current.host, 'port', current.port)]);
            const lock = await openWithReferences({ 'connection.discovery_key': 'redis' }, DISCOVERY, { resolveAll });
            current = successor;
            await redis.kill();
            await waitFor(() => lock.tryAcquireLock(null, 'key', 30_000).catch(() => false));
            assert.strictEqual(await successor.client.exists('key'), 1);
        });

        test('messages name the server to which discovery has moved the client', async () => {
            const successor = await RedisServer.start();
            let current = redis;
            const resolveAll = (): Promise<ConnectionParams[]> =>
                Promise.resolve([ConnectionParams.fromTuples('host', current.host, 'port', current.port)]);
            const lock = await openWithReferences({ 'connection.discovery_key': 'redis' }, DISCOVERY, { resolveAll });
            const lines: string[] = [];
            const log = (line: string): void => void lines.push(line);
            lock.setLogger({ info: log, warn: log, error: log });
            const name = `Redis at ${successor.host}:${successor.port}`;

            await redis.kill();
            await waitFor(() => lines.join().includes(`Lost the connection to Redis at ${redis.host}:${redis.port}`));
            current = successor;
            await waitFor(() => lines.join().includes('Restored'));
            assert.include(lines.splice(0).join(), `Restored the connection to ${name}`);

            await successor.kill();
            assert.include((await assertRejects(lock.inspect(null, 'key'), 'CONNECTION_FAILED')).message, name);
            await waitFor(() => lines.join().includes(`Lost the connection to ${name}`));
            assert.notInclude(lines.join(), `:${redis.port}`);
        });
    });

    suite("with an application's client", () => {
        const nodeRedisClient = { options: {}, isOpen: false, duplicate: () => nodeRedisClient };

        test('takes the settings of a client behind a Proxy', async () => {
            const lock = await openLock(
                {},
                behindProxy(new Redis(redis.port, { keyPrefix: 'prod:', lazyConnect: true })),
            );
            const { holderId } = await lock.acquire(null, 'key');
            assert.strictEqual(await redis.client.get('prod:key'), holderId);
        });

        test('the constructor rejects a client of another library', () => {
            assert.throws(() => new RedisLock(nodeRedisClient), /must be an ioredis client/);
        });

        test('open rejects a referenced client of another library', async () => {
            await assertRejects(openWithReferences({}, CLIENT, nodeRedisClient), 'BAD_ARGUMENT');
        });

        test("options.key_prefix may extend the client's keyPrefix, but not contradict it", async () => {
            const client = new Redis(redis.port, { keyPrefix: 'prod:', lazyConnect: true });
            await (await openLock({ 'options.key_prefix': 'prod:mutex:' }, client)).acquire(null, 'key');
            assert.deepEqual(await redis.client.keys('*'), ['prod:mutex:key']);
            const error = await assertRejects(openLock({ 'options.key_prefix': 'staging:' }, client), 'BAD_OPTION');
            assert.match(error.message, /^options\.key_prefix .*"prod:"/);
        });

        test("keeps a control character in the client's keyPrefix, as the client itself does", async () => {
            const client = new Redis(redis.port, { keyPrefix: 'prod\t', lazyConnect: true });
            await (await openLock({}, client)).acquire(null, 'key');
            assert.deepEqual(await redis.client.keys('*'), ['prod\tkey']);
        });

        test('open rejects a keyPrefix with half a surrogate pair', async () => {
            const client = new Redis(redis.port, { keyPrefix: 'prod\ud83d', lazyConnect: true });
            assert.match((await assertRejects(openLock({}, client), 'BAD_OPTION')).message, /^keyPrefix .*surrogate/);
        });

        test('a lease is released through the client of its grant after the references have changed', async () => {
            const [first, second] = [0, 1].map((db) => new Redis(redis.port, { db, lazyConnect: true }));
            const lock = await openWithReferences({}, CLIENT, first);
            const lease = await lock.acquire(null, 'key', { autoRenew: false });
            await lock.close(null);
            lock.setReferences(References.fromTuples(CLIENT, second));
            assert.isTrue(await lease.release());
        });

        test('the overrides of a subclass do not apply', async () => {
            class Subclass extends Redis {
                override duplicate(): never {
                    assert.fail('duplicate was called');
                }
            }
            const lock = await openLock({}, new Subclass(redis.port, { lazyConnect: true }));
            const { holderId } = await lock.acquire(null, 'key');
            assert.strictEqual(await redis.client.get('key'), holderId);
        });

        test('configured connections win over a referenced client', async () => {
            const client = new Redis(redis.port, { db: 3, lazyConnect: true });
            const lock = await openWithReferences(redis.settings, CLIENT, client);
            await lock.acquire(null, 'key');
            assert.strictEqual(await redis.client.exists('key'), 1);
        });

        for (const [version, createClient] of [
            ['ioredis 6', (options: object) => new Redis(options)],
            ['ioredis 5', (options: object) => new Redis5(options)],
        ] as const) {
            suite(`after select on an ${version} client`, () => {
                let client: Redis | Redis5;

                setup(async () => {
                    client = createClient({ port: redis.port, db: 3, retryStrategy: () => 1 });
                    afterTest(() => client.disconnect());
                    await client.select(5);
                });

                async function assertLocksIn(db: number, lock: RedisLock): Promise<void> {
                    const { holderId } = await lock.acquire(null, 'key');
                    await redis.client.select(db);
                    assert.strictEqual(await redis.client.get('key'), holderId);
                }

                test('locks in the database that is selected at open', async () => {
                    const lock = createLock({}, client);
                    await client.select(0);
                    await lock.open(null);
                    await assertLocksIn(0, lock);
                });

                test('locks in that database if the client is a reference', async () => {
                    await assertLocksIn(5, await openWithReferences({}, CLIENT, client));
                });

                test('locks in that database if the client is reconnecting', async () => {
                    const opening = once(client, 'connecting').then(() => openLock({}, client));
                    client.disconnect(true);
                    await assertLocksIn(5, await opening);
                });

                test('follows a later select only at the next open, and not for the leases that it has', async () => {
                    const lock = await openLock({}, client);
                    await client.select(6);
                    const lease = await lock.acquire(null, 'key', { autoRenew: false });
                    await lock.close(null);
                    await lock.open(null);
                    await assertLocksIn(6, lock);
                    assert.isTrue(await lease.release());
                });

                test('open fails if the client does not reveal its database', async () => {
                    const withoutCondition: unknown = Object.create(client, { condition: { value: undefined } });
                    assert.match((await assertRejects(openLock({}, withoutCondition as Redis))).message, /ioredis/);
                });
            });

            for (const [source, open] of [
                ['constructor argument', (client: Redis | Redis5) => openLock({}, client)],
                ['reference', (client: Redis | Redis5) => openWithReferences({}, CLIENT, client)],
            ] as const) {
                test(`takes only the address, database and key prefix from an ${version} ${source}`, async () => {
                    const unsuitable = { keyPrefix: 'own:', stringNumbers: true, enableOfflineQueue: false };
                    const client = createClient({ port: redis.port, db: 3, lazyConnect: true, ...unsuitable });
                    const lock = await open(client);
                    client.disconnect();
                    const lease = await lock.acquire(null, 'key');
                    const nextLease = lock.acquire(null, 'key');
                    await redis.client.select(3);
                    assert.strictEqual(await redis.client.get('own:key'), lease.holderId);
                    await lease.release();
                    assert.isTrue(await (await nextLease).release());
                });
            }
        }
    });

    suite('with a key prefix', () => {
        let lock: RedisLock;

        setup(async () => {
            lock = await openLock({ ...redis.settings, 'options.key_prefix': 'a*:' });
            await lock.acquire(null, 'key');
        });

        test('prefixes the keys in Redis', async () => {
            assert.deepEqual(await redis.client.keys('*'), ['a*:key']);
        });

        test('list does not treat the prefix as a pattern', async () => {
            await redis.client.copy('a*:key', 'ab:other');
            const keys = (await lock.list(null, '*')).map(({ key }) => key);
            assert.deepEqual(keys, ['key']);
        });
    });

    suite('with restricted ACL permissions', () => {
        async function openAsUser(...rules: string[]): Promise<RedisLock> {
            await redis.client.call('ACL', 'SETUSER', 'app', 'on', '>first', '~app:*', '&*', '+@all', ...rules);
            return openLock({ ...redis.settings, 'credentials.0.username': 'app', 'credentials.0.password': 'first' });
        }

        test('open names a forbidden command', async () => {
            const error = await assertRejects(openAsUser('-evalsha'), 'SERVER_REFUSED');
            assert.match(error.message, /evalsha.*ACL permissions/);
        });

        test('open probes with the key prefix, so that it is denied nothing and recognizes a replica', async () => {
            await openAsUser();
            await redis.client.call('ACL', 'LOG', 'RESET');
            const user = { ...redis.settings, 'credential.username': 'app', 'credential.password': 'first' };
            await openLock({ ...user, 'options.key_prefix': 'app:', 'options.grace_period': 30_000 });
            assert.isEmpty(await redis.client.call('ACL', 'LOG'));
            await redis.client.replicaof(redis.host, 1);
            const opening = openLock({ ...user, 'options.key_prefix': 'app:', 'options.connect_timeout': 1000 });
            assert.match((await assertRejects(opening, 'CONNECTION_FAILED')).message, /READONLY/);
        });

        test('list skips the keys that it may not read', async () => {
            const lock = await openAsUser();
            await redis.client.set('other:key', 'data');
            await lock.acquire(null, 'app:key');
            assert.deepEqual(
                (await lock.list(null, '*')).map(({ key }) => key),
                ['app:key'],
            );
        });

        test('list names a forbidden command', async () => {
            const lock = await openAsUser('-getrange');
            await lock.acquire(null, 'app:key');
            assert.include((await assertRejects(lock.list(null, '*'), 'SERVER_REFUSED')).message, 'getrange');
        });

        test('only forbidden keys are rejected', async () => {
            const lock = await openAsUser();
            assert.isNotNull(await lock.tryAcquire(null, 'app:key'));
            const error = await assertRejects(lock.tryAcquire(null, 'key'), 'SERVER_REFUSED');
            assert.match(error.message, /key.*ACL permissions/);
        });

        for (const rule of ['-subscribe', '-publish', 'resetchannels']) {
            test(`waiters are served in FIFO order with ${rule}`, async () => {
                const waiters = await WaiterGroup.enqueue([await openAsUser(rule)], 'app:key', 3);
                await waiters.drain();
                waiters.assertFifo();
            });
        }
    });
});
