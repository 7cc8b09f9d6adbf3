import { spawnSync } from 'node:child_process';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { assert } from 'chai';
import { isTransientError, type Lease, type RedisLock } from '../../../src';
import { MemoryStore } from '../../../src/store/memory/MemoryStore';
import { yieldToEventLoop } from '../../../src/util/time';
import { lockContract } from '../../contract/lockContract';
import { assertRejects } from '../../support/assertRejects';
import { createLock, openLock } from '../../support/locks';
import { isLocked, waitForWaiters } from '../../support/lockState';
import { realTime, stubTime } from '../../support/stubTime';
import { openObservedLock, TelemetryRecorder } from '../../support/telemetry';
import { waitFor } from '../../support/waitFor';

/** Makes the global timers behave like jsdom's: numeric ids, and no setImmediate. */
const INSTALL_JSDOM_TIMERS = `
    const { clearTimeout: stop, setTimeout: start } = globalThis;
    const timers = [];
    globalThis.setTimeout = (...args) => timers.push(start(...args));
    globalThis.clearTimeout = (id) => stop(timers[id - 1]);
    delete globalThis.setImmediate;`;

/** Stops all timers and clocks in the way of @sinonjs/fake-timers, which Jest and Vitest use. */
const INSTALL_FAKE_TIMERS = `
    const nodeTimers = require('node:timers');
    const clock = { _Date: Date, timersModuleMethods: [] };
    for (const methodName of ['setTimeout', 'clearTimeout', 'setImmediate']) {
        clock.timersModuleMethods.push({ methodName, original: nodeTimers[methodName] });
        globalThis[methodName] = nodeTimers[methodName] = Object.assign(() => ({ ref() {}, unref() {} }), { clock });
    }
    let fakeNow = 0;
    globalThis.Date = Object.assign(class extends Date {}, { clock, now: () => fakeNow });
    performance.now = () => fakeNow;
    Object.defineProperty(globalThis, 'performance', { value: { clock, now: () => fakeNow } });`;

