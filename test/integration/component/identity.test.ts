import crypto from 'node:crypto';
import { assert } from 'chai';
import { References } from 'pip-services4-components-node';
import type { RedisLock } from '../../../src';
import { parseHolderId } from '../../../src/store/holderId';
import { assertRejects } from '../../support/assertRejects';
import { afterTest } from '../../support/hooks';
import { createLock, openLock } from '../../support/locks';
import { RedisServer } from '../../support/RedisServer';
import { realTime, stubTime } from '../../support/stubTime';

suite('Client identity', () => {
    let redis: RedisServer;

    setup(async () => {
        redis = await RedisServer.start();
    });

    /** Two clients in one process stand for the copies. Until the restore, they see the same clocks. */
    suite('of two processes that are restored from one snapshot, with the same random generator', () => {
        async function restore(prepare: (lock: RedisLock) => unknown): Promise<RedisLock[]> {
            const { randomBytes } = crypto;
            Object.assign(crypto, { randomBytes: (size: number) => Buffer.alloc(size) });
            afterTest(() => Object.assign(crypto, { randomBytes }));
            const [monotonic, wallClock] = [realTime.monotonicNow(), realTime.wallClockNow()];
            stubTime({ monotonicNow: () => monotonic, wallClockNow: () => wallClock });
            const copies = [createLock(redis.settings), createLock(redis.settings)];
            for (const lock of copies) await prepare(lock);
            // The copies may open within the same millisecond.
            stubTime({ monotonicNow: realTime.monotonicNow });
            return copies;
        }

        async function assertDistinctClientIds(copies: readonly RedisLock[]): Promise<void> {
            const leases = await Promise.all(copies.map((lock) => lock.acquire(null, 'key', { mode: 'shared' })));
            const [first, second] = leases.map(({ holderId }) => parseHolderId(holderId)?.clientId);
            assert.notStrictEqual(first, second);
        }

        test('differs if the snapshot was taken before open', async () => {
            const copies = await restore(() => undefined);
            await Promise.all(copies.map((lock) => lock.open(null)));
            await assertDistinctClientIds(copies);
        });

        test('differs if the first call opens them', async () => {
            await assertDistinctClientIds(await restore((lock) => lock.setReferences(new References())));
        });

        test('differs if they were closed for the snapshot', async () => {
            const copies = await restore((lock) => lock.open(null).then(() => lock.close(null)));
            await Promise.all(copies.map((lock) => lock.open(null)));
            await assertDistinctClientIds(copies);
        });
    });

    test('a lease is still recognized after close and open', async () => {
        const lock = await openLock(redis.settings);
        const kept = await lock.acquire(null, 'kept', { ttl: 600_000, autoRenew: false });
        const released = await lock.acquire(null, 'released');
        await lock.close(null);
        await lock.open(null);
        const nested = await lock.tryAcquire(kept, 'kept', { ttl: 1000 });
        afterTest(() => nested?.release());
        assert.strictEqual(nested?.holderId, kept.holderId);
        await assertRejects(lock.tryAcquire(released, 'released'), 'LOCK_LOST');
        const { message } = await assertRejects(lock.acquire(null, 'kept', { timeout: 0 }), 'LOCK_TIMEOUT');
        assert.include(message, 'The holder is this process');
    });
});
