/* The client's half of "Why two leases cannot overlap" in docs/design.md. */
import { assert } from 'chai';
import type { RedisLock } from '../../../src';
import { MemoryStore } from '../../../src/store/memory/MemoryStore';
import { assertRejects } from '../../support/assertRejects';
import { Gate } from '../../support/eventLoop';
import { openLock } from '../../support/locks';
import { outageError } from '../../support/outageError';
import { realTime, stubTime } from '../../support/stubTime';

const TTL_MS = 3_600_000;
/** The validity of a new lease: its TTL, less the allowances for clock drift and rounding. */
const VALIDITY_MS = 0.99 * TTL_MS - 2;

suite('A lease ends before its keys can have another holder', () => {
    let store: MemoryStore;
    let lock: RedisLock;
    /** How far the clocks have advanced. They stand still otherwise. */
    let elapsedMs: number;

    setup(async () => {
        const [monotonic, wallClock] = [realTime.monotonicNow(), realTime.wallClockNow()];
        elapsedMs = 0;
        stubTime({ monotonicNow: () => monotonic + elapsedMs, wallClockNow: () => wallClock + elapsedMs });
        store = new MemoryStore();
        lock = await openLock({ 'options.ttl': TTL_MS }, store);
    });

    /** Wraps a method of the store, so that the clocks advance after it has run. */
    function slow<Args extends unknown[], Reply>(method: (...args: Args) => Reply, delayMs: number): typeof method {
        return (...args) => {
            const reply = method.apply(store, args);
            elapsedMs += delayMs;
            return reply;
        };
    }

    test('a lease is released once, whenever it expires during a release that its abort listener repeats', async () => {
        const startedAt = realTime.monotonicNow();
        let readsUntilExpiry = Infinity;
        stubTime({
            monotonicNow: () => {
                if (readsUntilExpiry-- === 0) elapsedMs += TTL_MS;
                return startedAt + elapsedMs;
            },
        });
        for (let reads = 0; reads < 5; reads++) {
            const lease = await lock.acquire(null, `key:${reads}`);
            let repeatedRelease: Promise<boolean> | undefined;
            lease.signal.addEventListener('abort', () => void (repeatedRelease = lease.release()));
            readsUntilExpiry = reads;
            assert.strictEqual(lease.release(), repeatedRelease, `after ${reads} readings of the clock`);
            readsUntilExpiry = Infinity;
            await repeatedRelease;
        }
    });

    for (const [limit, options] of Object.entries({
        ttl: { ttl: TTL_MS / 2 },
        renewDeadline: { renewDeadline: TTL_MS / 2 },
        maxHoldTime: { maxHoldTime: TTL_MS / 2 },
    })) {
        test(`a later read of the signal notices that its ${limit} has passed, before any timer runs`, async () => {
            const lease = await lock.acquire(null, 'key', options);
            assert.isFalse(lease.signal.aborted);
            elapsedMs += TTL_MS / 2 + 1;
            assert.propertyVal(lease.signal.reason, 'code', 'LOCK_LOST');
        });
    }

    test('a renewal counts from its request, not from its reply', async () => {
        const lease = await lock.acquire(null, 'key');
        elapsedMs += 5000;
        store.renew = slow(store.renew.bind(store), 1000);
        await lease.renew();
        assert.closeTo(lease.remaining(), VALIDITY_MS - 1000, 0.1);
    });

    test('a renewal that is confirmed after the deadline does not revive the lease', async () => {
        const lease = await lock.acquire(null, 'key');
        store.renew = slow(store.renew.bind(store), TTL_MS);
        await assertRejects(lease.renew(2 * TTL_MS), 'LOCK_LOST');
        assert.isFalse(lease.isHeld());
    });

    test('a renewal that fails for one of several keys does not move the deadline', async () => {
        const lease = await lock.acquire(null, ['a', 'b']);
        const renew = store.renew.bind(store);
        store.renew = (key, ...args) => (key === 'b' ? Promise.reject(outageError()) : renew(key, ...args));
        await assertRejects(lease.renew(2 * TTL_MS), 'CONNECTION_FAILED');
        assert.closeTo(lease.remaining(), VALIDITY_MS, 0.1);
    });

    test('a multi-key lease counts from the request for its first key', async () => {
        store.acquire = slow(store.acquire.bind(store), 100);
        const lease = await lock.acquire(null, ['a', 'b', 'c']);
        assert.closeTo(lease.remaining(), VALIDITY_MS - 300, 0.1);
    });

    test('a resumed lease counts from its request, not from its reply', async () => {
        await lock.acquire(null, 'key', { owner: 'job' });
        store.transfer = slow(store.transfer.bind(store), 1000);
        const lease = (await lock.resume(null, 'key', 'job')) ?? assert.fail('resume returned null');
        assert.closeTo(lease.remaining(), VALIDITY_MS - 1000, 0.1);
    });

    test('resume throws if its reply arrives after the TTL', async () => {
        await lock.acquire(null, 'key', { owner: 'job' });
        store.transfer = slow(store.transfer.bind(store), TTL_MS);
        await assertRejects(lock.resume(null, 'key', 'job'), 'CONNECTION_FAILED');
    });

    suite('while its release has run, but has not been answered', () => {
        let reply: Gate;

        setup(() => {
            reply = new Gate();
            const release = store.release.bind(store);
            store.release = (terms) => release(terms).then((wasHeld) => reply.opened.then(() => wasHeld));
        });
        teardown(() => reply.open());

        test('it is not held, and its signal has aborted', async () => {
            const { isHeld, release, signal } = await lock.acquire(null, 'key');
            void release();
            assert.isFalse(isHeld());
            assert.isTrue(signal.aborted);
        });

        test('it cannot be re-entered', async () => {
            const lease = await lock.acquire(null, 'key');
            void lease.release();
            await lock.acquire(null, 'key');
            assert.isNull(await lock.tryAcquire(lease, 'key'));
        });
    });
});
