import { inspect } from 'node:util';
import { assert } from 'chai';
import { Redis } from 'ioredis';
import { ConfigParams, References } from 'pip-services4-components-node';
import { RedisLock } from '../../../src';
import { MemoryStore } from '../../../src/store/memory/MemoryStore';
import { assertRejects } from '../../support/assertRejects';
import { behindProxy } from '../../support/behindProxy';
import { afterTest } from '../../support/hooks';
import { RedisServer } from '../../support/RedisServer';

const SECRET = 's3cret';
const SECRET_URI = `redis://:${SECRET}@127.0.0.1:1`;

function construct(...args: unknown[]): RedisLock {
    const lock = new RedisLock(...(args as []));
    afterTest(() => lock.close(null));
    return lock;
}

suite('A lock client that its constructor configures', () => {
    let redis: RedisServer;
    let uri: string;

    suiteSetup(async () => {
        redis = await RedisServer.startForSuite();
        uri = `redis://${redis.host}:${redis.port}`;
    });
    suiteTeardown(() => redis.stop());

    for (const [description, source, redisKey] of [
        ['a URI', () => uri, 'key'],
        ['a plain object', () => ({ connection: { uri }, options: { key_prefix: 'a:' } }), 'a:key'],
        ['ConfigParams', () => ConfigParams.fromTuples('connection.uri', uri, 'options.key_prefix', 'b:'), 'b:key'],
        [
            'ConfigParams behind a Proxy',
            () => behindProxy(new ConfigParams({ uri, 'options.key_prefix': 'c:' })),
            'c:key',
        ],
    ] as const) {
        test(`locks without open, given ${description}`, async () => {
            const lease = await construct(source()).acquire(null, 'key');
            assert.strictEqual(await redis.client.get(redisKey), lease.holderId);
        });
    }

    test('takes a configuration that throws when an unknown name is read', async () => {
        const strict = new Proxy({ uri }, { get: (_target, name) => (name === 'uri' ? uri : assert.fail()) });
        await construct(strict).checkHealth(null);
    });

    test('does not connect before its first call', async () => {
        const countConnections = async () => /total_connections_received:\d+/.exec(await redis.client.info())?.[0];
        const before = await countConnections();
        const lock = construct(uri);
        await redis.client.ping();
        assert.strictEqual(await countConnections(), before);
        assert.isFalse(lock.isOpen());
    });

    test('fails in open if Redis is unreachable, without showing the password', async () => {
        const lock = construct({ connection: { uri: SECRET_URI }, options: { connect_timeout: 1 } });
        assert.notInclude(inspect(await assertRejects(lock.open(null), 'CONNECTION_FAILED')), SECRET);
    });

    test('rejects configure, and keeps its prefix', async () => {
        const lock = construct({ connection: { uri }, options: { key_prefix: 'kept:' } });
        assert.throws(() => lock.configure({ connection: { uri } }), /Pass everything to the constructor/);
        await lock.acquire(null, 'key');
        assert.strictEqual(await redis.client.exists('kept:key'), 1);
    });

    test('stays closed until it is opened again', async () => {
        const lock = construct(uri);
        await lock.close(null);
        await assertRejects(lock.acquire(null, 'reopened'), 'CLOSED');
        await lock.open(null);
        assert.isNotNull(await lock.tryAcquire(null, 'reopened'));
    });

    test('is closed at the end of an await using block, which releases its leases', async () => {
        const lock = construct(uri);
        {
            await using scopedLock = lock;
            await scopedLock.acquire(null, 'scoped');
        }
        assert.strictEqual(await redis.client.exists('scoped'), 0);
        await assertRejects(lock.acquire(null, 'scoped'), 'CLOSED');
    });

    test('keeps its connection when it is given references', async () => {
        const lock = construct(uri);
        lock.setReferences(new References());
        assert.isNotNull(await lock.tryAcquire(null, 'referenced'));
    });

    test('does not call the configure method of a subclass, whose fields are not initialized yet', () => {
        class Subclass extends RedisLock {
            override configure(): void {
                assert.fail('configure was called');
            }
        }
        assert.doesNotThrow(() => new Subclass(uri));
    });

    for (const [description, source, code, message] of [
        ['undefined', undefined, 'NOT_OPENED', /variable is not undefined/],
        ['empty', '', 'BAD_OPTION', /connection\.uri has no value/],
        ['malformed', `:${SECRET}@host:6379`, 'BAD_OPTION', /connection\.uri must have the format/],
    ] as const) {
        test(`fails at its first call, and does not fall back to localhost, if the URI is ${description}`, async () => {
            const error = await assertRejects(construct(source).acquire(null, 'key'), code);
            assert.match(error.message, message);
            assert.notInclude(inspect(error), SECRET);
        });
    }
});

suite('The constructor', () => {
    const client = new Redis(SECRET_URI, { lazyConnect: true });

    for (const [description, args, message] of [
        ['null', [null], /must be a URI/],
        ['a port', [6379], /must be a URI/],
        ['a port and a host', [6379, 'host'], /only argument/],
        ['options after a URI', [SECRET_URI, { keyPrefix: 'a:' }], /only argument/],
        ['options after a client', [client, { retryCount: 3 }], /call configure/],
        ['an array of clients', [[client], { retryCount: 3 }], /topology: 'redlock'/],
        ['a URL object', [new URL(SECRET_URI)], /href/],
        ['a Promise', [Promise.resolve(SECRET_URI)], /Await it/],
        ['a Map', [new Map([['uri', SECRET_URI]])], /Map/],
        ['a client that works over HTTP', [{ eval: () => undefined }], /must be an ioredis client/],
    ] as const) {
        test(`rejects ${description}`, async () => {
            const error = await assertRejects((async () => construct(...args))(), 'BAD_ARGUMENT');
            assert.match(error.message, message);
            assert.notInclude(inspect(error), SECRET);
        });
    }
});

suite('A lock client that is constructed with an ioredis client or a MemoryStore', () => {
    test("locks without open, in the database that the ioredis client has at the lock's first call", async () => {
        const { host, port } = await RedisServer.start();
        const client = new Redis({ host, port, keyPrefix: 'app:' });
        afterTest(() => client.disconnect());
        const lock = construct(client);
        await client.select(2);
        await lock.withLock(null, 'key', async ({ holderId }) => assert.strictEqual(await client.get('key'), holderId));
    });

    for (const [description, createSource] of [
        ['an ioredis client', async () => (await RedisServer.start()).client],
        ['a MemoryStore', async () => new MemoryStore()],
    ] as const) {
        test(`accepts configure only before its first call, given ${description}`, async () => {
            const source = await createSource();
            const lock = construct(source);
            lock.configure({ options: { key_prefix: 'app:' } });
            await lock.acquire(null, 'key');
            assert.isNull(await construct(source).tryAcquire(null, 'app:key'));
            assert.throws(() => lock.configure({}), /cannot change/);
        });
    }
});