suite('MemoryStore', () => {
    let store: MemoryStore;

    setup(() => {
        store = new MemoryStore();
    });

    lockContract(() => openLock({}, store));

    test('works with a client from another copy of the package', async () => {
        const path = require.resolve('../../../src/store/memory/MemoryStore');
        const original = require.cache[path];
        delete require.cache[path];
        const copy = createRequire(__filename)(path) as { MemoryStore: typeof MemoryStore };
        require.cache[path] = original;
        const foreignStore = new copy.MemoryStore();
        assert.notStrictEqual(copy.MemoryStore, MemoryStore);
        const lease = await (await openLock({}, foreignStore)).acquire(null, 'key');
        assert.isTrue(foreignStore.loseLock('key'));
        assert.isFalse(lease.isHeld());
    });

    test('honors options.key_prefix', async () => {
        const [prefixed, plain] = [await openLock({ 'options.key_prefix': '[a]:' }, store), await openLock({}, store)];
        await prefixed.acquire(null, 'key', { owner: 'job' });
        assert.isNotNull(await plain.tryAcquire(null, 'key'));
        assert.isNull(await plain.tryAcquire(null, '[a]:key'));
        assert.deepEqual(
            (await prefixed.list(null, '*')).map(({ key }) => key),
            ['key'],
        );
        const lease = await prefixed.resume(null, 'key', 'job');
        await lease?.renew();
        assert.isTrue(await lease?.release());
        assert.isTrue(await isLocked(plain, 'key'));
    });

    test('lists the holders in the order in which they got their leases', async () => {
        const lock = await openLock({}, store);
        const read = (owner: string): Promise<Lease> => lock.acquire(null, 'key', { mode: 'shared', owner });
        const writer = await lock.acquire(null, 'key');
        const waiting = read('waiter');
        await waitForWaiters(lock, 'key', 1);
        // The release reserves the lock for the waiter, but the newcomer gets its lease before the waiter has woken up.
        const [, newcomer, waiter] = await Promise.all([writer.release(), read('newcomer'), waiting]);
        assert.isBelow(newcomer.fencingToken, waiter.fencingToken);
        await newcomer.renew();
        const { holders } = await lock.inspect(null, 'key');
        assert.deepEqual(
            holders.map((holder) => !holder.foreign && holder.owner),
            ['newcomer', 'waiter'],
        );
    });

    test('keeps the waiters of the other clients when a client closes', async () => {
        const [staying, leaving] = [await openLock({}, store), await openLock({}, store)];
        const lease = await staying.acquire(null, 'key');
        const waiting = staying.acquire(null, 'key');
        await waitForWaiters(staying, 'key', 1);
        assert.isNull(await leaving.tryAcquire(null, 'key'));
        await leaving.close(null);
        assert.propertyVal(await staying.inspect(null, 'key'), 'waiters', 1);
        await lease.release();
        assert.isTrue((await waiting).isHeld());
    });

    for (const [description, options] of [
        ['an exclusive lock', {}],
        ['a semaphore', { permits: 2 }],
    ] as const) {
        test(`serves each waiter for ${description} when the lease before it expires`, async () => {
            // A waiter that relies on its periodic poll, or sleeps until the end of a reservation, never wakes up.
            stubTime({ startTimer: (delay, action) => realTime.startTimer(delay > 200 ? Infinity : delay, action) });
            const lock = await openLock({}, store);
            const lease = await lock.acquire(null, 'key');
            const waiting = Array.from({ length: 5 }, () =>
                lock.acquire(null, 'key', { ...options, ttl: 100, autoRenew: false }),
            );
            await waitForWaiters(lock, 'key', waiting.length);
            await lease.release();
            await Promise.all(waiting);
        });
    }

    suite('lets the event loop run during a loop of', () => {
        const CALLS: Record<string, (lock: RedisLock, lease: Lease, round: number) => Promise<unknown>> = {
            withLock: (lock) => lock.withLock(null, 'free', () => undefined),
            'successful tries': (lock, _lease, round) => lock.tryAcquireLock(null, `free:${round}`, 60_000),
            'refused tries': (lock) => lock.tryAcquire(null, 'key'),
            resume: (lock) => lock.resume(null, 'key', 'stranger'),
            'lock.renew': (lock) => lock.renew(null, 'key', 'job', 60_000),
            'lease.renew': (_lock, lease) => lease.renew(),
            'renewals of a lost lease': (_lock, lease) => (store.loseLock('key'), assertRejects(lease.renew())),
            forceRelease: (lock) => lock.forceRelease(null, 'key', { owner: 'stranger' }),
            inspect: (lock) => lock.inspect(null, 'key'),
            list: (lock) => lock.list(null, 'nothing'),
            checkHealth: (lock) => lock.checkHealth(null),
        };
        for (const [description, call] of Object.entries(CALLS)) {
            test(description, async () => {
                const lock = await openLock({}, store);
                const lease = await lock.acquire(null, 'key', { owner: 'job' });
                for (const phase of ['first', 'second']) {
                    const loop = { hasRun: false };
                    setImmediate(() => (loop.hasRun = true));
                    for (let round = 0; round < 3000 && !loop.hasRun; round++) await call(lock, lease, round);
                    assert.isTrue(loop.hasRun, `the ${phase} time`);
                }
            });
        }
    });

    test('finishes hundreds of calls without the event loop, so that a test can advance fake timers past them', async () => {
        const lock = await openLock({}, store);
        // More calls in total than the store answers in one iteration of the event loop.
        for (let tick = 0; tick < 3; tick++) {
            let hasRun = false;
            const nextIteration = new Promise((resolve) => void setImmediate(() => resolve((hasRun = true))));
            for (let call = 0; call < 600; call++) await lock.withLock(null, 'key', (lease) => lease.renew());
            assert.isFalse(hasRun);
            await nextIteration;
            await yieldToEventLoop();
        }
    });

    suite('loseLock', () => {
        test('aborts every holder at once, renewed or not', async () => {
            const lock = await openLock({ 'options.key_prefix': 'app:' }, store);
            const leases = [
                await lock.acquire(null, 'key', { mode: 'shared', autoRenew: false }),
                await lock.acquire(null, ['another', 'key'], { mode: 'shared' }),
            ];
            assert.isFalse(store.loseLock('key'));
            assert.isTrue(store.loseLock('app:key'));
            for (const { signal } of leases) assert.propertyVal(signal.reason, 'code', 'LOCK_LOST');
            assert.isFalse(await isLocked(lock, 'key'));
        });

        test('ends a term, and passes the lock to the next waiter', async () => {
            const lock = await openLock({ 'options.ttl': 600_000 }, store);
            const election = lock.campaign(null, 'key', () => undefined);
            await waitFor(() => election.isLeader);
            const waiting = lock.acquire(null, 'key');
            await waitForWaiters(lock, 'key', 1);
            store.loseLock('key');
            assert.isFalse(election.isLeader);
            await (await waiting).release();
            await waitFor(() => election.isLeader);
        });
    });

    suite('during an outage', () => {
        test('every request fails with a transient error, and succeeds again afterwards', async () => {
            const [lock, unopened] = [await openLock({}, store), createLock({}, store)];
            const lease = await lock.acquire(null, 'held');
            const calls = [
                () => lock.tryAcquire(null, 'key'),
                () => lock.resume(null, 'key', 'job'),
                () => lock.list(null, '*'),
                () => lock.checkHealth(null),
                () => lease.renew(),
                () => unopened.open(null),
            ];
            store.startOutage();
            for (const call of calls) assert.isTrue(isTransientError(await assertRejects(call(), 'CONNECTION_FAILED')));
            store.endOutage();
            for (const call of calls) await call();
        });

        test('a release is delivered when it ends, and a waiter is served', async () => {
            const [first, second] = [await openLock({}, store), await openLock({}, store)];
            const lease = await first.acquire(null, 'key', { ttl: 600_000 });
            const waiting = second.acquire(null, 'key', { timeout: Infinity });
            await waitForWaiters(first, 'key', 1);
            store.startOutage();
            assert.isTrue(await lease.release());
            store.endOutage();
            assert.isTrue((await waiting).isHeld());
        });

        test('a leader loses its term, and is elected again afterwards', async () => {
            const lock = await openLock({}, store);
            const terms: Lease[] = [];
            lock.campaign(null, 'key', { ttl: 600 }, (lease) => {
                if (terms.push(lease) === 1) store.startOutage();
            });
            await waitFor(() => terms[0]?.signal.aborted);
            store.endOutage();
            await waitFor(() => terms.length > 1);
        });

        test('a client that closes leaves its locks, but no waiter that blocks readers', async () => {
            const [reader, writer] = [
                await openLock({}, store),
                await openLock({ 'options.command_timeout': 50 }, store),
            ];
            await reader.acquire(null, 'key', { mode: 'shared' });
            const lease = await writer.acquire(null, 'held');
            const writes = [null, lease].map((context) =>
                assertRejects(writer.acquire(context, 'key', { timeout: Infinity }), 'CLOSED'),
            );
            await waitForWaiters(reader, 'key', 2);
            store.startOutage();
            await writer.close(null);
            await Promise.all(writes);
            store.endOutage();
            assert.isNotNull(await reader.tryAcquire(null, 'key', { mode: 'shared' }));
            assert.isTrue(await isLocked(reader, 'held'));
        });

        test('the connection is reported as lost and restored once, and a failed call leaves no release', async () => {
            const recorder = new TelemetryRecorder();
            const lock = await openObservedLock(recorder, {}, store);
            store.startOutage();
            store.startOutage();
            await waitFor(() => recorder.metric('client.connected'), 0);
            store.endOutage();
            await waitFor(() => recorder.metric('client.connected'), 1);
            assert.lengthOf(recorder.warnings, 1);
            store.startOutage();
            await assertRejects(lock.tryAcquire(null, 'key'), 'CONNECTION_FAILED');
            await lock.close(null);
            assert.isEmpty(recorder.linesMatching(/undelivered/));
        });
    });

    test('uses real time if fake timers were installed before the import', () => {
        const script = `${INSTALL_FAKE_TIMERS}
            const { MemoryStore } = require('${join(__dirname, '../../../src/store/memory/MemoryStore')}');
            const { RedisLock } = require('${join(__dirname, '../../../src')}');
            const lock = new RedisLock(new MemoryStore());
            lock.open(null).then(async () => {
                const lease = await lock.acquire(null, 'key', { ttl: 600000 });
                fakeNow += 3600000;
                await lock.acquire(null, 'key', { timeout: 10 }).catch(({ code }) => console.log(code, lease.isHeld()));
            });`;
        const { stderr, stdout } = spawnSync(process.execPath, ['-e', script], { encoding: 'utf8' });
        assert.strictEqual(stdout, 'LOCK_TIMEOUT true\n', stderr);
    });

    test('works with the global timers of jsdom', () => {
        const script = `${INSTALL_JSDOM_TIMERS}
            const { MemoryStore } = require('${join(__dirname, '../../../src/store/memory/MemoryStore')}');
            const { RedisLock } = require('${join(__dirname, '../../../src')}');
            const lock = new RedisLock(new MemoryStore());
            lock.open(null).then(async () => {
                const lease = await lock.acquire(null, 'key');
                await lock.acquire(null, 'key', { timeout: 10 }).catch(({ code }) => console.log(code));
                lease.release();
            });`;
        const { stderr, stdout } = spawnSync(process.execPath, ['-e', script], { encoding: 'utf8' });
        assert.strictEqual(stdout, 'LOCK_TIMEOUT\n', stderr);
    });
});
