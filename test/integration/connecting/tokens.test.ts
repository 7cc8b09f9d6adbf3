import { setTimeout as sleep } from 'node:timers/promises';
import { assert } from 'chai';
import { Cluster, Redis, SentinelConnector, type RedisOptions } from 'ioredis';
import { Descriptor, References } from 'pip-services4-components-node';
import { CredentialParams } from 'pip-services4-config-node';
import type { RedisLock } from '../../../src';
import { assertRejects } from '../../support/assertRejects';
import { afterTest } from '../../support/hooks';
import { connectionSettings, createLock, openLock, type Settings } from '../../support/locks';
import { RedisCluster } from '../../support/RedisCluster';
import { RedisServer } from '../../support/RedisServer';
import { waitFor } from '../../support/waitFor';

const PATIENT = { 'options.connect_timeout': 60_000 };

suite('Credentials that expire', () => {
    let cluster: RedisCluster;
    let primary: RedisServer;
    let sentinel: RedisServer;
    let redlockNodes: RedisServer[];
    let servers: RedisServer[];
    let generation = 0;
    let login: { username: string; password: string };
    /** The options of the application's client, which get each new token. */
    let clientOptions: object;
    /** Decides when the credential store answers. */
    let beforeLookup: () => unknown;

    suiteSetup(async () => {
        cluster = await RedisCluster.startForSuite();
        primary = await RedisServer.startForSuite();
        sentinel = await RedisServer.startForSuite(
            ['--sentinel'],
            `sentinel monitor locks 127.0.0.1 ${primary.port} 1`,
        );
        redlockNodes = [primary, await RedisServer.startForSuite(), await RedisServer.startForSuite()];
        servers = [...cluster.servers, ...redlockNodes, sentinel];
    });

    suiteTeardown(() => Promise.all(servers.map((server) => server.stop())));

    setup(async () => {
        [clientOptions, beforeLookup] = [{}, () => undefined];
        afterTest(() => Promise.all([...cluster.servers, ...redlockNodes].map(({ client }) => client.flushall())));
        await renewToken();
    });

    const allServers = (command: string, ...args: string[]): Promise<unknown[]> =>
        Promise.all(servers.map(({ client }) => client.call(command, ...args)));
    const currentOptions = () => ({
        ...login,
        sentinelUsername: login.username,
        sentinelPassword: login.password,
        lazyConnect: true,
    });
    const expireToken = (): Promise<unknown> => allServers('ACL', 'SETUSER', `user-${generation}`, 'resetpass');
    const dropConnections = (user: string): Promise<unknown> => allServers('CLIENT', 'KILL', 'USER', user);

    /** Replaces both the user and the password. Existing connections keep working. */
    async function renewToken(): Promise<void> {
        await expireToken();
        generation += 1;
        login = { username: `user-${generation}`, password: `token-${generation}` };
        await allServers('ACL', 'SETUSER', login.username, 'on', `>${login.password}`, '~*', '&*', '+@all');
        Object.assign(clientOptions, currentOptions());
    }

    function openWithClient(options: Omit<RedisOptions, 'replyMapping'>): Promise<RedisLock> {
        const client = new Redis({ ...currentOptions(), ...options });
        clientOptions = client.options;
        return openLock(PATIENT, client);
    }

    function openWithClusterClient(): Promise<RedisLock> {
        const client = new Cluster(cluster.servers.slice(0, 1), { lazyConnect: true, redisOptions: { ...login } });
        clientOptions = client.options.redisOptions ?? assert.fail();
        return openLock(PATIENT, client);
    }

    async function openWithStore(settings: Settings): Promise<RedisLock> {
        const lookup = async (): Promise<CredentialParams> => {
            await beforeLookup();
            return CredentialParams.fromTuples(...Object.entries(login).flat());
        };
        const lock = createLock({ ...PATIENT, ...settings, 'credential.store_key': 'redis' });
        lock.setReferences(
            References.fromTuples(new Descriptor('test', 'credential-store', '*', '*', '1.0'), { lookup }),
        );
        await lock.open(null);
        return lock;
    }

    const viaSentinel = () => ({ sentinels: [{ host: sentinel.host, port: sentinel.port }], name: 'locks' });

    async function isSubscribedAsCurrentUser(): Promise<boolean> {
        const lists = [...cluster.servers, primary].map(({ client }) => client.client('LIST', 'TYPE', 'PUBSUB'));
        return (await Promise.all(lists)).join().includes(`user=${login.username} `);
    }

    for (const [source, open] of Object.entries({
        'a standalone client': () => openWithClient({ port: primary.port }),
        'a Sentinel client': () => openWithClient(viaSentinel()),
        'a Sentinel client with its own Connector': () =>
            openWithClient({ ...viaSentinel(), Connector: SentinelConnector as RedisOptions['Connector'] }),
        'a Cluster client': openWithClusterClient,
        'a store, for a standalone server': () => openWithStore(primary.settings),
        'a store, for Sentinel': () =>
            openWithStore({
                ...sentinel.settings,
                'options.topology': 'sentinel',
                'options.sentinel_name': 'locks',
                'sentinel_credential.store_key': 'sentinel',
            }),
        'a store, for a Cluster': () => openWithStore(cluster.settings),
        'a store, for Redlock': () =>
            openWithStore({
                ...connectionSettings(redlockNodes),
                'options.topology': 'redlock',
                'options.grace_period': 0,
            }),
    })) {
        suite(`a new token in ${source}`, () => {
            test('is used after each disconnect', async () => {
                const lock = await open();
                for (const key of ['first', 'second']) {
                    const { username } = login;
                    await renewToken();
                    await dropConnections(username);
                    await lock.withLock(null, key, () => undefined);
                }
            });

            test('is used by a subscriber, while the other connections stay open', async () => {
                const lock = await open();
                const lease = await lock.acquire(null, 'key');
                await renewToken();
                const nextLease = lock.acquire(null, 'key', { timeout: 60_000 });
                await waitFor(isSubscribedAsCurrentUser);
                await lease.release();
                await nextLease;
            });

            test('is used for a release after close', async () => {
                const lock = await open();
                await lock.acquireLock(null, 'key', 600_000, 10_000);
                await lock.close(null);
                await renewToken();
                await lock.releaseLock(null, 'key');
                await (await open()).acquire(null, 'key');
            });
        });
    }

    test("a token that the application's own Connector assigns is not overwritten", async () => {
        class TokenConnector extends SentinelConnector {
            override connect(...parameters: Parameters<SentinelConnector['connect']>) {
                Object.assign(this.options, currentOptions());
                return super.connect(...parameters);
            }
        }
        const Connector = TokenConnector as RedisOptions['Connector'];
        const lock = await openLock(PATIENT, new Redis({ ...currentOptions(), ...viaSentinel(), Connector }));
        const { username } = login;
        await renewToken();
        await dropConnections(username);
        await lock.withLock(null, 'key', () => undefined);
    });

    suite('on Cluster primaries that the client has not used yet', () => {
        /** Each key is on another primary. */
        const KEYS = ['a', 'b', 'c'];
        const STORE_LATENCY_MS = 600;
        const tryAll = (lock: RedisLock): Promise<unknown> =>
            Promise.all(KEYS.map((key) => lock.tryAcquire(null, key)));

        for (const [method, call] of Object.entries<(lock: RedisLock) => Promise<unknown>>({
            tryAcquire: tryAll,
            list: (lock) => lock.list(null, '*'),
        })) {
            test(`${method} waits for the new token of a slow store`, async () => {
                const lock = await openWithStore(cluster.settings);
                await renewToken();
                beforeLookup = () => sleep(STORE_LATENCY_MS);
                await call(lock);
            });
        }

        test('a call reports the rejection if the store has no valid token', async () => {
            const lock = await openWithStore(cluster.settings);
            await expireToken();
            const { message } = await assertRejects(tryAll(lock), 'CONNECTION_FAILED');
            assert.match(message, /WRONGPASS.*see credential\.username/);
        });
    });

    suite("an error names the setting of the application's client", () => {
        for (const [mistake, options, hint] of [
            ['password', () => ({ port: primary.port, password: 'wrong' }), 'username and password of your'],
            ['Sentinel password', () => ({ ...viaSentinel(), sentinelPassword: 'wrong' }), 'sentinelPassword of your'],
            ['database', () => ({ port: primary.port, db: 99 }), 'db of your'],
            ['topology', () => ({ port: cluster.servers[0]?.port }), 'whether your'],
        ] as const) {
            test(`for a wrong ${mistake}`, async () => {
                assert.include((await assertRejects(openWithClient(options()))).message, `${hint} ioredis client`);
            });
        }

        test('for a token that has expired since the lock opened', async () => {
            const lock = await openWithClusterClient();
            await expireToken();
            const { message } = await assertRejects(lock.list(null, '*'), 'CONNECTION_FAILED');
            assert.match(message, /WRONGPASS.*password of your ioredis client/);
            assert.notInclude(message, login.password);
        });
    });
});
