import { inspect } from 'node:util';
import { assert } from 'chai';
import type { RedisLock } from '../../../src';
import { allowLateReplies } from '../../support/allowLateReplies';
import { assertRejects } from '../../support/assertRejects';
import { waitForWaiters } from '../../support/lockState';
import { holdersKey, queueKey, standbyKey } from '../../support/redisKeys';
import { RedisServer } from '../../support/RedisServer';
import { openObservedLock, TelemetryRecorder } from '../../support/telemetry';

const SESSION = '{"user":"alice","token":"s3cret"}';

suite('Application data in the same database', () => {
    let redis: RedisServer;
    let recorder: TelemetryRecorder;
    let lock: RedisLock;

    setup(async () => {
        redis = await RedisServer.start();
        recorder = new TelemetryRecorder();
        lock = await openObservedLock(recorder, redis.settings);
    });

    /** Takes a shared lock and queues a writer, which creates both auxiliary keys, then releases everything. */
    async function contend(key: string, whileContended?: () => Promise<void>): Promise<void> {
        const reader = await lock.acquire(null, key, { mode: 'shared' });
        const writer = lock.withLock(null, key, () => undefined);
        await waitForWaiters(lock, key, 1);
        await whileContended?.();
        await reader.release();
        await writer;
    }

    test('sorted sets whose names extend the lock key are left intact', async () => {
        const names = ['queue', 'shared', 'holders'].map((suffix) => `{acme}:mail:${suffix}`);
        for (const name of names) await redis.client.zadd(name, 1, 'job:1', 2, 'job:2', 3, 'job:3');
        await contend('{acme}:mail');
        for (const name of names) {
            assert.deepEqual(await redis.client.zrangebyscore(name, 1, 3), ['job:1', 'job:2', 'job:3']);
            assert.strictEqual(await redis.client.pttl(name), -1);
        }
    });

    for (const key of ['mail', '{acme}:mail']) {
        test(`the auxiliary keys of ${key} have the reserved suffix`, () =>
            contend(key, async () => {
                const lastingKeys = (await redis.client.keys('*')).filter((name) => name !== standbyKey(key));
                assert.sameMembers(lastingKeys, [key, queueKey(key), holdersKey(key)]);
            }));
    }

    test('list does not report auxiliary keys', () =>
        contend('mail', async () => {
            assert.deepEqual(
                (await lock.list(null, '*')).map(({ key }) => key),
                ['mail'],
            );
        }));

    test('list skips keys of other types', async () => {
        await redis.client.rpush('jobs', 'job:1');
        assert.isEmpty(await lock.list(null, '*'));
    });

    for (const suffix of ['+', '+0', '+2x', '+2\n', '-cache']) {
        test(`the value of a semaphore followed by ${JSON.stringify(suffix)} is not taken for a lock`, async () => {
            const value = `__redis-lock__:shared${suffix}`;
            await redis.client.set('key', value, 'PX', 600_000);
            await redis.client.config('RESETSTAT');
            assert.isEmpty(await lock.list(null, '*'));
            assert.notInclude(await redis.client.info('commandstats'), 'cmdstat_eval');
            assert.deepEqual((await lock.inspect(null, 'key')).holders, [{ foreign: true }]);
            assert.isNull(await lock.tryAcquire(null, 'key', { permits: 9, weight: 2 }));
            assert.strictEqual(await redis.client.get('key'), value);
        });
    }

    suite('a string with a TTL', () => {
        setup(() => redis.client.set('session:42', SESSION, 'PX', 600_000));

        async function assertIntact(): Promise<void> {
            assert.strictEqual(await redis.client.get('session:42'), SESSION);
            assert.isAbove(await redis.client.pttl('session:42'), 400_000);
        }

        test('is reported by inspect as a foreign holder, without its value', async () => {
            assert.deepEqual((await lock.inspect(null, 'session:42')).holders, [{ foreign: true }]);
        });

        test('is not revealed by list, errors or logs', async () => {
            allowLateReplies();
            const error = await assertRejects(lock.acquire(null, 'session:42', { timeout: 20 }), 'LOCK_TIMEOUT');
            const output = inspect([await lock.list(null, '*'), error, recorder], { depth: 20, showHidden: true });
            assert.notMatch(output, /alice|s3cret/);
        });

        test('survives attempts to acquire, resume and release it', async () => {
            allowLateReplies();
            for (const options of [{}, { mode: 'shared' }, { permits: 2 }] as const) {
                assert.isNull(await lock.tryAcquire(null, 'session:42', { ...options, timeout: 20 }));
            }
            assert.isNull(await lock.resume(null, 'session:42', SESSION));
            await lock.releaseLock(null, 'session:42');
            await assertIntact();
        });

        test('survives forceRelease with anything but its exact value', async () => {
            for (const foreignValue of ['alice', SESSION.slice(0, -1), `${SESSION} `, '*', 'undefined']) {
                assert.isFalse(await lock.forceRelease(null, 'session:42', { foreignValue }));
            }
            assert.isFalse(await lock.forceRelease(null, 'session:42', { owner: SESSION }));
            await assertIntact();
        });

        test('is removed by forceRelease with its exact value', async () => {
            assert.isTrue(await lock.forceRelease(null, 'session:42', { foreignValue: SESSION }));
            assert.strictEqual(await redis.client.exists('session:42'), 0);
        });
    });

    for (const [description, value] of [
        ['without any holder id syntax', 'token'],
        ['that resembles a permit', 'a:b~+3'],
        ['longer than any holder id', 'x'.repeat(5000)],
    ] as const) {
        test(`forceRelease removes a foreign value ${description}`, async () => {
            await redis.client.set('key', value);
            assert.isTrue(await lock.forceRelease(null, 'key', { foreignValue: value }));
            assert.isEmpty(await redis.client.keys('*'));
        });
    }
});
