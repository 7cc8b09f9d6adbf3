import { mock } from 'node:test';
import { assert } from 'chai';
import type { RedisLock } from '../../../src';
import { MemoryStore } from '../../../src/store/memory/MemoryStore';
import { openLock } from '../../support/locks';

suite('A lease is an ordinary object', () => {
    let lock: RedisLock;

    setup(async () => {
        lock = await openLock({}, new MemoryStore());
    });

    test('a test can spy on each of its methods', async () => {
        const lease = await lock.acquire(null, 'key');
        const names = ['renew', 'isHeld', 'assertHeld', 'remaining', 'get', 'fencingTokenFor'] as const;
        for (const name of [...names, Symbol.asyncDispose] as const) mock.method(lease, name);
        const release = mock.method(lease, 'release');
        assert.isTrue(await lease.release());
        assert.strictEqual(release.mock.callCount(), 1);
    });

    test('a stubbed release does not keep withLock from releasing the lock', async () => {
        await lock.withLock(null, 'key', (lease) => void mock.method(lease, 'release', () => Promise.resolve(true)));
        assert.isNotNull(await lock.tryAcquire(null, 'key'));
    });

    test('a stubbed isHeld does not abort the signal', async () => {
        const lease = await lock.acquire(null, 'key');
        mock.method(lease, 'isHeld', () => false);
        assert.isFalse(lease.signal.aborted);
    });

    test('JSON.stringify keeps its values', async () => {
        const lease = await lock.acquire(null, ['b', 'a'], { ttl: 600_000 });
        const { holderId } = lease;
        const expected = {
            key: 'b',
            keys: ['b', 'a'],
            fencingToken: lease.fencingTokenFor('b'),
            holderId,
            ttl: 600_000,
        };
        assert.deepEqual(JSON.parse(JSON.stringify(lease)), expected);
    });

    test('a copy has its values, and can re-enter and release the lock', async () => {
        const lease = await lock.acquire(null, 'key');
        const copy = { ...lease };
        assert.include(copy, { key: 'key', fencingToken: lease.fencingToken });
        assert.isTrue((await lock.tryWithLock(copy, 'key', () => undefined)).acquired);
        assert.isTrue(await copy.release());
    });
});
