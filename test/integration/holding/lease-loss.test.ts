import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { assert } from 'chai';
import type { Lease, RedisLock } from '../../../src';
import { assertRejects } from '../../support/assertRejects';
import { blockEventLoop } from '../../support/eventLoop';
import { openLock } from '../../support/locks';
import { RedisServer } from '../../support/RedisServer';
import { waitFor } from '../../support/waitFor';

/** How long after its deadline a lease's signal may abort. Generous, to allow for a busy machine. */
const MAX_SIGNAL_DELAY_MS = 2000;

suite('Lease loss', () => {
    let redis: RedisServer;
    let lock: RedisLock;

    setup(async () => {
        redis = await RedisServer.start();
        lock = await openLock({ ...redis.settings, 'options.command_timeout': 300 });
    });

    async function waitForLoss({ signal }: Lease): Promise<void> {
        if (!signal.aborted) await once(signal, 'abort');
        assert.propertyVal(signal.reason, 'code', 'LOCK_LOST');
    }

    for (const [fault, injectFault] of [
        ['paused', () => redis.pause()],
        ['killed', () => redis.kill()],
    ] as const) {
        test(`is signalled at the deadline if the server is ${fault}`, async () => {
            // A renewal that stays unanswered must not delay the signal.
            lock = await openLock({ ...redis.settings, 'options.command_timeout': 60_000 });
            const renewed = await lock.acquire(null, 'key', { ttl: 900 });
            const fixed = await lock.acquire(null, 'fixed', { ttl: 900, autoRenew: false });
            const signalled = Promise.all([waitForLoss(renewed), waitForLoss(fixed)]);
            // Waits for the first renewal, so that the deadline under test is an extended one.
            await waitFor(() => renewed.remaining() > fixed.remaining() + 100);
            await injectFault();
            let deadline = 0;
            while (renewed.isHeld()) {
                deadline = performance.now() + renewed.remaining();
                await sleep(1);
            }
            await signalled;
            assert.isBelow(performance.now() - deadline, MAX_SIGNAL_DELAY_MS);
            assert.throws(() => renewed.assertHeld(), /key/);
            redis.resume();
        });
    }

    for (const [fault, injectFault] of [
        ['the key is deleted', () => redis.client.del('key')],
        ['another client overwrites the key', () => redis.client.set('key', 'another client', 'PX', 60_000)],
        ['the server restarts without its data', () => redis.restart()],
    ] as const) {
        test(`is detected by the next renewal if ${fault}`, async () => {
            const lease = await lock.acquire(null, 'key', { ttl: 3000 });
            const deadline = performance.now() + lease.remaining();
            await injectFault();
            await waitForLoss(lease);
            assert.isBelow(performance.now(), deadline);
            assert.notStrictEqual(await redis.client.get('key'), lease.holderId, 'the renewal recreated the lock');
            assert.isFalse(await lease.release());
        });
    }

    test('is detected by an explicit renew', async () => {
        const lease = await lock.acquire(null, 'key');
        await redis.client.set('key', 'another client');
        await assertRejects(lease.renew(), 'LOCK_LOST');
        assert.strictEqual(await redis.client.get('key'), 'another client');
    });

    test('is detected by release', async () => {
        const lease = await lock.acquire(null, 'key');
        await redis.client.set('key', 'another client');
        assert.isFalse(await lease.release());
        assert.strictEqual(await redis.client.get('key'), 'another client');
    });

    test('is detected locally, before any timer fires, after the event loop was blocked', async () => {
        const checked = await lock.acquire(null, 'key', { ttl: 300 });
        const released = await lock.acquire(null, 'other', { ttl: 300 });
        const { signal } = checked;
        redis.pause();
        blockEventLoop(600);
        assert.isFalse(checked.isHeld());
        assert.throws(() => checked.assertHeld(), /key/);
        assert.isFalse(await released.release());
        await waitFor(() => signal.aborted);
    });

    async function rejectOneRenewal(): Promise<void> {
        await redis.client.call('ACL', 'SETUSER', 'default', '-pexpire');
        await waitFor(async () => String(await redis.client.call('ACL', 'LOG')).includes('pexpire'));
        await redis.client.call('ACL', 'SETUSER', 'default', '+pexpire');
    }

    for (const [fault, injectFault] of [
        ['rejects one renewal', rejectOneRenewal],
        ['drops all connections', () => redis.client.call('CLIENT', 'KILL', 'TYPE', 'normal')],
    ] as const) {
        test(`does not occur if the server only ${fault}`, async () => {
            const lease = await lock.acquire(null, 'key', { ttl: 4000 });
            await injectFault();
            const deadline = performance.now() + lease.remaining();
            await waitFor(() => lease.isHeld() && performance.now() + lease.remaining() > deadline + 500);
            assert.isFalse(lease.signal.aborted);
            assert.isTrue(await lease.release());
        });
    }

    test('reports why the renewals failed', async () => {
        const lease = await lock.acquire(null, 'key', { ttl: 600 });
        await redis.client.call('ACL', 'SETUSER', 'default', '-pexpire');
        await waitForLoss(lease);
        assert.match(String(lease.signal.reason), /NOPERM|ACL|can't run/);
    });
});
