import { once } from 'node:events';
import { inspect } from 'node:util';
import { assert } from 'chai';
import type { AcquireOptions, Lease, RedisLock } from '../../../src';
import { allowLateReplies } from '../../support/allowLateReplies';
import { assertRejects } from '../../support/assertRejects';
import { createLock } from '../../support/locks';
import { RedisServer } from '../../support/RedisServer';
import { openObservedLock, TelemetryRecorder } from '../../support/telemetry';
import { waitFor } from '../../support/waitFor';

const MINUTE = 60_000;

suite('maxHoldTime', () => {
    let redis: RedisServer;
    let recorder: TelemetryRecorder;
    let lock: RedisLock;

    setup(async () => {
        redis = await RedisServer.start();
        recorder = new TelemetryRecorder();
        lock = await openObservedLock(recorder, redis.settings);
    });

    const hang = ({ signal }: Lease): Promise<unknown> => once(signal, 'abort');

    /** Redis then frees the key in time whatever the holder does, even if it is paused. */
    async function assertExpiresWithin(limit: number): Promise<void> {
        const expiresIn = await redis.client.pttl('key');
        assert.isTrue(expiresIn > limit / 2 && expiresIn <= limit, `expires in ${expiresIn} ms`);
    }

    test('ends a hung callback, which is renewed until then, and reports it once', async () => {
        const call = lock.withLock(null, 'key', { ttl: 2000, maxHoldTime: 3000 }, hang);
        assert.include((await assertRejects(call, 'LOCK_LOST')).message, 'maxHoldTime of 3000 ms');
        assert.lengthOf(recorder.linesMatching(/^warn .*"key" exceeded its maxHoldTime/), 1);
        assert.strictEqual(recorder.metric('lease.lost'), 1);
        assert.isBelow(await redis.scriptCalls(), 15, 'the renewals must not close in on the limit');
    });

    test('a lease that has been extended up to it still detects a loss', async () => {
        const lease = await lock.acquire(null, 'key', { ttl: 1500, maxHoldTime: 10 * MINUTE });
        await lease.renew(20 * MINUTE);
        const renewals = await redis.scriptCalls();
        await waitFor(async () => (await redis.scriptCalls()) > renewals + 1);
        await redis.client.del('key');
        await waitFor(() => lease.signal.aborted);
    });

    test('caps the TTL', async () => {
        await lock.acquire(null, 'key', { ttl: 10 * MINUTE, maxHoldTime: MINUTE });
        await assertExpiresWithin(MINUTE);
    });

    for (const [description, extend] of [
        ['a renewal', (lease: Lease) => lease.renew(10 * MINUTE)],
        ['a nested call', (lease: Lease) => lock.acquire(lease, 'key', { ttl: 10 * MINUTE, maxHoldTime: Infinity })],
        ['a nested acquireLock', (lease: Lease) => lock.acquireLock(lease, 'key', 10 * MINUTE)],
    ] as const) {
        test(`${description} extends the lock only up to it`, async () => {
            const lease = await lock.acquire(null, 'key', { ttl: MINUTE / 2, maxHoldTime: 2 * MINUTE });
            await extend(lease);
            await assertExpiresWithin(2 * MINUTE);
            assert.isAtMost(lease.remaining(), 2 * MINUTE);
        });
    }

    test('counts from the grant, not from the request', async () => {
        await lock.acquire(null, 'key', { ttl: 3000, autoRenew: false });
        const lease = await lock.acquire(null, 'key', { ttl: 5000, maxHoldTime: 10_000 });
        await lease.renew(MINUTE);
        assert.isAbove(lease.remaining(), 7500);
    });

    suite('as options.max_hold_time', () => {
        setup(async () => {
            lock = await openObservedLock(recorder, {
                ...redis.settings,
                'options.ttl': 10 * MINUTE,
                'options.max_hold_time': MINUTE,
            });
        });

        test('applies to leases and ILock locks', async () => {
            allowLateReplies();
            await lock.withLock(null, 'key', () => assertExpiresWithin(MINUTE));
            await lock.acquireLock(null, 'key', 10 * MINUTE);
            await assertExpiresWithin(MINUTE);
        });

        test('warns once when it shortens the TTL of a lock that is not renewed', async () => {
            allowLateReplies();
            await lock.acquire(null, 'renewed', { ttl: 10 * MINUTE });
            for (const key of ['a', 'b']) await lock.acquireLock(null, key, 10 * MINUTE);
            assert.lengthOf(recorder.warnings, 1);
            assert.match(recorder.warnings.join(), /options\.max_hold_time .*"a" to 60000 ms/);
        });

        test('is overridden by a call', async () => {
            await lock.acquire(null, 'key', { maxHoldTime: Infinity });
            await assertExpiresWithin(10 * MINUTE);
        });

        test('is ignored by campaign, and by the calls that re-enter its lock', async () => {
            let term: Lease | undefined;
            lock.campaign(null, 'key', (lease) => void (term = lease));
            await waitFor(() => term);
            await lock.withLock(term, 'key', () => assertExpiresWithin(10 * MINUTE));
        });

        for (const [description, extend] of [
            ['ttl', (outer: Lease) => lock.acquire(outer, 'key', { ttl: 20 * MINUTE })],
            ['minHoldTime', (outer: Lease) => lock.acquire(outer, 'key', { minHoldTime: 20 * MINUTE })],
            ['acquireLock', (outer: Lease) => lock.acquireLock(outer, 'key', 20 * MINUTE)],
        ] as const) {
            test(`does not limit a nested ${description} in a lock that has no limit`, async () => {
                await extend(await lock.acquire(null, 'key', { ttl: MINUTE, maxHoldTime: Infinity }));
                await assertExpiresWithin(20 * MINUTE);
                assert.isEmpty(recorder.warnings);
            });
        }

        test('limits a nested call through the enclosing lock, or if it takes another key', async () => {
            await lock.withLock(null, 'key', (outer) =>
                lock.withLock(outer, 'key', { ttl: 20 * MINUTE }, () => assertExpiresWithin(MINUTE)),
            );
            await lock.acquire(await lock.acquire(null, 'other', { maxHoldTime: Infinity }), 'key');
            await assertExpiresWithin(MINUTE);
        });

        test('must not be below the minimum TTL', () => {
            assert.throws(() => createLock({ 'options.max_hold_time': 99 }), /^options\.max_hold_time/);
        });
    });

    for (const options of [{ maxHoldTime: 99 }, { maxHoldTime: NaN }, { maxHoldTime: 500, minHoldTime: 501 }]) {
        test(`rejects ${inspect(options)}`, async () => {
            const { message } = await assertRejects(lock.acquire(null, 'key', options), 'BAD_ARGUMENT');
            assert.match(message, /^maxHoldTime/);
        });
    }

    for (const options of [{ maxHoldTime: 1000 }, { minHoldTime: 2 * MINUTE }] satisfies AcquireOptions[]) {
        test(`a nested call rejects ${inspect(options)}, which it cannot honor`, async () => {
            const outer = await lock.acquire(null, 'key', { maxHoldTime: MINUTE });
            await assertRejects(lock.acquire(outer, 'key', options), 'BAD_ARGUMENT');
        });
    }
});
