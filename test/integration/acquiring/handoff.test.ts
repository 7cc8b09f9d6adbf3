import { assert } from 'chai';
import type { AcquireOptions, Lease, RedisLock } from '../../../src';
import { POLL_INTERVAL_MS } from '../../../src/store/LockStore';
import { scriptKeysFor } from '../../../src/store/redis/auxiliaryKeys';
import { ACQUIRE, RELEASE } from '../../../src/store/redis/scripts';
import { assertRejects } from '../../support/assertRejects';
import { heapUsedAfterGc } from '../../support/heap';
import { afterTest } from '../../support/hooks';
import { LockProcess } from '../../support/LockProcess';
import { openLock, type Settings } from '../../support/locks';
import { testInOwnProcess } from '../../support/ownProcess';
import { acquiredKey, queueKey, standbyKey } from '../../support/redisKeys';
import { RedisServer } from '../../support/RedisServer';
import { realTime, stubTime } from '../../support/stubTime';
import { TcpProxy } from '../../support/TcpProxy';
import { waitFor } from '../../support/waitFor';

const HOUR = 3_600_000;
const OPTIONS = { 'options.ttl': HOUR, 'options.command_timeout': HOUR };
/** The validity of a new lease: its TTL, less the allowances for clock drift and rounding. */
const VALIDITY_MS = 0.99 * HOUR - 2;

interface Standby {
    readonly lease: Promise<Lease>;
    readonly nonce: string;
    readonly holderId: string;
    readonly channel: string;
}

