import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { assert } from 'chai';
import { Container as Container3 } from 'pip-services3-container-nodex';
import {
    ConfigParams,
    Context,
    Descriptor,
    Factory,
    type IOpenable,
    type IReferenceable,
    type IReferences,
} from 'pip-services4-components-node';
import { Container } from 'pip-services4-container-node';
import { DefaultRedisLockFactory, RedisLock, StaticDiscovery, type ILock, type LockContext } from '../../../src';
import { assertRejects } from '../../support/assertRejects';
import { RedisServer } from '../../support/RedisServer';

const CONTEXT = Context.fromTraceId('trace');

/** A component that depends only on ILock, and uses it in its own `open`. */
class Consumer implements IReferenceable, IOpenable {
    #lock: ILock | undefined;
    #isOpen = false;

    setReferences(references: IReferences): void {
        this.#lock = references.getOneRequired<ILock>(new Descriptor('*', 'lock', '*', '*', '1.0'));
    }

    isOpen(): boolean {
        return this.#isOpen;
    }

    async open(context: LockContext): Promise<void> {
        await this.#lock?.acquireLock(context, 'key', 20_000, 5000);
        this.#isOpen = true;
    }

    async close(context: LockContext): Promise<void> {
        this.#isOpen = false;
        await this.#lock?.releaseLock(context, 'key');
    }
}

const LOCK_YAML = `
- descriptor: "pip-services:lock:redis:default:1.0"
  connection:
    host: {{REDIS_HOST}}
    port: {{REDIS_PORT}}
  credential:
    username: worker
    password: "{{{REDIS_PASS}}}"
  options:
    connect_timeout: 1000
    ttl: {{TTL}}`;

suite('DefaultRedisLockFactory', () => {
    test('creates the lock under any name', () => {
        const factory = new DefaultRedisLockFactory();
        assert.instanceOf(factory.create(Descriptor.fromString('pip-services:lock:redis:orders:1.0')), RedisLock);
    });

    test('creates the static discovery service, and leaves the kind memory to other factories', () => {
        const factory = new DefaultRedisLockFactory();
        assert.instanceOf(
            factory.create(Descriptor.fromString('pip-services:discovery:static:a:1.0')),
            StaticDiscovery,
        );
        assert.isNull(factory.canCreate(Descriptor.fromString('pip-services:discovery:memory:a:1.0')));
    });
});

suite('In a container', () => {
    const directory = mkdtempSync(join(tmpdir(), 'redis-lock-'));
    const password = 's3"cr&t';
    let redis: RedisServer;

    setup(async () => {
        redis = await RedisServer.start();
        await redis.client.call('ACL', 'SETUSER', 'worker', 'on', `>${password}`, '~*', '&*', '+@all');
    });
    suiteTeardown(() => rmSync(directory, { recursive: true }));

    /** Configures a consumer that opens before the lock does. */
    function configure<T extends Container | Container3>(container: T, overrides = {}): T {
        const file = join(directory, 'container.yml');
        writeFileSync(file, `- descriptor: "sample:consumer:default:default:1.0"${LOCK_YAML}`);
        const values = {
            REDIS_HOST: redis.host,
            REDIS_PORT: redis.port,
            REDIS_PASS: password,
            TTL: 30_000,
            ...overrides,
        };
        container.readConfigFromFile(CONTEXT as never, file, ConfigParams.fromValue(values));
        const factory = new Factory();
        factory.registerAsType(new Descriptor('sample', 'consumer', 'default', '*', '1.0'), Consumer);
        container.addFactory(factory);
        container.addFactory(new DefaultRedisLockFactory());
        return container;
    }

    for (const [version, ContainerClass, context] of [
        ['pip-services4', Container, CONTEXT],
        ['pip-services3', Container3, 'trace'],
    ] as const) {
        test(`${version} creates the lock from YAML for a component that opens before it`, async () => {
            const container = configure(new ContainerClass('sample'));
            await container.open(context as never);
            assert.strictEqual(await redis.client.exists('key'), 1);
            await container.close(context as never);
            assert.strictEqual(await redis.client.exists('key'), 0);
        });
    }

    test('an invalid option prevents the start', async () => {
        const error = await assertRejects(
            configure(new Container('sample'), { TTL: '30s' }).open(CONTEXT),
            'REF_ERROR',
        );
        // The container's own message says only that it could not create the component.
        assert.include(error.cause, 'options.ttl');
    });

    test('an unset host variable prevents the start instead of selecting localhost', async () => {
        const container = configure(new Container('sample'), { REDIS_HOST: undefined });
        assert.include((await assertRejects(container.open(CONTEXT), 'BAD_OPTION')).message, 'connection.host');
    });

    test('an unreachable server prevents the start, with the trace id in the error', async () => {
        const container = configure(new Container('sample'));
        await redis.kill();
        // The toolkit accepts both traceId and trace_id.
        const context = Context.fromTuples('traceId', 'trace');
        assert.strictEqual((await assertRejects(container.open(context), 'CONNECTION_FAILED')).trace_id, 'trace');
    });
});
