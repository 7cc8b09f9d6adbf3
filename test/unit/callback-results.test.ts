import { Readable } from 'node:stream';
import { assert } from 'chai';
import type { RedisLock } from '../../src';
import { MemoryStore } from '../../src/store/memory/MemoryStore';
import { assertRejects } from '../support/assertRejects';
import { openObservedLock, TelemetryRecorder } from '../support/telemetry';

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
    let recorder: TelemetryRecorder;
    let lock: RedisLock;

    setup(async () => {
        store = new MemoryStore();
        recorder = new TelemetryRecorder();
        lock = await openObservedLock(recorder, {}, store);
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
});
