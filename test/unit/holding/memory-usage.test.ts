import { setTimeout as sleep } from 'node:timers/promises';
import { assert } from 'chai';
import type { LockContext, RedisLock } from '../../../src';
import { MemoryStore } from '../../../src/store/memory/MemoryStore';
import { assertRejects } from '../../support/assertRejects';
import { heapUsedAfterGc } from '../../support/heap';
import { openLock } from '../../support/locks';
import { testInOwnProcess } from '../../support/ownProcess';
import { realTime, stubTime } from '../../support/stubTime';

/** A store that grants every request and retains nothing, so that only the client's memory is measured. */
function statelessStore(): MemoryStore {
    const store = new MemoryStore();
    store.acquire = () => Promise.resolve({ status: 'granted', fencingToken: 1 });
    return store;
}

suite('Memory usage', () => {
    testInOwnProcess('stays bounded when locks expire without ever being released', async () => {
        const lock = await openLock({}, statelessStore());
        let sequence = 0;
        const acquireMany = async (count: number): Promise<void> => {
            for (let index = 0; index < count; index++) await lock.tryAcquireLock(null, `event:${sequence++}`, 100);
        };
        await acquireMany(1000);
        // The oldest locks must have expired before the measurement starts.
        await sleep(150);
        await acquireMany(1000);
        const before = heapUsedAfterGc();
        await acquireMany(60_000);
        assert.isBelow(heapUsedAfterGc() - before, 30_000_000);
    });

    testInOwnProcess('stays bounded when the same keys are locked again after every expiry', async () => {
        const lock = await openLock({}, statelessStore());
        let skippedMs = 0;
        stubTime({ wallClockNow: () => realTime.wallClockNow() + skippedMs });
        const before = heapUsedAfterGc();
        for (let round = 0; round < 50; round++) {
            for (let index = 0; index < 1000; index++) await lock.tryAcquireLock(null, `user:${index}`, 60_000);
            skippedMs += 60_000;
        }
        assert.isBelow(heapUsedAfterGc() - before, 25_000_000);
    });

    for (const [description, acquire] of [
        ['an unreleased ILock hold', (lock: RedisLock, key: string) => lock.tryAcquireLock(null, key, 600_000)],
        ['an auto-renewed lease', (lock: RedisLock, key: string) => lock.acquire(null, key, { ttl: 600_000 })],
    ] as const) {
        testInOwnProcess(`${description} takes about 2 KiB at most`, async () => {
            const lock = await openLock({}, statelessStore());
            const count = 20_000;
            // The first calls also allocate memory that belongs to no lock, such as compiled code, so they are not
            // measured.
            for (let index = 0; index < count; index++) await acquire(lock, `warm-up:${index}`);
            const before = heapUsedAfterGc();
            for (let index = 0; index < count; index++) await acquire(lock, `event:${index}`);
            // A lease takes 2,030 to 2,050 bytes, depending on the version of Node.js.
            assert.isBelow((heapUsedAfterGc() - before) / count, 2100);
        });
    }

    testInOwnProcess('a memory store does not retain the keys that were only inspected', async () => {
        const lock = await openLock({}, new MemoryStore());
        const before = heapUsedAfterGc();
        for (let index = 0; index < 20_000; index++) await lock.inspect(null, `key:${index}`);
        assert.isBelow(heapUsedAfterGc() - before, 3_000_000);
    });

    testInOwnProcess('a memory store does not retain closed sessions', async () => {
        const lock = await openLock({}, new MemoryStore());
        const before = heapUsedAfterGc();
        for (let round = 0; round < 3000; round++) {
            await lock.close(null);
            await lock.open(null);
        }
        assert.isBelow(heapUsedAfterGc() - before, 3_000_000);
    });

    testInOwnProcess('a loop can pass each nested lease on as the next context without growing a chain', async () => {
        const lock = await openLock({}, new MemoryStore());
        const outer = await lock.acquire('request', 'key');
        let lease = outer;
        const before = heapUsedAfterGc();
        for (let round = 0; round < 50_000; round++) lease = await lock.withLock(lease, 'key', (nested) => nested);
        assert.isBelow(heapUsedAfterGc() - before, 2_000_000);
        assert.include(lease, { holderId: outer.holderId });
        assert.strictEqual(lease.get('trace_id'), 'request');
    });

    test('a loop can pass each released lease on as the next context without growing a chain', async () => {
        const lock = await openLock({}, new MemoryStore());
        let context: LockContext = 'request';
        for (let round = 0; round < 20_000; round++) context = await lock.withLock(context, 'key', (lease) => lease);
        // Resolving the trace id through 20,000 contexts would overflow the stack.
        assert.propertyVal(await assertRejects(lock.acquire(context, '')), 'trace_id', 'request');
    });
});
