import { once } from 'node:events';
import { createServer } from 'node:net';
import type { AddressInfo, Socket } from 'node:net';
import { dirname, join } from 'node:path';
import { assert } from 'chai';
import type * as Ioredis from 'ioredis';
import type * as Package from '../../../src';
import { requireEdited } from '../../simulation/requireEdited';
import { assertRejects } from '../../support/assertRejects';
import { APPEND, openConnection } from '../../support/connections';
import { afterTest } from '../../support/hooks';
import { toConfig } from '../../support/locks';
import type { Settings } from '../../support/locks';
import { RedisServer } from '../../support/RedisServer';
import { TcpProxy } from '../../support/TcpProxy';
import { waitFor } from '../../support/waitFor';

/** Our own dependency, and an older copy that only an application's client comes from. */
type Copy = 'ioredis' | 'ioredis5';

const SOURCE_DIRECTORY = join(__dirname, '..', '..', '..', 'src');

/** Loads a copy of ioredis with a replacement in its code, as an update could make it, and the lock on top of it. */
function loadEdited(copy: Copy, original: RegExp, replacement: string): typeof Ioredis & typeof Package {
    const directory = dirname(require.resolve(copy));
    const isReloaded = (path: string): boolean => path.startsWith(directory) || path.startsWith(SOURCE_DIRECTORY);
    const forget = (): void => {
        for (const path of Object.keys(require.cache)) if (isReloaded(path)) delete require.cache[path];
    };
    const cache = { ...require.cache };
    forget();
    afterTest(() => {
        forget();
        Object.assign(require.cache, cache);
    });
    let isEdited = false;
    const edit = (code: string, path: string): string => {
        const edited = path.startsWith(directory) ? code.replace(original, replacement) : code;
        isEdited ||= edited !== code;
        return edited;
    };
    const modules = requireEdited(() => ({ ...require(copy), ...require(SOURCE_DIRECTORY) }), edit);
    assert.isTrue(isEdited, `${copy} does not contain ${original}`);
    return modules as typeof Ioredis & typeof Package;
}

function open({ RedisLock }: typeof Package, settings: Settings, client?: Package.IoredisClient): Promise<void> {
    const lock = new RedisLock(client);
    lock.configure(toConfig(settings));
    afterTest(() => lock.close(null));
    return lock.open(null);
}

