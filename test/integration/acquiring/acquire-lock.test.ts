import { assert } from 'chai';
import type { RedisLock } from '../../../src';
import { allowLateReplies } from '../../support/allowLateReplies';
import { assertRejects } from '../../support/assertRejects';
import { CPU_BOUND_TIMEOUT_MS } from '../../support/cpuBound';
import { openLock, type Settings } from '../../support/locks';
import { RedisServer } from '../../support/RedisServer';
import { captureProcessWarnings, openObservedLock, TelemetryRecorder } from '../../support/telemetry';
import { waitFor } from '../../support/waitFor';

const TTL_MS = 20_000;

suite('acquireLock', () => {
    let redis: RedisServer;
    let processWarnings: string[];

    setup(async () => {
        allowLateReplies();
        processWarnings = captureProcessWarnings();
        redis = await RedisServer.start();
        await redis.client.set('busy', 'another client');
    });

    function open(settings: Settings = {}): Promise<RedisLock> {
        return openLock({ ...redis.settings, ...settings });
    }

    for (const [limit, settings, timeout, expectedMs] of [
        ['retries × retry_timeout by default', { 'options.retry_timeout': 150 }, undefined, 450],
        ['its timeout, ignoring the default retries', { 'options.retry_timeout': 10 }, 200, 200],
        ['its timeout if the retry budget is longer', { 'options.retries': 1_000_000 }, 200, 200],
        ['the retry budget if its timeout is longer', { 'options.retries': 2 }, 600_000, 200],
    ] as const) {
        test(`waits for ${limit}`, async () => {
            const lock = await open(settings);
            const startedAt = performance.now();
            const { message } = await assertRejects(lock.acquireLock(null, 'busy', TTL_MS, timeout), 'LOCK_TIMEOUT');
            assert.include(message, `Timed out after ${expectedMs} ms`);
            // A timer can fire up to 1 ms early.
            assert.isAtLeast(performance.now() - startedAt, expectedMs - 1);
        });
    }

    suite('with a configured retry budget', () => {
        const BUDGET = { 'options.retries': 3, 'options.retry_timeout': 20 };
        let recorder: TelemetryRecorder;
        let lock: RedisLock;

        setup(async () => {
            recorder = new TelemetryRecorder();
            lock = await openObservedLock(recorder, { ...redis.settings, ...BUDGET });
        });

        test('names options.retries in a LOCK_TIMEOUT that the budget caused', async () => {
            const { message } = await assertRejects(lock.acquireLock(null, 'busy', TTL_MS, 5000), 'LOCK_TIMEOUT');
            assert.include(message, 'options.retries');
        });

        test('warns only the first time that the budget shortens a timeout', async () => {
            for (let call = 0; call < 2; call++) await assertRejects(lock.acquireLock(null, 'busy', TTL_MS, 5000));
            assert.lengthOf(recorder.warnings, 1);
            assert.include(recorder.warnings[0], 'options.retries');
        });

        test('emits a process warning if there is no logger', async () => {
            await assertRejects((await open(BUDGET)).acquireLock(null, 'busy', TTL_MS, 5000), 'LOCK_TIMEOUT');
            assert.include(processWarnings.join(), 'options.retries');
        });

        test('does not mention the budget when the timeout is shorter', async () => {
            const { message } = await assertRejects(lock.acquireLock(null, 'busy', TTL_MS, 10), 'LOCK_TIMEOUT');
            assert.notInclude(message, 'options.retries');
            assert.isEmpty(recorder.warnings);
        });

        test('rejects an invalid timeout instead of replacing it with the budget', async () => {
            await assertRejects(lock.acquireLock(null, 'key', TTL_MS, '5000' as never), 'BAD_ARGUMENT');
        });
    });

    test('does not renew the lock by default', async () => {
        await (await open()).acquireLock(null, 'key', 300);
        await waitFor(() => redis.client.exists('key'), 0);
    });

    test('renews the lock with options.auto_renew, as does tryAcquireLock', async () => {
        const lock = await open({ 'options.auto_renew': true });
        await lock.acquireLock(null, 'a', 900);
        await lock.tryAcquireLock(null, 'b', 900);
        await redis.client.set('timer', '', 'PX', 1000);
        await waitFor(() => redis.client.exists('timer'), 0);
        assert.strictEqual(await redis.client.exists('a', 'b'), 2);
    });

    test('acquires and releases 5,000 keys concurrently', async function () {
        // No lock expires and no request times out before the test itself does.
        const limitMs = CPU_BOUND_TIMEOUT_MS;
        this.timeout(limitMs);
        const lock = await open({ 'options.command_timeout': limitMs });
        const keys = Array.from({ length: 5000 }, (_, index) => `key:${index}`);
        await Promise.all(keys.map((key) => lock.acquireLock(null, key, limitMs, limitMs)));
        assert.strictEqual(await redis.client.dbsize(), keys.length + 1);
        assert.lengthOf(await lock.list(null, '*'), keys.length);
        await Promise.all(keys.map((key) => lock.releaseLock(null, key)));
        assert.strictEqual(await redis.client.dbsize(), 1);
    });
});
