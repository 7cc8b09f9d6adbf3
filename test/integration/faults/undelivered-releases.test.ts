import { once } from 'node:events';
import { createServer, type AddressInfo } from 'node:net';
import { assert } from 'chai';
import type { RedisLock } from '../../../src';
import { ACQUIRE, INSPECT, RELEASE, TRANSFER } from '../../../src/store/redis/scripts';
import { FencingBarrier } from '../../../src/store/redlock/FencingBarrier';
import { assertRejects } from '../../support/assertRejects';
import { afterTest } from '../../support/hooks';
import { connectionSettings, openLock } from '../../support/locks';
import { waitForWaiters } from '../../support/lockState';
import { RedisServer } from '../../support/RedisServer';
import { realTime, stubTime } from '../../support/stubTime';
import { TcpProxy } from '../../support/TcpProxy';
import { openObservedLock, TelemetryRecorder } from '../../support/telemetry';
import { waitFor } from '../../support/waitFor';

/** Longer than any test, so that no renewal or expiry can explain a result. */
const HOUR = 3_600_000;
const OPTIONS = { 'options.ttl': HOUR, 'options.grace_period': 0 };
const CLOSED_PORT = 1;

function times<T>(count: number, create: (index: number) => T): T[] {
    return Array.from({ length: count }, (_, index) => create(index));
}

/** Calls again immediately after each error, as an impatient worker does. */
async function retryUntilAnswered<T>(call: () => Promise<T>): Promise<T> {
    for (;;) {
        const [outcome] = await Promise.allSettled([call()]);
        if (outcome.status === 'fulfilled') return outcome.value;
    }
}

