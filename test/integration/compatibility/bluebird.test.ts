import { setTimeout as sleep } from 'node:timers/promises';
import { assert } from 'chai';
import { openTelemetry } from '../../../src/observability/openTelemetry';
import { assertRejects } from '../../support/assertRejects';
import { connectionSettings, openLock } from '../../support/locks';
import { testInOwnProcess } from '../../support/ownProcess';
import { RedisServer } from '../../support/RedisServer';
import { waitFor } from '../../support/waitFor';

function testWithBluebird(title: string, body: (server: RedisServer) => Promise<void>): void {
    testInOwnProcess(title, async () => body(await RedisServer.start()), require.resolve('./installBluebird'));
}

suite('With Bluebird as the global Promise', () => {
    testWithBluebird('a renewal finds that the key was deleted', async (server) => {
        const lock = await openLock(server.settings);
        const lease = await lock.acquire(null, 'key');
        await server.client.del('key');
        await assertRejects(lease.renew(), 'LOCK_LOST');
        assert.isFalse(lease.isHeld());
        assert.strictEqual(lease.signal.reason.code, 'LOCK_LOST');
    });

    testWithBluebird('a lease expires while Redis is unreachable', async (server) => {
        const lock = await openLock(server.settings);
        const { signal } = await lock.acquire(null, 'key', { ttl: 3000 });
        await server.kill();
        await waitFor(() => signal.reason?.code, 'LOCK_LOST');
    });

    testWithBluebird('withLock takes and releases two keys', async (server) => {
        const lock = await openLock(server.settings);
        assert.strictEqual(await lock.withLock(null, ['a', 'b'], () => server.client.exists('a', 'b')), 2);
        assert.strictEqual(await server.client.exists('a', 'b'), 0);
    });

    testWithBluebird('list finds a lock on Redlock nodes', async (server) => {
        const nodes = connectionSettings([server, await RedisServer.start(), await RedisServer.start()]);
        const lock = await openLock({ ...nodes, 'options.topology': 'redlock', 'options.grace_period': 0 });
        await lock.acquire(null, 'key');
        assert.deepEqual(
            (await lock.list(null, '*')).map(({ key }) => key),
            ['key'],
        );
    });

    testWithBluebird('options.replicas is refused for a user without WAIT', async (server) => {
        await server.client.acl('SETUSER', 'default', '-wait');
        const error = await assertRejects(openLock({ ...server.settings, 'options.replicas': 1 }), 'BAD_OPTION');
        assert.match(error.message, /options\.replicas needs the WAIT command/);
    });

    testWithBluebird('rejections of a listener, an attributes function and a context are ignored', async (server) => {
        const promises: Promise<never>[] = [];
        const reject = (): never => {
            promises.push(Promise.reject(new Error('A fault of the application')));
            return promises.at(-1) as never;
        };
        const lock = await openLock(server.settings);
        lock.addListener({ onEvent: reject });
        lock.addListener(openTelemetry({ attributes: reject }));
        await lock.withLock({ get: reject }, 'key', () => undefined);
        assert.isNotEmpty(promises);
        // Bluebird reports an unhandled rejection from a timer of 1 ms, which fires before this one, and fails the test.
        await sleep(2);
    });
});
