import { assert } from 'chai';
import type { IReferences } from 'pip-services4-components-node';
import type { LockConfig, LockEvent, LockListener, PlainLogger, RedisLock } from '../../../src';
import { MemoryStore } from '../../../src/store/memory/MemoryStore';
import { assertRejects } from '../../support/assertRejects';
import { afterTest } from '../../support/hooks';
import { createLock, openLock } from '../../support/locks';
import { realTime, stubTime } from '../../support/stubTime';
import { captureProcessWarnings } from '../../support/telemetry';
import { waitFor } from '../../support/waitFor';

function fail(): never {
    throw new Error('listener failed');
}

suite('A listener', () => {
    let lock: RedisLock;
    let events: LockEvent[];
    let remove: () => void;

    const endings = (): string[] =>
        events.flatMap((event) =>
            event.type === 'end' ? `${event.operation.name} ${event.operation.keys.join()} ${event.outcome}` : [],
        );

    setup(async () => {
        lock = await openLock({}, new MemoryStore());
        events = [];
        remove = lock.addListener({ onEvent: (event) => events.push(event) });
    });

    test('receives the keys, the outcome and the duration of each operation', async () => {
        let now = Math.ceil(realTime.monotonicNow());
        stubTime({ monotonicNow: () => now });
        await lock.withLock('trace', ['a', 'b'], () => (now += 250));
        stubTime(realTime);
        assert.deepEqual(endings(), ['acquire a,b acquired', 'hold a,b released', 'critical_section a,b completed']);
        assert.deepEqual(
            events.flatMap((event) => (event.type === 'end' ? event.duration : [])),
            [0, 250, 250],
        );
    });

    suite('receives the keys with the log event for', () => {
        const keysLoggedWith = (text: string): readonly string[] | undefined =>
            events.flatMap((event) => (event.type === 'log' && event.message.includes(text) ? event : []))[0]?.keys;

        test('a grant and a release', async () => {
            await lock.withLock(null, ['a', 'b'], () => undefined);
            assert.deepEqual(keysLoggedWith('Acquired lock'), ['a', 'b']);
            assert.deepEqual(keysLoggedWith('Released lock'), ['a', 'b']);
        });

        test('a timeout', async () => {
            await lock.acquire(null, 'b');
            await assertRejects(lock.acquire(null, ['a', 'b'], { timeout: 0 }), 'LOCK_TIMEOUT');
            assert.deepEqual(keysLoggedWith('Timed out'), ['a', 'b']);
        });

        test('a loss', async () => {
            const lease = await lock.acquire(null, 'key');
            await lock.forceRelease(null, 'key', { holderId: lease.holderId });
            await lease.release();
            assert.deepEqual(keysLoggedWith('was lost'), ['key']);
        });

        test('a term of a leader, and the failure of its callback', async () => {
            lock.setLogger({ info: fail, warn: fail, error: fail });
            lock.campaign(null, 'key', fail);
            await waitFor(() => keysLoggedWith('Lost the leadership') !== undefined);
            for (const text of ['Gained the leadership', 'The leader callback', 'Lost the leadership']) {
                assert.deepEqual(keysLoggedWith(text), ['key'], text);
            }
        });

        test('a releaseLock under the wrong context', async () => {
            await lock.acquireLock('first', 'key', 30_000, 0);
            await lock.releaseLock('second', 'key');
            assert.deepEqual(keysLoggedWith('releaseLock did nothing'), ['key']);
        });

        test('the locks that close leaves behind, but none for the connection', async () => {
            for (const key of ['a', 'b']) await lock.acquireLock(null, key, 30_000, 0);
            await lock.close(null);
            assert.deepEqual(keysLoggedWith('Closing with 2 locks'), ['a', 'b']);
            assert.deepEqual(keysLoggedWith('Closed the in-memory lock'), []);
        });
    });

    test('can tell contention, cancellation and failure apart', async () => {
        const lease = await lock.acquire(null, 'key');
        await lock.tryAcquire(null, 'key');
        await assertRejects(lock.acquire(null, 'key', { timeout: 0 }));
        await assertRejects(lock.acquire(null, 'key', { signal: AbortSignal.abort() }));
        await assertRejects(lock.acquire(null, 'key', { ttl: -1 }));
        await lock.forceRelease(null, 'key', { holderId: lease.holderId });
        await assertRejects(lease.renew());
        const outcomes = ['acquired', 'contended', 'timeout', 'aborted', 'failed'];
        assert.deepEqual(endings(), [...outcomes.map((outcome) => `acquire key ${outcome}`), 'hold key lost']);
        assert.lengthOf(
            events.filter((event) => event.type === 'end' && event.error !== undefined),
            1,
        );
    });

    test('does not see the timeout of a nested call as a failed critical section', async () => {
        await lock.acquire(null, 'inner');
        await assertRejects(lock.withLock(null, 'outer', (lease) => lock.acquire(lease, 'inner', { timeout: 0 })));
        assert.include(endings(), 'critical_section outer timeout');
    });

    test('receives nothing after its removal', async () => {
        remove();
        events = [];
        await lock.withLock(null, 'key', () => undefined);
        assert.isEmpty(events);
    });

    const FAULTS: Record<string, LockListener> = {
        throws: { onEvent: fail, runInScope: fail },
        rejects: { onEvent: async () => fail(), runInScope: async () => fail() },
        'changes the keys': {
            onEvent: (event) => event.type === 'start' && (event.operation.keys as string[]).fill('x'),
        },
        'never starts the callback': { onEvent: () => undefined, runInScope: () => undefined },
        'starts the callback twice': { onEvent: () => undefined, runInScope: (_, run) => [run(), run()] },
    };

    for (const [description, listener] of Object.entries(FAULTS)) {
        test(`that ${description} affects neither locking nor other listeners`, async () => {
            remove();
            lock.addListener(listener);
            lock.addListener({ onEvent: (event) => events.push(event) });
            let calls = 0;
            assert.deepEqual(await lock.withLock(null, ['key'], (lease) => [++calls, ...lease.keys]), [1, 'key']);
            assert.strictEqual(calls, 1);
            assert.lengthOf(endings(), 3);
            assert.isTrue(await lock.tryAcquireLock(null, 'key', 1000));
        });
    }
});