suite('An update of ioredis', () => {
    const SENTINEL = { 'options.topology': 'sentinel', 'options.sentinel_name': 'locks' };
    let redis: RedisServer;
    let clusterNode: RedisServer;

    suiteSetup(async () => {
        redis = await RedisServer.startForSuite();
        clusterNode = await RedisServer.startForSuite([], 'cluster-enabled yes\ncluster-announce-ip 127.0.0.1');
        await clusterNode.client.cluster('ADDSLOTS', ...Array.from({ length: 16_384 }, (_, slot) => slot));
    });
    suiteTeardown(() => Promise.all([redis.stop(), clusterNode.stop()]));

    const OPENERS = {
        'a standalone server': (modules) => open(modules, redis.settings),
        'a Sentinel': (modules) => open(modules, { ...redis.settings, ...SENTINEL }),
        'a Cluster': (modules) => open(modules, { ...clusterNode.settings, 'options.topology': 'cluster' }),
        'a client': async (modules) => {
            const client = new modules.Redis(redis.port);
            afterTest(() => client.disconnect());
            await client.select(5);
            await open(modules, {}, client);
        },
        'a client that is connecting': (modules) => {
            const client = new modules.Redis(redis.port);
            afterTest(() => client.disconnect());
            return open(modules, {}, client);
        },
        'a client that has quit': async (modules) => {
            const client = new modules.Redis(redis.port);
            await Promise.all([client.select(5), client.quit(), once(client, 'end')]);
            await open(modules, {}, client);
        },
        'a Cluster client': (modules) =>
            open(modules, {}, new modules.Cluster([clusterNode.port], { lazyConnect: true })),
    } satisfies Record<string, (modules: ReturnType<typeof loadEdited>) => Promise<void>>;

    for (const [copy, member, target] of [
        ['ioredis', 'stream', 'a standalone server'],
        ['ioredis', 'stream', 'a Cluster'],
        ['ioredis', 'commandQueue', 'a standalone server'],
        ['ioredis', 'commandQueue', 'a Cluster'],
        ['ioredis', 'slots', 'a Cluster'],
        ['ioredis', 'connectToSentinel', 'a Sentinel'],
        ['ioredis', 'resolve', 'a Sentinel'],
        ['ioredis', 'condition', 'a client that is connecting'],
        ['ioredis', 'condition', 'a client that has quit'],
        ['ioredis5', 'condition', 'a client'],
        ['ioredis5', 'stream', 'a client'],
        ['ioredis5', 'startupNodes', 'a Cluster client'],
    ] as const) {
        test(`open with ${target} fails and names the version if ${copy} renames ${member}`, async () => {
            // `resolve` is also the name of a callback and of methods of other classes.
            const name = member === 'resolve' ? 'resolve(?=\\(endpoint)' : `${member}\\b`;
            const modules = loadEdited(copy, new RegExp(`(?<!["'/])\\b${name}`, 'g'), 'renamed');
            const { version } = require(`${copy}/package.json`) as { version: string };
            const { message } = await assertRejects(OPENERS[target](modules), 'BAD_OPTION');
            assert.include(message, `ioredis ${version} is not supported`);
            assert.include(message, `"${member}"`);
        });
    }

    test('a member that only other topologies need may be missing', async () => {
        const modules = loadEdited('ioredis', /\b(connectToSentinel|startupNodes|condition)\b/g, '$1Renamed');
        await OPENERS['a standalone server'](modules);
    });

    for (const [member, pattern] of [
        ['args', /(?<=\.)args\b(?<!\.\.\.args)/g],
        ['sendCommand', /\bsendCommand\b/g],
    ] as const) {
        test(`the lock still works if ioredis renames ${member}, which only makes requests faster`, async () => {
            const lock = new (loadEdited('ioredis', pattern, 'renamed').RedisLock)();
            lock.configure(toConfig(redis.settings));
            afterTest(() => lock.close(null));
            await lock.open(null);
            assert.strictEqual(await lock.withLock(null, member, () => redis.client.exists(member)), 1);
        });
    }

    test('a Sentinel is reached through TLS even if ioredis no longer calls connectToSentinel', async () => {
        const TLS_HANDSHAKE_RECORD = 0x16;
        const sentinel = createServer();
        await once(sentinel.listen(0, '127.0.0.1'), 'listening');
        afterTest(() => sentinel.close());
        const { port } = sentinel.address() as AddressInfo;
        const ownMethod = 'SentinelConnector.prototype.connectToSentinel.call(this, ';
        const modules = loadEdited('ioredis', /this\.connectToSentinel\(/g, ownMethod);
        const settings = { ...SENTINEL, host: '127.0.0.1', port, tls: true, 'sentinel_credential.password': 'secret' };
        open(modules, settings).catch(() => undefined);
        const [socket] = (await once(sentinel, 'connection')) as [Socket];
        const [data] = (await once(socket, 'data')) as [Buffer];
        socket.destroy();
        assert.strictEqual(data[0], TLS_HANDSHAKE_RECORD, `The Sentinel received ${JSON.stringify(String(data))}`);
    });

    test('ioredis resends no request, even if it no longer fails them when their connection breaks', async () => {
        const { Redis } = loadEdited('ioredis', /typeof maxRetriesPerRequest === "number"/, 'false');
        const proxy = await TcpProxy.start(redis.port);
        const { connection } = await openConnection({}, new Redis(proxy.port, { lazyConnect: true }));
        await connection.run(APPEND, ['list'], ['cached']);
        proxy.resetOnReplyTo('once');
        connection.run({ ...APPEND, hasIdempotentReply: false }, ['list'], ['once']).catch(() => undefined);
        await waitFor(() => proxy.connectionCount, 2);
        assert.strictEqual(await connection.run(APPEND, ['list'], ['later']), 3);
    });
});
