import { assert } from 'chai';
import { isTransientError } from '../../../src';
import { allowLateReplies } from '../../support/allowLateReplies';
import { assertRejects } from '../../support/assertRejects';
import { connectionSettings, openLock } from '../../support/locks';
import { RedisServer } from '../../support/RedisServer';
import { TcpProxy } from '../../support/TcpProxy';
import { createObservedLock, openObservedLock, TelemetryRecorder } from '../../support/telemetry';
import { waitFor } from '../../support/waitFor';

const MOVED = 'MOVED 3999 10.0.0.7:6379';
const ASK = 'ASK 3999 10.0.0.7:6379';
const LONG_TTL = { ttl: 600_000 };
/** A call that waits for it fails the test. */
const LONG_CONNECT_TIMEOUT = { 'options.connect_timeout': 600_000 };

suite('Behind a proxy that passes redirections on', () => {
    let redis: RedisServer;
    let proxy: TcpProxy;

    setup(async () => {
        redis = await RedisServer.start();
        proxy = await TcpProxy.start(redis.port);
    });

    // Otherwise `close` waits for the undelivered rollbacks.
    teardown(() => proxy.rejectScripts(undefined));

    /** Waits until the client has shown that it retries. */
    async function endFailover(): Promise<void> {
        const before = proxy.rejectedScripts;
        await waitFor(() => proxy.rejectedScripts > before + 4);
        proxy.rejectScripts(undefined);
    }

    for (const reply of [MOVED, ASK]) {
        test(`a try reports "${reply}" as a transient outage`, async () => {
            const lock = await openLock(proxy.settings);
            proxy.rejectScripts(reply);
            const error = await assertRejects(lock.tryAcquire(null, 'key'), 'CONNECTION_FAILED');
            assert.include(error.message, reply);
            assert.isTrue(isTransientError(error));
        });
    }

    test('a candidate of a lazily opened client stays in the election', async () => {
        // A release of ours could hand the lock over without a request of the candidate.
        await redis.client.set('key', 'another leader');
        const lock = createObservedLock(new TelemetryRecorder(), proxy.settings);
        const election = lock.campaign(null, 'key', () => undefined);
        await waitFor(async () => (await lock.inspect(null, 'key')).waiters, 1);
        proxy.rejectScripts(MOVED);
        await redis.client.del('key');
        await Promise.race([endFailover(), election.done]);
        await waitFor(() => election.isLeader);
    });

    test('a finished withLock returns its result, and its key is released after the failover', async () => {
        const lock = await openLock(proxy.settings);
        const result = await lock.withLock(null, 'key', LONG_TTL, () => {
            proxy.rejectScripts(MOVED);
            return 'done';
        });
        assert.strictEqual(result, 'done');
        await endFailover();
        await waitFor(() => redis.client.exists('key'), 0);
    });

    test('a release after close outlasts the failover', async () => {
        allowLateReplies();
        const lock = await openLock({ ...proxy.settings, ...LONG_CONNECT_TIMEOUT });
        await lock.acquireLock(null, 'key', LONG_TTL.ttl);
        await lock.close(null);
        proxy.rejectScripts(MOVED);
        await Promise.all([lock.releaseLock(null, 'key'), endFailover()]);
        assert.strictEqual(await redis.client.exists('key'), 0);
    });

    test('a Redlock waiter turns to the other nodes', async () => {
        const nodes = [proxy, await RedisServer.start(), await RedisServer.start()];
        const redlock = { 'options.topology': 'redlock', 'options.grace_period': 0 };
        const lock = await openLock({ ...connectionSettings(nodes), ...redlock });
        const holder = await lock.acquire(null, 'key', LONG_TTL);
        const waiting = lock.acquire(null, 'key');
        await waitFor(async () => (await lock.inspect(null, 'key')).waiters, 1);
        proxy.rejectScripts(MOVED);
        const [, lease] = await Promise.all([holder.release(), waiting]);
        assert.isTrue(lease.isHeld());
    });

    test('the first open of an address fails at once, also after that of another', async () => {
        const lock = await openLock(redis.settings);
        await lock.close(null);
        lock.configure({ connection: { host: proxy.host, port: proxy.port }, options: { connect_timeout: 600_000 } });
        proxy.rejectScripts(MOVED);
        const error = await assertRejects(lock.open(null), 'SERVER_REFUSED');
        assert.include(error.message, '(see options.topology)');
        assert.isFalse(isTransientError(error));
    });

    for (const reply of ['NOPERM this user has no permissions', 'CROSSSLOT Keys must hash to the same slot']) {
        test(`"${reply}" is not taken for a failover`, async () => {
            const lock = await openObservedLock(new TelemetryRecorder(), proxy.settings);
            proxy.rejectScripts(reply);
            await assertRejects(lock.acquire(null, 'key', { timeout: Infinity }), 'SERVER_REFUSED');
        });
    }
});
