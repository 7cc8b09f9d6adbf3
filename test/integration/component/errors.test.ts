import { inspect } from 'node:util';
import { assert } from 'chai';
import { Redis as Redis5 } from 'ioredis5';
import { ErrorDescriptionFactory, InvocationException } from 'pip-services4-commons-node';
import { isLockError, type RedisLock } from '../../../src';
import { allowLateReplies } from '../../support/allowLateReplies';
import { assertRejects } from '../../support/assertRejects';
import { createLock, openLock } from '../../support/locks';
import { waitForWaiters } from '../../support/lockState';
import { RedisServer } from '../../support/RedisServer';

suite('Errors', () => {
    let redis: RedisServer;
    let lock: RedisLock;

    setup(async () => {
        redis = await RedisServer.start();
        lock = await openLock(redis.settings);
    });

    for (const [code, call] of [
        ['LOCK_TIMEOUT', () => lock.acquireLock(null, 'busy', 5000, 10)],
        ['LOCK_ABORTED', () => lock.acquire(null, 'busy', { signal: AbortSignal.timeout(50) })],
        ['LOCK_LOST', () => lock.withLock(null, 'key', () => redis.client.flushall())],
        ['SERVER_REFUSED', () => lock.withLock(null, 'list', () => undefined)],
        ['BAD_ARGUMENT', () => lock.inspect(null, '')],
        ['NOT_OPENED', () => createLock({}).acquire(null, 'key')],
    ] as const) {
        test(`the stack trace of ${code} includes the caller`, async () => {
            allowLateReplies();
            await lock.acquire(null, 'busy');
            await redis.client.rpush('list', 'item');
            const applicationCode = async (): Promise<void> => void (await call());
            assert.include((await assertRejects(applicationCode(), code)).stack, 'at async applicationCode');
        });
    }

    // Other libraries, such as Temporal, recognize a cancellation by this name.
    suite('LOCK_ABORTED is named AbortError, and keeps its code and class,', () => {
        function assertIsAbortError(error: unknown): void {
            assert.propertyVal(error, 'name', 'AbortError');
            assert.isTrue(isLockError(error, 'LOCK_ABORTED'));
            assert.instanceOf(error, InvocationException);
            assert.strictEqual(ErrorDescriptionFactory.create(error).code, 'LOCK_ABORTED');
        }

        test('if the signal has aborted before the call', async () => {
            assertIsAbortError(await assertRejects(lock.acquire(null, 'key', { signal: AbortSignal.abort() })));
        });

        test('if the signal aborts while the call waits', async () => {
            await lock.acquire(null, 'busy');
            const controller = new AbortController();
            const call = assertRejects(lock.withLock(null, 'busy', { signal: controller.signal }, () => undefined));
            await waitForWaiters(lock, 'busy', 1);
            controller.abort(new Error('The activity was cancelled.'));
            assertIsAbortError(await call);
        });

        test('as the reason of the signal of a released lease', async () => {
            const signal = await lock.withLock(null, 'key', (lease) => lease.signal);
            assertIsAbortError(signal.reason);
        });
    });

    suite('LOCK_TIMEOUT', () => {
        test('is a 409 that names the key', async () => {
            await lock.acquire(null, 'order:42');
            const rival = await openLock(redis.settings);
            const error = await assertRejects(rival.acquireLock('trace', 'order:42', 5000, 0), 'LOCK_TIMEOUT');
            assert.include(error.message, 'order:42');
            assert.include(error, { status: 409, trace_id: 'trace' });
            assert.strictEqual(error.details?.getAsString('key'), 'order:42');
        });

        // The error reaches HTTP clients, and either the owner or the holder id is enough for forceRelease.
        test("hides the holder's id, owner and trace id", async () => {
            const { holderId } = await lock.acquire('secret-trace', 'key', { owner: 'secret-owner' });
            const clientId = /[0-9a-f]{16}/.exec(holderId)?.[0] ?? assert.fail(holderId);
            for (const client of [lock, await openLock(redis.settings)]) {
                const error = await assertRejects(client.acquire(null, 'key', { timeout: 0 }), 'LOCK_TIMEOUT');
                const output = JSON.stringify(error) + inspect(error, { depth: 20 });
                for (const secret of ['secret-', clientId]) assert.notInclude(output, secret);
            }
        });
    });

    for (const [source, create] of [
        ['the configuration', (password: string) => createLock({ ...redis.settings, 'credential.password': password })],
        [
            'an ioredis 5 client',
            (password: string) => createLock({}, new Redis5({ port: redis.port, password, lazyConnect: true })),
        ],
    ] as const) {
        test(`a logged error is brief and hides a wrong password from ${source}`, async () => {
            await redis.client.config('SET', 'requirepass', 's3cret');
            const error = await assertRejects(create('s3cret-typo').open(null), 'SERVER_REFUSED');
            for (const output of [JSON.stringify(error), inspect(error, { depth: 20, showHidden: true })]) {
                assert.notInclude(output, 's3cret');
                // The stack trace repeats the path of the project, which can have any length.
                assert.isBelow(output.replaceAll(process.cwd(), '').length, 2000);
            }
        });
    }
});