suite('Releases during an outage', () => {
    let servers: [RedisServer, RedisServer, RedisServer];
    let redis: RedisServer;
    let proxy: TcpProxy;
    let lock: RedisLock;

    suiteSetup(async () => {
        const start = (): Promise<RedisServer> => RedisServer.startForSuite();
        servers = await Promise.all([start(), start(), start()]);
        [redis] = servers;
        for (const { text } of [ACQUIRE, INSPECT, RELEASE, TRANSFER]) await redis.client.script('LOAD', text);
        // After losing its connection, a client takes no lock from a server that has only just started.
        await waitFor(async () => /uptime_in_seconds:([4-9]|\d\d)/.test(await redis.client.info('server')));
    });
    suiteTeardown(() => Promise.all(servers.map((server) => server.stop())));

    setup(async () => {
        for (const { client } of servers) await client.flushall();
        proxy = await TcpProxy.start(redis.port);
        lock = await openLock({ ...proxy.settings, ...OPTIONS });
    });

    function redirect(port: number, target = proxy): void {
        target.redirect(port);
        target.disconnect();
    }

    test('a worker that retries resume after a lost reply gets the lease', async () => {
        const keys = times(30, (index) => `job:${index}`);
        for (const key of keys) await lock.acquire(null, key, { owner: key, autoRenew: false });
        proxy.redirect(CLOSED_PORT);
        proxy.resetOnReplyTo(TRANSFER.sha);
        await Promise.all(keys.map((key) => assertRejects(lock.resume(null, key, key), 'CONNECTION_FAILED')));
        assert.include((await redis.client.mget(keys)).join(), ';resumed');
        proxy.redirect(redis.port);
        const leases = await Promise.all(keys.map((key) => retryUntilAnswered(() => lock.resume(null, key, key))));
        assert.notInclude(leases, null);
    });

    for (const options of [{}, { permits: 2 }]) {
        test(`a try with ${JSON.stringify(options)} is not refused because of the client's own release`, async () => {
            const leases = await Promise.all(times(options.permits ?? 1, () => lock.acquire(null, 'key', options)));
            redirect(CLOSED_PORT);
            for (const lease of leases) assert.isTrue(await lease.release());
            proxy.redirect(redis.port);
            assert.isNotNull(await retryUntilAnswered(() => lock.tryAcquire(null, 'key', options)));
        });
    }

    test("a try is not refused because of the rollback of the client's previous try", async () => {
        proxy.redirect(CLOSED_PORT);
        proxy.resetOnReplyTo(ACQUIRE.sha);
        await assertRejects(lock.tryAcquire(null, 'key'), 'CONNECTION_FAILED');
        proxy.redirect(redis.port);
        assert.isNotNull(await retryUntilAnswered(() => lock.tryAcquire(null, 'key')));
    });

    test('a try is not refused because of a call that was aborted while its request was in flight', async () => {
        const controller = new AbortController();
        proxy.partition();
        const aborted = assertRejects(lock.acquire(null, 'key', { signal: controller.signal }), 'LOCK_ABORTED');
        controller.abort();
        await aborted;
        const attempt = lock.tryAcquire(null, 'key');
        proxy.heal();
        assert.isNotNull(await attempt);
    });

    test('the release of a resumed lock is retried for as long as the expiry that it inherited', async () => {
        await lock.acquire(null, 'key', { owner: 'job', autoRenew: false });
        const lease = await lock.resume(null, 'key', 'job', { ttl: 60_000 });
        redirect(CLOSED_PORT);
        await lease?.release();
        stubTime({ monotonicNow: () => realTime.monotonicNow() + HOUR / 2 });
        proxy.redirect(redis.port);
        await waitFor(() => redis.client.exists('key'), 0);
    });

    test("a Redlock try is not refused because of the client's own release", async () => {
        const proxies = await Promise.all(servers.map(({ port }) => TcpProxy.start(port)));
        const redlock = await openLock({ ...connectionSettings(proxies), ...OPTIONS, 'options.topology': 'redlock' });
        const lease = await redlock.acquire(null, 'key');
        for (const node of proxies) redirect(CLOSED_PORT, node);
        assert.isTrue(await lease.release());
        for (const [index, { port }] of servers.entries()) proxies[index]?.redirect(port);
        assert.isNotNull(await retryUntilAnswered(() => redlock.tryAcquire(null, 'key')));
    });

    test('close warns of the releases that it gives up', async () => {
        const recorder = new TelemetryRecorder();
        const settings = { ...proxy.settings, ...OPTIONS, 'options.command_timeout': 1000 };
        const observed = await openObservedLock(recorder, settings);
        const lease = await observed.acquire(null, 'key');
        redirect(CLOSED_PORT);
        await lease.release();
        await observed.close(null);
        assert.lengthOf(recorder.linesMatching(/^warn .*Closing with undelivered releases/), 1);
    });

    test('close waits for a Redlock release that is delayed because the clocks of the nodes differ', async () => {
        const redlock = await openLock({ ...connectionSettings(servers), ...OPTIONS, 'options.topology': 'redlock' });
        // oxlint-disable-next-line typescript/unbound-method -- it is applied to the right receiver below
        const { delayReleaseUntil } = FencingBarrier.prototype;
        FencingBarrier.prototype.delayReleaseUntil = function (grantId) {
            delayReleaseUntil.call(this, grantId, realTime.monotonicNow() + 200);
        };
        afterTest(() => (FencingBarrier.prototype.delayReleaseUntil = delayReleaseUntil));
        await redlock.acquire(null, 'key');
        await redlock.close(null);
        for (const { client } of servers) await waitFor(() => client.exists('key'), 0);
    });

    suite('while the server replies LOADING', () => {
        const MAX_REQUESTS_PER_SECOND = 50;
        /** The SHA of each script request that was refused. */
        let requests: string[];

        /** Redis cannot be kept loading for a chosen time, so a stand-in takes its place. */
        async function beginLoading(): Promise<void> {
            requests = [];
            const loading = createServer((socket) => {
                let unparsed = '';
                socket.on('error', () => undefined);
                socket.on('data', (data) => {
                    const lines = (unparsed + data.toString()).split('\r\n');
                    unparsed = lines.pop() ?? '';
                    for (const line of lines) {
                        if (/^[0-9a-f]{40}$/.test(line)) requests.push(line);
                        if (line.startsWith('*')) socket.write('-LOADING Redis is loading the dataset in memory\r\n');
                    }
                });
            });
            await once(loading.listen(0, '127.0.0.1'), 'listening');
            afterTest(() => {
                redirect(redis.port);
                loading.close();
            });
            redirect((loading.address() as AddressInfo).port);
            await waitFor(async () => (await assertRejects(lock.inspect(null, 'key'))).message.includes('LOADING'));
        }

        async function assertFewRequests(): Promise<void> {
            const [startedAt, countBefore] = [performance.now(), requests.length];
            await waitFor(() => requests.length >= countBefore + 15);
            const seconds = (performance.now() - startedAt) / 1000;
            assert.isBelow((requests.length - countBefore) / seconds, MAX_REQUESTS_PER_SECOND);
        }

        test('calls that fail are not rolled back', async () => {
            await beginLoading();
            await Promise.all(times(200, (index) => assertRejects(lock.tryAcquire(null, `key:${index}`))));
            await assertRejects(lock.inspect(null, 'key'));
            // The health check also sends this script.
            assert.isBelow(requests.filter((sha) => sha === RELEASE.sha).length, 100);
        });

        test('200 releases cost no more than a few, and are all delivered afterwards', async () => {
            const options = { autoRenew: false };
            const leases = await Promise.all(times(200, (index) => lock.acquire(null, `key:${index}`, options)));
            await beginLoading();
            await Promise.all(leases.map((lease) => lease.release()));
            await assertFewRequests();
            redirect(redis.port);
            await waitFor(() => redis.client.dbsize(), 0);
        });

        test('500 waiters cost no more than a few, and are all served afterwards', async () => {
            const holder = await openLock({ ...redis.settings, ...OPTIONS });
            const lease = await holder.acquire(null, 'key');
            await beginLoading();
            const waiters = times(500, () => lock.withLock(null, 'key', { timeout: Infinity }, () => undefined));
            await waitFor(() => requests.length >= 500);
            await assertFewRequests();
            redirect(redis.port);
            await waitForWaiters(holder, 'key', 500);
            await lease.release();
            await Promise.all(waiters);
        });
    });
});