suite('A plain logger', () => {
    let lock: RedisLock;
    let lines: string[];
    let logger: Required<PlainLogger>;

    setup(async () => {
        lines = [];
        const record =
            (level: string) =>
            (...args: unknown[]) =>
                lines.push(`${level} ${args.join('|')}`);
        logger = { debug: record('debug'), info: record('info'), warn: record('warn'), error: record('error') };
        lock = await openLock({}, new MemoryStore());
    });

    test('receives each line as one string, with its trace id', async () => {
        lock.setLogger(logger);
        await lock.withLock('request-1', '100%d', () => undefined);
        assert.deepEqual(lines, ['debug [request-1] Acquired lock "100%d"', 'debug [request-1] Released lock "100%d"']);
    });

    test("is told the holder's trace id when a wait times out", async () => {
        await lock.acquire('request-1', 'key');
        lock.setLogger(logger);
        await assertRejects(lock.acquire('request-2', 'key', { timeout: 0 }), 'LOCK_TIMEOUT');
        assert.match(
            lines.join(),
            /^info \[request-2\] Timed out waiting .* with trace id "request-1", and requested the lock \d+ ms ago\.$/,
        );
    });

    test('receives an error with its stack, instead of a process warning', async () => {
        const warnings = captureProcessWarnings();
        lock.setLogger(logger);
        lock.campaign(null, 'key', fail);
        await waitFor(() => lines.some((line) => /^error The leader callback .* listener failed\n +at /.test(line)));
        await realTime.yieldToEventLoop();
        assert.isEmpty(warnings);
    });

    test('gets no debug lines if it is the console', async () => {
        const { debug, info } = console;
        Object.assign(console, { debug: logger.debug, info: logger.info });
        afterTest(() => Object.assign(console, { debug, info }));
        lock.setLogger(console);
        await lock.withLock(null, 'key', () => undefined);
        await lock.close(null);
        assert.deepEqual(lines, ['info Closed the in-memory lock']);
    });

    test('that is passed in the wrong place causes an error that names the right one', () => {
        const other = createLock({});
        assert.throws(() => other.configure({ logger } as LockConfig), /setLogger/);
        assert.throws(() => other.configure({ telemetry: {} } as LockConfig), /addListener/);
        assert.throws(() => other.setReferences({ logger } as unknown as IReferences), /setLogger/);
        assert.throws(() => other.addListener(logger as unknown as LockListener), /setLogger/);
        assert.throws(() => other.setLogger({ logger } as unknown as PlainLogger), /info, warn and error/);
        assert.throws(() => other.setLogger(Object.assign(logger, { getLevel: fail, fatal: fail })), /setReferences/);
    });
});
