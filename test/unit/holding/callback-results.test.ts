import { once } from 'node:events';
import { Readable } from 'node:stream';
import { assert } from 'chai';
import type { RedisLock } from '../../../src';
import { MemoryStore } from '../../../src/store/memory/MemoryStore';
import { assertRejects } from '../../support/assertRejects';
import { blockEventLoop } from '../../support/eventLoop';
import { openObservedLock, TelemetryRecorder } from '../../support/telemetry';
import { waitFor } from '../../support/waitFor';

function idle(): void {}

function* generate(): Generator<number> {
    yield 1;
}

async function* generateAsync(): AsyncGenerator<number> {
    yield await Promise.resolve(1);
}

const UNSTARTED_WORK: Record<string, () => unknown> = {
    'an Observable of RxJS': () => ({ subscribe: idle, pipe: idle, lift: idle }),
    'an Observable of another library': () => ({ subscribe: idle, '@@observable': idle }),
    'a generator': generate,
    'an async generator': generateAsync,
    'a promise of a generator': () => Promise.resolve(generate()),
};

const OTHER_RESULTS: Record<string, unknown> = {
    'an array': [1],
    'a Map': new Map(),
    'an iterator over an array': [1].values(),
    'a stream': Readable.from([1]),
    'a client with a subscribe method': { subscribe: idle },
    'a page with a next method': { next: idle },
    'a proxy that invents methods': new Proxy({}, { get: (_, name) => (name === 'then' ? undefined : idle) }),
};

suite('The result of a callback', () => {
    let store: MemoryStore;
    let lock: RedisLock;

    setup(async () => {
        store = new MemoryStore();
        lock = await openObservedLock(new TelemetryRecorder(), {}, store);
    });

    for (const [description, callback] of Object.entries(UNSTARTED_WORK)) {
        test(`withLock rejects ${description}, and releases the lock`, async () => {
            const error = await assertRejects(lock.withLock('trace', 'key', callback), 'BAD_ARGUMENT');
            assert.include(error.message, 'Await the work inside');
            assert.strictEqual(error.trace_id, 'trace');
            assert.isNotNull(await lock.tryAcquire(null, 'key'));
        });
    }

    test('tryWithLock rejects work that has not started', async () => {
        await assertRejects(lock.tryWithLock(null, 'key', generate), 'BAD_ARGUMENT');
    });

    for (const [description, result] of Object.entries(OTHER_RESULTS)) {
        test(`withLock passes on ${description}`, async () => {
            assert.strictEqual(await lock.withLock(null, 'key', () => result), result);
        });
    }

    suite('of a leader', () => {
        test('can be that of Promise.all over loops that end with the term', async () => {
            let terms = 0;
            lock.campaign(null, 'key', ({ signal }) => {
                terms += 1;
                return Promise.all([once(signal, 'abort'), once(signal, 'abort')]);
            });
            await waitFor(() => terms, 1);
            store.loseLock('key');
            await waitFor(() => terms, 2);
        });

        test('is ignored if the loops have seen the deadline before the signal has aborted', async () => {
            let terms = 0;
            lock.campaign(null, 'key', { ttl: 100 }, (lease) => {
                if (++terms > 1) return undefined;
                while (lease.isHeld()) blockEventLoop(10);
                return Promise.allSettled([Promise.resolve()]);
            });
            await waitFor(() => terms > 1);
        });

        test('can be that of Promise.all over functions that return nothing during the term', async () => {
            const election = lock.campaign(null, 'key', () => Promise.all([Promise.resolve(), Promise.resolve()]));
            await waitFor(() => election.isLeader);
            await election.resign();
            await election.done;
        });

        test('cannot be an array of cleanup functions', async () => {
            await assertRejects(lock.campaign(null, 'key', () => Promise.resolve([idle])).done, 'BAD_ARGUMENT');
        });

        test('cannot be a generator', async () => {
            const error = await assertRejects(lock.campaign(null, 'key', generateAsync as never).done, 'BAD_ARGUMENT');
            assert.include(error.message, 'Await the work inside');
        });

        test('cannot be a cleanup function that returns a generator', async () => {
            const election = lock.campaign(null, 'key', () => generateAsync);
            await waitFor(() => election.isLeader);
            await election.resign();
            assert.include((await assertRejects(election.done, 'BAD_ARGUMENT')).message, 'cleanup function');
            assert.isNotNull(await lock.tryAcquire(null, 'key'));
        });
    });
});