suite('Handoff', () => {
    let redis: RedisServer;
    let rival: RedisLock;
    let first: Lease;
    /** How far the clients' clocks have advanced. They stand still, and no waiter polls unless it is notified. */
    let elapsedMs: number;

    setup(async () => {
        redis = await RedisServer.start();
        for (const { text } of [ACQUIRE, RELEASE]) await redis.client.script('LOAD', text);
        const [monotonic, wallClock] = [realTime.monotonicNow(), realTime.wallClockNow()];
        elapsedMs = 0;
        stubTime({
            monotonicNow: () => monotonic + elapsedMs,
            wallClockNow: () => wallClock + elapsedMs,
            startTimer: (delay, action) => realTime.startTimer(delay >= POLL_INTERVAL_MS ? HOUR : delay, action),
        });
        first = await (await open()).acquire(null, 'key');
        rival = await open();
    });

    function open(settings: Settings = {}): Promise<RedisLock> {
        return openLock({ ...redis.settings, ...OPTIONS, ...settings });
    }

    /** Queues a first waiter, and keeps its standby from expiring. */
    async function standBy(
        client: Pick<RedisLock, 'acquire'>,
        options: AcquireOptions = {},
        key = 'key',
    ): Promise<Standby> {
        const lease = client.acquire(null, key, options);
        lease.catch(() => undefined);
        await waitFor(() => redis.client.zcard(queueKey(key)), 1);
        const [holderId = ''] = await redis.client.zrange(queueKey(key), '0', '0');
        const channel = `redis-lock:${holderId.replace(/:[^:]*$/, '')}`;
        await waitFor(async () => {
            const isStandingBy = (await redis.client.pexpire(standbyKey(key), HOUR)) === 1;
            // The standby has expired before a busy machine could extend it, so let the waiter poll again.
            if (!isStandingBy) await redis.client.publish(channel, holderId);
            return isStandingBy;
        });
        const [nonce = ''] = String(await redis.client.get(standbyKey(key))).split(' ');
        return { lease, nonce, holderId, channel };
    }

    async function countScripts(action: () => Promise<unknown>): Promise<number> {
        const before = await redis.scriptCalls();
        await action();
        return (await redis.scriptCalls()) - before;
    }

    /** Publishes a handoff, and asserts that the waiter answers it with a poll instead of taking the lock. */
    async function assertOnlyPolls({ lease, channel, holderId }: Standby, nonce: string): Promise<void> {
        const before = await redis.scriptCalls();
        let isAcquired = false;
        lease.then(
            () => (isAcquired = true),
            () => undefined,
        );
        await redis.client.publish(channel, `1 ${nonce} ${holderId}`);
        await waitFor(async () => isAcquired || (await redis.scriptCalls()) > before);
        assert.isFalse(isAcquired);
    }

    test('the release grants the lock to the first waiter, with its own TTL and a greater token', async () => {
        const { lease } = await standBy(rival, { ttl: 2 * HOUR });
        assert.strictEqual(await countScripts(() => first.release().then(() => lease)), 1);
        assert.isAbove((await lease).fencingToken, first.fencingToken);
        assert.isAbove(await redis.client.pttl('key'), HOUR);
        assert.sameMembers(await redis.client.keys('*'), ['key', acquiredKey('key')]);
    });

    test("the lease counts from the waiter's poll, not from the handoff", async () => {
        const { lease } = await standBy(rival);
        elapsedMs += 900;
        await first.release();
        assert.closeTo((await lease).remaining(), VALIDITY_MS - 900, 0.1);
    });

    test('a waiter confirms a handoff that is too old, and gets its full TTL', async () => {
        const { lease } = await standBy(rival);
        elapsedMs += 1100;
        await first.release();
        assert.closeTo((await lease).remaining(), VALIDITY_MS, 0.1);
    });

    test('a waiter that has not polled recently gets only a reservation', async () => {
        const child = await LockProcess.start(redis.settings);
        await child.run(async (state) => void state.lock.acquire(null, 'key'), null);
        await waitFor(() => redis.client.zcard(queueKey('key')), 1);
        child.pause();
        await waitFor(() => redis.client.exists(standbyKey('key')), 0);
        await first.release();
        assert.isAtMost(await redis.client.pttl('key'), 1000);
    });

    test('each grant makes the next waiter stand by', async () => {
        const { lease } = await standBy(rival);
        const next = rival.acquire(null, 'key');
        await waitFor(() => redis.client.zcard(queueKey('key')), 2);
        const before = await redis.scriptCalls();
        await first.release();
        await waitFor(() => redis.scriptCalls(), before + 2);
        await (await lease).release();
        await next;
    });

    test('a call queues with its first request if its client is already waiting for the key', async () => {
        await standBy(rival);
        const scripts = await countScripts(async () => {
            rival.acquire(null, 'key').catch(() => undefined);
            await waitFor(() => redis.client.zcard(queueKey('key')), 2);
        });
        assert.strictEqual(scripts, 1);
    });

    test('such a call does not overtake one that is still in its first attempt', async () => {
        const proxy = await TcpProxy.start(redis.port);
        const client = await open(proxy.settings);
        await client.tryAcquire(null, 'key', { timeout: 1000 });
        const order: number[] = [];
        const call = (index: number): Promise<unknown> => client.withLock(null, 'key', () => order.push(index));
        const calls = [call(0)];
        proxy.delay(50);
        // Some of these start before the first call is waiting, and the others afterwards.
        while (calls.length < 3 || (await redis.client.zcard(queueKey('key'))) === 0) {
            calls.push(call(calls.length));
            await realTime.sleep(10);
        }
        await waitFor(() => redis.client.zcard(queueKey('key')), calls.length);
        proxy.heal();
        await first.release();
        await Promise.all(calls);
        assert.deepEqual(order, [...calls.keys()]);
    });

    test('a forged or replayed handoff grants nothing', async () => {
        const standby = await standBy(rival);
        // Each message makes the waiter poll, which replaces its nonce.
        for (const nonce of ['guess', standby.nonce, 'undefined']) await assertOnlyPolls(standby, nonce);
    });

    test('the nonce is a random UUID, which a forger cannot guess', async () => {
        const { nonce } = await standBy(rival);
        assert.match(nonce, /^[\da-f]{8}-[\da-f]{4}-4[\da-f]{3}-[\da-f]{4}-[\da-f]{12}$/);
    });

    test('a copy of a handoff cannot replace its fencing token', async () => {
        const { lease, nonce, holderId, channel } = await standBy(rival);
        const forgeries = ['junk', nonce].map((forged) => ['publish', channel, `1 ${forged} ${holderId}`]);
        const keys = scriptKeysFor('key');
        await redis.client.multi([['evalsha', RELEASE.sha, keys.length, ...keys, first.holderId], ...forgeries]).exec();
        assert.isAbove((await lease).fencingToken, first.fencingToken);
    });

    test('a handoff grants nothing once the connection has been lost, because the server may be deposed', async () => {
        const proxy = await TcpProxy.start(redis.port);
        const waiter = await open(proxy.settings);
        const standby = await standBy(waiter);
        const { connectionCount } = proxy;
        await redis.client.call('CLIENT', 'KILL', 'TYPE', 'normal');
        await waitFor(() => proxy.connectionCount > connectionCount);
        // The first reply shows that the connection is ready, and the second that its probe has returned.
        for (let round = 0; round < 2; round++) await waiter.inspect(null, 'key');
        await assertOnlyPolls(standby, standby.nonce);
    });

    test('a waiter that aborts while it is being granted passes the lock on', async () => {
        const controller = new AbortController();
        const { lease } = await standBy(rival, { signal: controller.signal });
        const next = rival.acquire(null, 'key');
        await waitFor(() => redis.client.zcard(queueKey('key')), 2);
        const released = first.release();
        controller.abort();
        await Promise.all([released, assertRejects(lease, 'LOCK_ABORTED'), next]);
    });

    test('a waiter that gives up does not hand the lock to its own reservation', async () => {
        const controller = new AbortController();
        const { lease, holderId } = await standBy(rival, { signal: controller.signal });
        const next = rival.acquire(null, 'key');
        await waitFor(() => redis.client.zcard(queueKey('key')), 2);
        // As when a retention ends. The try then reserves the key, and the waiter's release follows on the same socket.
        await redis.client.del('key');
        const tried = rival.tryAcquire(null, 'key');
        controller.abort();
        await assertRejects(lease, 'LOCK_ABORTED');
        assert.isNull(await tried);
        const { holders } = await rival.inspect(null, 'key');
        assert.notInclude(JSON.stringify(holders), holderId);
        await next;
    });

    test('a holder that is also in the queue, as after a stale snapshot, leaves it when it hands off', async () => {
        const { lease } = await standBy(rival);
        await redis.client.zadd(queueKey('key'), 2 * Date.now() * 1000, first.holderId);
        await first.release();
        await lease;
        assert.strictEqual(await redis.client.exists(queueKey('key')), 0);
    });

    test('a dead waiter is skipped, and no token is published for it, which a replica could still deliver', async () => {
        const child = await LockProcess.start(redis.settings);
        const acquire = (): Promise<Lease> => child.run((state) => state.lock.acquire(null, 'key'), null);
        const { channel, holderId } = await standBy({ acquire });
        const next = rival.acquire(null, 'key');
        await waitFor(() => redis.client.zcard(queueKey('key')), 2);
        await child.kill();
        await waitFor(async () => (await redis.client.pubsub('CHANNELS', channel)).length, 0);
        await redis.client.set(standbyKey('key'), `nonce ${HOUR} ${holderId}`);
        await redis.client.config('SET', 'repl-diskless-sync-delay', '0');
        const replica = await RedisServer.start(['--replicaof', redis.host, String(redis.port)]);
        await redis.waitForReplica();
        const subscriber = replica.client.duplicate();
        afterTest(() => subscriber.disconnect());
        const messages: string[] = [];
        await subscriber.on('message', (_channel, message) => messages.push(message)).subscribe(channel);
        await first.release();
        await next;
        await waitFor(() => messages.includes(holderId));
        assert.deepEqual(messages, ['', holderId]);
    });

    const releaseFirst = (key: string): Promise<unknown> => {
        const keys = scriptKeysFor(key);
        return redis.client.evalsha(RELEASE.sha, keys.length, ...keys, first.holderId);
    };

    for (const [ending, end] of [
        ['is handed the lock', releaseFirst],
        ['claims a reservation', (key: string) => redis.client.del(standbyKey(key)).then(() => releaseFirst(key))],
        ['gives up', async (_key: string, controller: AbortController) => controller.abort()],
    ] as const) {
        testInOwnProcess(`the client retains nothing of the polls of a waiter that ${ending}`, async () => {
            /** What the client remembers of a poll includes its key, so long keys make a leak visible. */
            const KEY_LENGTH = 65_000;
            const WAITER_COUNT = 60;
            const heapAfterWaits = async (round: string): Promise<number> => {
                for (let index = 0; index < WAITER_COUNT; index++) {
                    const key = `${round}:${index}:`.padEnd(KEY_LENGTH, 'x');
                    await redis.client.set(key, first.holderId, 'PX', HOUR);
                    const controller = new AbortController();
                    // The lease is never released, because a release would clean up too, and so hide a leak.
                    const { lease } = await standBy(rival, { signal: controller.signal, autoRenew: false }, key);
                    await end(key, controller);
                    await lease.catch(() => undefined);
                }
                // The client remembers the keys of its last 1,000 releases, so replace those with short keys.
                await Promise.all(
                    Array.from({ length: 1000 }, (_, index) => rival.withLock(null, `${index}`, () => undefined)),
                );
                return heapUsedAfterGc();
            };
            const before = await heapAfterWaits('warm-up');
            assert.isBelow((await heapAfterWaits('measured')) - before, (WAITER_COUNT * KEY_LENGTH) / 2);
        });
    }

    test('no token is published if the script cannot write the key', async () => {
        const { channel } = await standBy(rival);
        const subscriber = redis.client.duplicate();
        afterTest(() => subscriber.disconnect());
        const messages: string[] = [];
        await subscriber.on('message', (_channel, message) => messages.push(message)).subscribe(channel);
        await redis.client.acl('SETUSER', 'default', '-set');
        const keys = scriptKeysFor('key');
        await assertRejects(redis.client.evalsha(RELEASE.sha, keys.length, ...keys, first.holderId));
        await redis.client.publish(channel, 'end');
        await waitFor(() => messages.includes('end'));
        assert.isEmpty(messages.filter((message) => /^\d+ /.test(message)));
    });

    test('a release during the grace period hands nothing off, although a snapshot has restored a standby', async () => {
        await standBy(rival);
        const keys = scriptKeysFor('key');
        const [retainFor, gracePeriod] = [0, HOUR];
        await redis.client.evalsha(RELEASE.sha, keys.length, ...keys, first.holderId, retainFor, gracePeriod);
        assert.isNull(await redis.client.get('key'));
    });

    test('it works at maxmemory', async () => {
        const { lease } = await standBy(rival);
        await redis.client.config('SET', 'maxmemory', '1');
        assert.strictEqual(await countScripts(() => first.release().then(() => lease)), 1);
    });

    test('with options.replicas, no waiter stands by', async () => {
        const client = await open({ 'options.replicas': 1, 'options.grace_period': 0 });
        await redis.client.config('RESETSTAT');
        client.acquire(null, 'key').catch(() => undefined);
        await waitFor(() => redis.client.zcard(queueKey('key')), 1);
        assert.notInclude(await redis.client.info('commandstats'), 'cmdstat_set:');
    });
});
