/*
 * Pins the stored format that docs/design.md describes, in literals that owe nothing to `src`. During a rolling upgrade,
 * older clients read what this version writes, and the reverse. If a change makes one of these tests fail, it needs a
 * new major version.
 */
import { assert } from 'chai';
import type { Lease, RedisLock } from '../../../src';
import { afterTest } from '../../support/hooks';
import { openLock } from '../../support/locks';
import { waitForWaiters } from '../../support/lockState';
import { RedisServer } from '../../support/RedisServer';
import { waitFor } from '../../support/waitFor';

const HOUR = 3_600_000;

const QUEUE = 'app:k:__redis-lock__:{app:k}:queue';
const HOLDERS = 'app:k:__redis-lock__:{app:k}:holders';
const STANDBY = 'app:k:__redis-lock__:{app:k}:standby';
const ACQUIRED = 'app:k:__redis-lock__:{app:k}:acquired';

/** The client of another version, whose part the tests play with plain commands. */
const PEER = 'web-1:42:9f86d081884c7d65';
const PEER_CHANNEL = `redis-lock:${PEER}`;

suite('The stored format', () => {
    let redis: RedisServer;
    let lock: RedisLock;

    suiteSetup(async () => {
        redis = await RedisServer.startForSuite();
    });
    suiteTeardown(() => redis.stop());

    setup(async () => {
        await redis.client.flushall();
        lock = await openLock({ ...redis.settings, 'options.key_prefix': 'app:', 'options.ttl': HOUR });
    });

    async function serverTimeMs(): Promise<number> {
        const [seconds, micros] = await redis.client.time();
        return Number(seconds) * 1000 + Number(micros) / 1000;
    }

    async function assertScore(key: string, member: string, expectedMs: number, unitsPerMs = 1): Promise<void> {
        const score = (await redis.client.zscore(key, member)) ?? assert.fail(`${key} lacks ${member}`);
        assert.closeTo(Number(score) / unitsPerMs, expectedMs, HOUR / 10);
    }

    async function subscribeAsPeer(): Promise<string[]> {
        const messages: string[] = [];
        const subscriber = redis.client.duplicate();
        afterTest(() => subscriber.disconnect());
        subscriber.on('message', (_channel: string, message: string) => void messages.push(message));
        await subscriber.subscribe(PEER_CHANNEL);
        return messages;
    }

    /** Releases a lease, and returns what that wrote. Reading the keys afterwards could miss a reservation, which expires. */
    async function releaseAndObserve(lease: Lease): Promise<{ value: unknown; queue: string[] }> {
        const monitor = await redis.client.monitor();
        afterTest(() => monitor.disconnect());
        const commands: string[][] = [];
        monitor.on('monitor', (_time: string, args: string[]) => void commands.push(args));
        await lease.release();
        await redis.client.echo('done');
        await waitFor(() => commands.some(([name]) => name === 'echo'));
        const lastWrite = (name: string, key: string): string[] =>
            commands.findLast((args) => args[0] === name && args[1] === key)?.slice(2) ?? [];
        return { value: lastWrite('set', 'app:k')[0], queue: lastWrite('zadd', QUEUE) };
    }

    suite('as this version writes it', () => {
        test('an exclusive lock is one string with an expiry, whose value is the holder id', async () => {
            const { holderId, fencingToken } = await lock.acquire("a b'", 'k', { owner: 'job; 7' });
            assert.deepEqual(await redis.client.keys('*'), ['app:k']);
            assert.strictEqual(await redis.client.get('app:k'), holderId);
            assert.match(holderId, /^[\w.-]*:\d+:[0-9a-f]{16}:\d+~?;at=\d{13};trace=a%20b%27;owner=job; 7$/);
            assert.closeTo(await redis.client.pttl('app:k'), HOUR, HOUR / 10);
            assert.closeTo(fencingToken / 1000, await serverTimeMs(), HOUR / 10);
        });

        test('a resumed lock is marked', async () => {
            await lock.acquire(null, 'k', { owner: 'job' });
            await lock.resume(null, 'k', 'job');
            assert.match(String(await redis.client.get('app:k')), /:\d+~?;at=\d{13};resumed;owner=job$/);
        });

        test('a retained lock with an owner has the score 0 among the grant times', async () => {
            const lease = await lock.acquire(null, 'k', { owner: 'job', minHoldTime: HOUR });
            await lease.release();
            assert.strictEqual(await redis.client.get('app:k'), lease.holderId);
            assert.strictEqual(await redis.client.zscore(ACQUIRED, lease.holderId), '0');
        });

        for (const [flag, options] of [
            ['+0', { mode: 'shared' }],
            ['+3', { permits: 3 }],
        ] as const) {
            test(`a holder with the flag ${flag} is in a sorted set, scored by its expiry`, async () => {
                const { holderId } = await lock.acquire(null, 'k', options);
                assert.match(holderId, new RegExp(`:\\d+~?\\${flag};at=\\d{13}$`));
                assert.sameMembers(await redis.client.keys('*'), ['app:k', HOLDERS]);
                assert.strictEqual(await redis.client.get('app:k'), '__redis-lock__:shared');
                await assertScore(HOLDERS, holderId, (await serverTimeMs()) + HOUR);
            });
        }

        test('a weight is the first attribute, and the lock key has the total beyond one permit per holder', async () => {
            const leases: Lease[] = [];
            for (const weight of [1, 3, 6]) leases.push(await lock.acquire(null, 'k', { permits: 24, weight }));
            const holderIds = leases.map(({ holderId }) => holderId);
            assert.deepEqual(
                holderIds.map((holderId) => /:\d+~?(\+.*);at=\d{13}$/.exec(holderId)?.[1]),
                ['+24', '+24;weight=3', '+24;weight=6'],
            );
            assert.sameMembers(await redis.client.keys('*'), ['app:k', HOLDERS]);
            assert.sameMembers(await redis.client.zrange(HOLDERS, '0', '-1'), holderIds);
            assert.strictEqual(await redis.client.get('app:k'), '__redis-lock__:shared+7');
            for (const lease of leases.slice(1)) await lease.release();
            assert.strictEqual(await redis.client.get('app:k'), '__redis-lock__:shared');
        });

        test('the hash tag of a key is not repeated', async () => {
            await lock.acquire(null, '{a}k', { mode: 'shared' });
            assert.sameMembers(await redis.client.keys('*'), ['app:{a}k', 'app:{a}k:__redis-lock__:holders']);
        });

        test('a waiter is scored by its ticket, listens on its channel, stands by, and records its grant', async () => {
            const first = await lock.acquire(null, 'k');
            const waiting = lock.acquire(null, 'k');
            await waitForWaiters(lock, 'k', 1);
            const [waiter = ''] = await redis.client.zrange(QUEUE, '0', '0');
            await assertScore(QUEUE, waiter, await serverTimeMs(), 1000);
            const channel = `redis-lock:${waiter.split(':', 3).join(':')}`;
            let standby: string | null = null;
            await waitFor(async () => {
                const receivers = await redis.client.publish(channel, waiter);
                standby = await redis.client.get(STANDBY);
                return receivers === 1 && standby !== null;
            });
            assert.strictEqual(String(standby).replace(/^\S+/, 'nonce'), `nonce ${HOUR} ${waiter}`);
            await first.release();
            await assertScore(ACQUIRED, (await waiting).holderId, await serverTimeMs());
        });
    });

    for (const [version, attributes] of [
        ['version 1.0', ';at=1767225600000;trace=a%20b'],
        ['a later version', ';pinned;at=1767225600000;trace=a%20b;zone=eu:1~+0'],
    ]) {
        suite(`as ${version} writes it`, () => {
            const peerId = (flags = ''): string => `${PEER}:17${flags}${attributes};owner=job`;

            async function enqueuePeer(holderId: string): Promise<void> {
                await redis.client.zadd(QUEUE, Math.round((await serverTimeMs()) * 1000), holderId);
            }

            test('an exclusive holder is respected, described and resumed', async () => {
                await redis.client.set('app:k', peerId(), 'PX', HOUR);
                assert.isNull(await lock.tryAcquire(null, 'k'));
                const [info] = await lock.list(null, '*');
                const expected = { host: 'web-1', pid: 42, traceId: 'a b', owner: 'job', mode: 'exclusive' };
                assert.deepInclude<unknown>(info?.holders[0], {
                    ...expected,
                    requestedAt: new Date(1_767_225_600_000),
                });
                assert.isNotNull(await lock.resume(null, 'k', 'job'));
            });

            test('a resumed lock is not resumed again, and can be released by its owner', async () => {
                await redis.client.set('app:k', peerId().replace(';trace', ';resumed;trace'), 'PX', HOUR);
                assert.isNull(await lock.resume(null, 'k', 'job'));
                assert.isTrue(await lock.forceRelease(null, 'k', { owner: 'job' }));
            });

            test('a holder of a semaphore uses up a permit', async () => {
                await redis.client.set('app:k', '__redis-lock__:shared', 'PX', HOUR);
                await redis.client.zadd(HOLDERS, Math.round(await serverTimeMs()) + HOUR, peerId('+2'));
                assert.isNotNull(await lock.tryAcquire(null, 'k', { permits: 2 }));
                assert.isNull(await lock.tryAcquire(null, 'k', { permits: 2 }));
            });

            test('a holder with a weight uses up that many permits, until it is released', async () => {
                await redis.client.set('app:k', '__redis-lock__:shared+2', 'PX', HOUR);
                await redis.client.zadd(HOLDERS, Math.round(await serverTimeMs()) + HOUR, peerId('+4;weight=3'));
                const [info] = await lock.list(null, '*');
                assert.include(info?.holders[0], { mode: 'semaphore', weight: 3 });
                assert.isNotNull(await lock.tryAcquire(null, 'k', { permits: 4 }));
                assert.isNull(await lock.tryAcquire(null, 'k', { permits: 4 }));
                assert.isTrue(await lock.forceRelease(null, 'k', { owner: 'job' }));
                assert.strictEqual(await redis.client.get('app:k'), '__redis-lock__:shared');
            });

            test('a waiter gets a reservation, with a negative score, and its holder id as a notification', async () => {
                const [lease, messages] = [await lock.acquire(null, 'k'), await subscribeAsPeer()];
                await enqueuePeer(peerId());
                const { value, queue } = await releaseAndObserve(lease);
                assert.deepEqual([value, queue[1]], [peerId(), peerId()]);
                assert.closeTo(-Number(queue[0]), await serverTimeMs(), HOUR / 10);
                await waitFor(() => messages.includes(peerId()));
            });

            test('a waiter without a subscriber is dropped, unless it has the flag ~', async () => {
                await waitFor(async () => (await redis.client.pubsub('CHANNELS', PEER_CHANNEL)).length, 0);
                const lease = await lock.acquire(null, 'k');
                await redis.client.zadd(QUEUE, 1000, peerId(), 2000, peerId('~'));
                assert.strictEqual((await releaseAndObserve(lease)).value, peerId('~'));
            });

            test('a waiter that stands by gets an empty message, and then the token with its nonce', async () => {
                const [lease, messages] = [await lock.acquire(null, 'k'), await subscribeAsPeer()];
                await enqueuePeer(peerId());
                await redis.client.set(STANDBY, `nonce ${2 * HOUR} ${peerId()}`, 'PX', HOUR);
                await lease.release();
                assert.strictEqual(await redis.client.get('app:k'), peerId());
                assert.isAbove(await redis.client.pttl('app:k'), HOUR);
                await waitFor(() => messages.length, 2);
                const withoutToken = messages.map((message) => message.replace(/^\d{16} /, 'token '));
                assert.deepEqual(withoutToken, ['', `token nonce ${peerId()}`]);
            });
        });
    }

    test('a waiter ignores a message of an unknown kind', async () => {
        const first = await lock.acquire(null, 'k');
        const waiting = lock.acquire(null, 'k');
        await waitForWaiters(lock, 'k', 1);
        const [waiter = ''] = await redis.client.zrange(QUEUE, '0', '0');
        const channel = `redis-lock:${waiter.split(':', 3).join(':')}`;
        await waitFor(() => redis.client.publish(channel, `moved 1 ${waiter}`), 1);
        await first.release();
        const { holderId, fencingToken } = await waiting;
        assert.strictEqual(holderId, waiter);
        assert.isAbove(fencingToken, first.fencingToken);
    });
});
