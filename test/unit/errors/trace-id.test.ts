import { assert } from 'chai';
import { isLockError, type Lease, type RedisLock } from '../../../src';
import { MemoryStore } from '../../../src/store/memory/MemoryStore';
import { assertRejects } from '../../support/assertRejects';
import { openLock } from '../../support/locks';

suite("An error has the call's trace id", () => {
    let store: MemoryStore;
    let lock: RedisLock;
    let lease: Lease;

    setup(async () => {
        store = new MemoryStore();
        lock = await openLock({}, store);
        lease = await lock.acquire('trace', 'key');
    });

    function assertTraceId(error: unknown): void {
        assert.isTrue(isLockError(error));
        assert.propertyVal(error, 'trace_id', 'trace');
    }

    const ENDINGS: Record<string, () => unknown> = {
        'a loss': () => store.loseLock('key'),
        'a release': () => lease.release(),
        close: () => lock.close(null),
    };
    for (const [description, end] of Object.entries(ENDINGS)) {
        test(`in assertHeld, renew and the signal after ${description}`, async () => {
            const { signal } = lease;
            await end();
            assertTraceId(await assertRejects(Promise.resolve().then(lease.assertHeld)));
            assertTraceId(await assertRejects(lease.renew()));
            assertTraceId(signal.reason);
        });
    }

    test('in the signal of a leader that resigns', async () => {
        const term = await new Promise<Lease>((resolve) => {
            const election = lock.campaign('trace', 'leader', (elected) => {
                void election.resign();
                resolve(elected);
            });
        });
        assertTraceId(term.signal.reason);
    });

    const MISTAKES: Record<string, () => unknown> = {
        'lease.renew with an invalid TTL': () => lease.renew(-1),
        'fencingTokenFor with another key': () => lease.fencingTokenFor('other'),
        'withLock without a callback': () => lock.withLock('trace', 'other', undefined as never),
        'campaign with an invalid option': () => lock.campaign('trace', 'other', { ttl: -1 }, () => undefined),
        'campaign inside its own lock': () => lock.campaign(lease, 'key', () => undefined),
    };
    for (const [description, call] of Object.entries(MISTAKES)) {
        test(`in ${description}`, async () => {
            assertTraceId(await assertRejects(Promise.resolve().then(call), 'BAD_ARGUMENT'));
        });
    }
});
