import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { setImmediate as nextIteration, setTimeout as sleep } from 'node:timers/promises';
import { assert } from 'chai';
import { Descriptor, References } from 'pip-services4-components-node';
import { isLockError, type Lease, type RedisLock } from '../../../src';
import { MemoryStore } from '../../../src/store/memory/MemoryStore';
import { allowLateReplies } from '../../support/allowLateReplies';
import { assertRejects } from '../../support/assertRejects';
import { blockEventLoop, Gate } from '../../support/eventLoop';
import { createLock, openLock, toConfig, type Settings } from '../../support/locks';
import { waitForWaiters } from '../../support/lockState';
import { RedisServer } from '../../support/RedisServer';
import { waitFor } from '../../support/waitFor';

const TTL_MS = 20_000;

/** Longer than the test timeout, so that a test fails if it has to wait for either limit. */
const NO_TIMEOUTS = { 'options.connect_timeout': 600_000, 'options.command_timeout': 600_000 };

suite('Lifecycle', () => {
    let redis: RedisServer;

    setup(async () => {
        redis = await RedisServer.start();
    });

    function open(settings: Settings = {}): Promise<RedisLock> {
        return openLock({ ...redis.settings, ...settings });
    }

    /** Creates a client as a container does: configured and referenced, but not yet opened. */
    function createInContainer(settings: Settings = {}): RedisLock {
        const lock = createLock({ ...redis.settings, ...settings });
        lock.setReferences(new References());
        return lock;
    }

    async function totalConnections(): Promise<number> {
        return Number(/total_connections_received:(\d+)/.exec(await redis.client.info('stats'))?.[1]);
    }

    /** Counts the open connections, excluding the test's own. */
    async function openConnections(): Promise<number> {
        const clients = String(await redis.client.client('LIST'));
        return clients.trim().split('\n').length - 1;
    }

    test('open and close need no context', async () => {
        const lock = createLock(redis.settings);
        await lock.open();
        assert.isTrue(lock.isOpen());
        await lock.close();
        assert.isFalse(lock.isOpen());
    });

    suite('before open', () => {
        test('a call fails with NOT_OPENED outside a container', async () => {
            const call = createLock(redis.settings).tryAcquireLock(null, 'key', TTL_MS);
            assert.include((await assertRejects(call, 'NOT_OPENED')).message, 'open');
        });

        for (const [method, call] of [
            ['tryAcquireLock', (lock: RedisLock) => lock.tryAcquireLock(null, 'key', TTL_MS)],
            ['withLock', (lock: RedisLock) => lock.withLock(null, 'key', () => undefined)],
            ['inspect', (lock: RedisLock) => lock.inspect(null, 'key')],
        ] as const) {
            test(`${method} opens the client in a container`, async () => {
                const lock = createInContainer();
                assert.isFalse(lock.isOpen());
                await call(lock);
                assert.isTrue(lock.isOpen());
            });
        }
    });

    suite('open', () => {
        test('shares one connection between concurrent opens and calls', async () => {
            const lock = createInContainer();
            const opens = [lock.open(null), lock.open(null)];
            const calls = Array.from({ length: 20 }, (_, index) => lock.tryAcquireLock(null, `key:${index}`, TTL_MS));
            assert.notInclude(await Promise.all(calls), false);
            await Promise.all(opens);
            await lock.open(null);
            assert.strictEqual(await openConnections(), 1);
        });

        test('keeps a connection that is idle for longer than command_timeout', async () => {
            const lock = await open({ 'options.command_timeout': 500 });
            await lock.tryAcquireLock(null, 'key', 1000);
            const before = await totalConnections();
            await waitFor(() => redis.client.exists('key'), 0);
            assert.strictEqual(await totalConnections(), before);
            assert.strictEqual(await openConnections(), 1);
        });

        test('fails after its timeout if nothing listens on the port', async () => {
            await redis.kill();
            // `options.timeout` is the toolkit's name for `options.connect_timeout`.
            const lock = createInContainer({ 'options.timeout': 300 });
            const startedAt = performance.now();
            assert.match((await assertRejects(lock.open(null), 'CONNECTION_FAILED')).message, /ECONNREFUSED/);
            assert.isAtLeast(performance.now() - startedAt, 290);
            assert.isBelow(performance.now() - startedAt, 5000);
            assert.isFalse(lock.isOpen());
        });

        test('gives each concurrent caller an error with its own trace id', async () => {
            await redis.kill();
            const lock = createInContainer({ 'options.connect_timeout': 100 });
            const errors = await Promise.all(['a', 'b'].map((traceId) => assertRejects(lock.open(traceId))));
            assert.deepEqual(
                errors.map((error) => error.trace_id),
                ['a', 'b'],
            );
        });

        test('is retried by the next call after a failure', async () => {
            await redis.kill();
            const lock = createInContainer({ 'options.connect_timeout': 500 });
            await assertRejects(lock.open(null), 'CONNECTION_FAILED');
            await redis.restart();
            assert.isTrue(await lock.tryAcquireLock(null, 'key', TTL_MS));
        });

        test('fails if the server accepts the connection but never replies', async () => {
            redis.pause();
            const opening = open({ 'options.connect_timeout': 300 });
            assert.match((await assertRejects(opening, 'CONNECTION_FAILED')).message, /300 ms/);
        });

        test('does not blame Redis for a blocked event loop', async () => {
            const opening = open({ 'options.connect_timeout': 2000 });
            await nextIteration();
            blockEventLoop(2200);
            assert.isTrue((await opening).isOpen());
        });

        test('waits for a server that starts within connect_timeout', async () => {
            await redis.kill();
            const opening = open({ 'options.connect_timeout': 20_000 });
            await sleep(200);
            await redis.restart();
            assert.isTrue(await (await opening).tryAcquireLock(null, 'key', TTL_MS));
        });

        test("does not hold up a call beyond that call's timeout or signal", async () => {
            redis.pause();
            const lock = createInContainer(NO_TIMEOUTS);
            await assertRejects(lock.acquire(null, 'key', { timeout: 100 }), 'CONNECTION_FAILED');
            await assertRejects(lock.acquire(null, 'key', { signal: AbortSignal.timeout(100) }), 'LOCK_ABORTED');
            redis.resume();
            assert.isTrue((await lock.acquire(null, 'key')).isHeld());
        });
    });

    suite('configure', () => {
        const configure = (lock: RedisLock): void =>
            lock.configure(toConfig({ ...redis.settings, 'options.key_prefix': 'new:', 'options.ttl': 600_000 }));

        function assertRefused(lock: RedisLock): void {
            assert.isTrue(
                isLockError(
                    assert.throws(() => configure(lock), /close\(\) first/),
                    'BAD_OPTION',
                ),
            );
        }

        async function assertApplies(lock: RedisLock): Promise<void> {
            configure(lock);
            await lock.open(null);
            await lock.acquire(null, 'key');
            assert.isAbove(await redis.client.pttl('new:key'), 300_000);
        }

        test('is refused while the client is opening or open, and changes nothing', async () => {
            const lock = createLock({ ...redis.settings, 'options.ttl': TTL_MS });
            const opening = lock.open(null);
            assertRefused(lock);
            await opening;
            assertRefused(lock);
            assert.strictEqual((await lock.acquire(null, 'key')).ttl, TTL_MS);
        });

        test('is refused until close has finished', async () => {
            const lock = await open();
            const closing = lock.close(null);
            assertRefused(lock);
            await closing;
            await assertApplies(lock);
        });

        test('is allowed in a container until the first call opens the client', async () => {
            const lock = createInContainer();
            configure(lock);
            const acquiring = lock.acquire(null, 'key');
            assertRefused(lock);
            await acquiring;
            assert.deepEqual(await redis.client.keys('*'), ['new:key']);
        });

        test('is allowed after a failed open', async () => {
            const lock = createLock({});
            await assertRejects(lock.open(null), 'NO_CONNECTION');
            await assertApplies(lock);
        });

        test('is refused between the attempts of a candidate to open the client', async () => {
            const discovery = { resolveAll: () => Promise.reject(new Error('unavailable')) };
            const lock = createLock({ 'connection.discovery_key': 'redis' });
            lock.setReferences(References.fromTuples(new Descriptor('a', 'discovery', 'b', 'c', '1.0'), discovery));
            lock.campaign(null, 'leader', () => undefined);
            await assertRejects(lock.open(null), 'CONNECTION_FAILED');
            assertRefused(lock);
            await lock.close(null);
            await assertApplies(lock);
        });
    });

    suite('close during open', () => {
        async function assertCloseCancelsOpen(lock: RedisLock): Promise<void> {
            const opening = assertRejects(lock.open(null), 'CLOSED');
            await sleep(20);
            await lock.close(null);
            await opening;
            assert.isFalse(lock.isOpen());
        }

        test('cancels a connection attempt and closes its socket', async () => {
            const countSockets = (): number =>
                process.getActiveResourcesInfo().filter((type) => /TCP/.test(type)).length;
            const before = countSockets();
            redis.pause();
            await assertCloseCancelsOpen(createInContainer(NO_TIMEOUTS));
            await waitFor(() => countSockets() <= before);
        });

        test('cancels a discovery lookup that never completes', async () => {
            const discovery = { resolveAll: () => new Promise(() => undefined) };
            const lock = createLock({ ...NO_TIMEOUTS, 'connection.discovery_key': 'redis' });
            lock.setReferences(References.fromTuples(new Descriptor('a', 'discovery', 'b', 'c', '1.0'), discovery));
            await assertCloseCancelsOpen(lock);
        });

        test('leaves no connection, at whatever stage it interrupts', async () => {
            for (let iterations = 0; iterations < 30; iterations++) {
                const lock = createInContainer();
                const opening = lock.open(null).catch(() => undefined);
                for (let index = 0; index < iterations; index++) await nextIteration();
                await lock.close(null);
                await opening;
            }
            // Gives a leaked client time to reconnect.
            await sleep(300);
            await waitFor(openConnections, 0);
        });
    });

    suite('close', () => {
        test('rejects waiters with CLOSED and dequeues them without a new connection', async () => {
            const [lock, rival] = [await open(), await open()];
            await rival.acquire(null, 'busy');
            const waiters = Array.from({ length: 100 }, () =>
                assertRejects(lock.acquire('trace', 'busy', { timeout: Infinity }), 'CLOSED'),
            );
            await waitForWaiters(rival, 'busy', waiters.length);
            const before = await totalConnections();
            await lock.close(null);
            for (const error of await Promise.all(waiters)) assert.strictEqual(error.trace_id, 'trace');
            assert.deepEqual(await redis.client.keys('*'), ['busy']);
            assert.strictEqual(await totalConnections(), before);
        });

        test('releases leases and aborts their signals with CLOSED', async () => {
            const lock = await open();
            const leases = await Promise.all(['a', 'b', 'c'].map((key) => lock.acquire(null, key)));
            await Promise.all([lock.close(null), lock.close(null)]);
            assert.isEmpty(await redis.client.keys('*'));
            for (const lease of leases) assert.propertyVal(lease.signal.reason, 'code', 'CLOSED');
        });

        test('cancels a waiter that is nested in a lease which it releases', async () => {
            const [lock, other] = [await open({ 'options.command_timeout': 60_000 }), await open()];
            const blocker = await other.acquire(null, 'inner');
            const nested = assertRejects(lock.acquire(await lock.acquire(null, 'outer'), 'inner'), 'CLOSED');
            await waitForWaiters(other, 'inner', 1);
            await Promise.all([lock.close(null), blocker.release(), nested]);
        });

        test('dequeues a nested waiter when it stops waiting for the callback', async () => {
            const [lock, other] = [await open({ 'options.command_timeout': 1000 }), await open()];
            await other.acquire(null, 'inner');
            const work = lock.withLock(null, 'outer', (outer) => lock.acquire(outer, 'inner', { timeout: Infinity }));
            await waitForWaiters(other, 'inner', 1);
            await Promise.all([lock.close(null), assertRejects(work, 'CLOSED')]);
            await waitForWaiters(other, 'inner', 0);
        });

        test('releases a lock that was acquired while draining before it dequeues a nested waiter', async () => {
            const store = new MemoryStore();
            const lock = await openLock({ 'options.command_timeout': 200 }, store);
            await lock.acquire(null, 'busy', { autoRenew: false });
            const releasedKeys: string[] = [];
            const release = store.release.bind(store);
            store.release = (request) => {
                releasedKeys.push(request.key);
                return release(request);
            };
            await lock.withLock(null, 'outer', async (outer) => {
                const waiter = assertRejects(lock.acquire(outer, 'busy'), 'CLOSED');
                await waitForWaiters(lock, 'busy', 1);
                await Promise.all([lock.close(null), lock.acquire(outer, 'late'), waiter]);
            });
            assert.deepEqual(releasedKeys.slice(-3), ['late', 'busy', 'outer']);
        });

        test('signals a lock that was acquired while draining, before it disconnects', async () => {
            const lock = await openLock({ 'options.command_timeout': 200 }, new MemoryStore());
            const reason = lock.withLock(null, 'outer', async (outer) => {
                void lock.close(null);
                const { signal } = await lock.acquire(outer, 'inner', { ttl: 600_000 });
                await waitFor(() => signal.aborted);
                return signal.reason as unknown;
            });
            assert.propertyVal(await reason, 'code', 'CLOSED');
        });

        test('closes the command and subscriber connections', async () => {
            const lock = await open();
            await lock.acquire(null, 'key');
            const waiter = assertRejects(lock.acquire(null, 'key'), 'CLOSED');
            await waitFor(openConnections, 2);
            await lock.close(null);
            await waiter;
            await waitFor(openConnections, 0);
        });

        test('settles calls in flight and leaves none of their keys', async () => {
            const lock = await open();
            const keys = Array.from({ length: 100 }, (_, index) => `key:${index % 50}`);
            const settled = Promise.allSettled(keys.map((key) => lock.tryAcquireLock(null, key, TTL_MS)));
            await lock.close(null);
            await settled;
            await waitFor(() => redis.client.dbsize(), 0);
        });

        test('signals a running callback and waits for it, letting it take further locks', async () => {
            const lock = await open();
            const started = new Gate();
            let isFinished = false;
            const running = lock.withLock(null, 'key', async (lease: Lease) => {
                started.open();
                await once(lease.signal, 'abort');
                assert.propertyVal(lease.signal.reason, 'code', 'CLOSED');
                await assertRejects(lock.tryAcquire(null, 'next'), 'CLOSED');
                assert.strictEqual(await lock.withLock(lease, 'next', () => redis.client.get('key')), lease.holderId);
                lease.assertHeld();
                isFinished = true;
            });
            await started.opened;
            await lock.close(null);
            assert.isTrue(isFinished);
            await running;
            assert.isEmpty(await redis.client.keys('*'));
        });

        for (const [description, run] of Object.entries<
            (lock: RedisLock, callback: (lease: Lease) => Promise<void>) => Promise<void>
        >({
            withLock: (lock, callback) => lock.withLock(null, 'key', { autoRenew: false }, callback),
            campaign: (lock, callback) => lock.campaign(null, 'key', { autoRenew: false }, callback).done,
            'a nested withLock': async (lock, callback) => {
                const outer = await lock.acquire(null, 'key', { autoRenew: false });
                await Promise.all([lock.withLock(outer, 'key', { autoRenew: false }, callback), outer.release()]);
            },
        })) {
            test(`signals the callback of ${description} with autoRenew: false, and waits for it`, async () => {
                const lock = await open(NO_TIMEOUTS);
                const started = new Gate();
                let reason: unknown;
                const running = run(lock, async (lease) => {
                    started.open();
                    await waitFor(() => lease.signal.aborted);
                    await lock.withLock(lease, 'next', () => undefined);
                    reason = lease.signal.reason;
                });
                await started.opened;
                await lock.close(null);
                assert.propertyVal(reason, 'code', 'CLOSED');
                assert.isEmpty(await redis.client.keys('*'));
                await running;
            });
        }

        test('waits for a callback no longer than command_timeout, and keeps its lock until it ends', async () => {
            const lock = await open({ 'options.command_timeout': 200 });
            await redis.client.set('busy', 'another client');
            const [started, finish] = [new Gate(), new Gate()];
            const running = lock.withLock(null, 'key', async (lease) => {
                started.open();
                await assertRejects(lock.acquire(lease, 'busy', { timeout: Infinity }), 'CLOSED');
                await finish.opened;
            });
            await started.opened;
            await lock.close(null);
            assert.strictEqual(await redis.client.exists('key'), 1);
            finish.open();
            await running;
            assert.strictEqual(await redis.client.exists('key'), 0);
        });

        test('keeps ILock holds and non-renewed leases', async () => {
            allowLateReplies();
            const lock = await open({ 'options.auto_renew': true });
            await lock.tryAcquireLock(null, 'tried', TTL_MS);
            await lock.acquireLock('handler', 'acquired', TTL_MS);
            await lock.tryAcquire(null, 'not renewed', { autoRenew: false });
            await lock.close(null);
            assert.sameMembers(await redis.client.keys('*'), ['tried', 'acquired', 'not renewed']);
        });

        test('stops renewing the ILock holds that it keeps', async () => {
            allowLateReplies();
            const lock = await open({ 'options.auto_renew': true });
            await lock.acquireLock('handler', 'key', 900);
            await lock.close(null);
            await waitFor(() => redis.client.exists('key'), 0);
            assert.strictEqual(await openConnections(), 0);
        });

        test('lets a concurrent releaseLock finish', async () => {
            allowLateReplies();
            const lock = await open();
            await lock.acquireLock('handler', 'key', TTL_MS);
            const closes = [lock.close(null), lock.close(null)];
            await lock.releaseLock('handler', 'key');
            await Promise.race(closes);
            assert.isEmpty(await redis.client.keys('*'));
        });

        test('is not starved by a caller that retries in a tight loop', async () => {
            const lock = await open();
            let isRunning = true;
            const failures: string[] = [];
            const consumer = (async () => {
                while (isRunning) {
                    await lock.withLock(null, 'key', () => sleep(1)).catch(({ code }) => failures.push(String(code)));
                    assert.isBelow(failures.length, 100_000, 'the loop never yielded to the event loop');
                }
            })();
            await waitFor(() => redis.scriptCalls());
            await lock.close(null);
            await waitFor(() => failures.length > 10);
            isRunning = false;
            await consumer;
            assert.deepEqual([...new Set(failures)], ['CLOSED']);
        });

        for (const [state, injectFault] of [
            ['paused', async () => redis.pause()],
            ['down', () => redis.kill()],
        ] as const) {
            test(`finishes promptly when the server is ${state}`, async () => {
                const lock = await open({ 'options.command_timeout': 300 });
                const lease = await lock.acquire(null, 'key', { ttl: 60_000 });
                await injectFault();
                const startedAt = performance.now();
                await lock.close(null);
                assert.isBelow(performance.now() - startedAt, 2000);
                assert.isFalse(lease.isHeld());
            });
        }

        test('sends its releases to a paused server, which applies them when it resumes', async () => {
            const lock = await open({ 'options.command_timeout': 300 });
            await lock.acquire(null, 'key', { ttl: 60_000 });
            redis.pause();
            await lock.close(null);
            redis.resume();
            await waitFor(() => redis.client.dbsize(), 0);
        });
    });

    suite('after close', () => {
        test('a call fails with CLOSED, even in a container', async () => {
            const lock = createInContainer();
            await lock.open(null);
            await lock.close(null);
            await assertRejects(lock.tryAcquireLock(null, 'key', TTL_MS), 'CLOSED');
        });

        test('the client can be reopened, and can release the holds that it kept', async () => {
            const lock = await open();
            await lock.tryAcquireLock(null, 'key', TTL_MS);
            await lock.close(null);
            await lock.open(null);
            assert.isFalse(await lock.tryAcquireLock(null, 'key', TTL_MS));
            await lock.releaseLock(null, 'key');
            assert.isTrue(await lock.tryAcquireLock(null, 'key', TTL_MS));
        });

        test('the client can be reopened while the previous session is still draining', async () => {
            const lock = await open();
            const [started, finish] = [new Gate(), new Gate()];
            const running = lock.withLock(null, 'old', () => (started.open(), finish.opened));
            await started.opened;
            const closing = lock.close(null);
            await lock.open(null);
            const lease = await lock.acquire(null, 'new');
            finish.open();
            await Promise.all([running, closing]);
            assert.isTrue(lock.isOpen());
            assert.deepEqual(await redis.client.keys('*'), ['new']);
            assert.isTrue(await lease.release());
        });

        for (const [change, settings] of Object.entries({
            prefix: { 'options.key_prefix': 'new:' },
            database: { 'options.db_num': 1 },
            server: { 'connection.port': 1 },
            password: { 'credential.username': 'nobody', 'credential.password': 'wrong' },
        })) {
            test(`locks are released with the settings of their grant after a change of the ${change}`, async () => {
                const config = toConfig(redis.settings);
                const lock = createLock({});
                lock.configure(config);
                await lock.open(null);
                const lease = await lock.acquire(null, 'lease', { autoRenew: false });
                await lock.acquireLock('handler', 'hold', TTL_MS, TTL_MS);
                await lock.close(null);
                for (const [name, value] of Object.entries(settings)) config.put(name, value);
                lock.configure(config);
                await lock.releaseLock('handler', 'hold');
                assert.isTrue(await lease.release());
                assert.isEmpty(await redis.client.keys('*'));
            });
        }

        test('a reentrant call is checked against the settings of its grant', async () => {
            const lock = await open();
            const outer = await lock.acquire(null, 'key', { ttl: 600_000, autoRenew: false });
            await lock.close(null);
            lock.configure(toConfig({ ...redis.settings, 'options.ttl': 1000, 'options.grace_period': 1000 }));
            assert.strictEqual((await lock.acquire(outer, 'key', { ttl: TTL_MS, autoRenew: false })).ttl, TTL_MS);
        });

        test('concurrent releaseLock calls share one temporary connection', async () => {
            const lock = await open();
            const keys = Array.from({ length: 100 }, (_, index) => `key:${index}`);
            for (const key of keys) await lock.tryAcquireLock(key, key, TTL_MS);
            await lock.close(null);
            assert.strictEqual(await redis.client.dbsize(), keys.length);
            const before = await totalConnections();
            await Promise.all(keys.map((key) => lock.releaseLock(key, key)));
            assert.strictEqual(await totalConnections(), before + 1);
            assert.isEmpty(await redis.client.keys('*'));
            await waitFor(openConnections, 0);
        });
    });

    suite('process exit', () => {
        /** Runs `code` in a process where `lease` holds a key and `waiter` waits for it. Returns its output. */
        function runProcess(store: string, code: string): string {
            const script = `
                const { ConfigParams } = require('pip-services4-components-node');
                const { RedisLock } = require('${join(__dirname, '../../../src')}');
                const { MemoryStore } = require('${join(__dirname, '../../../src/store/memory/MemoryStore')}');
                const lock = new RedisLock(${store});
                lock.configure(ConfigParams.fromTuples('connection.port', ${redis.port}));
                lock.open(null).then(async () => {
                    const lease = await lock.acquire(null, 'key');
                    const waiter = lock.acquire(null, 'key');
                    while ((await lock.inspect(null, 'key')).waiters === 0) await new Promise(setImmediate);
                    ${code}
                });`;
            const { stderr, stdout } = spawnSync(process.execPath, ['-e', script], {
                encoding: 'utf8',
                timeout: 20_000,
            });
            assert.isEmpty(stderr);
            return stdout;
        }

        test('a waiter keeps the process alive, even without a connection', () => {
            const code = `
                setTimeout(() => lease.release(), 200).unref();
                await waiter;
                process.on('exit', () => console.log('served'));`;
            assert.strictEqual(runProcess('new MemoryStore()', code), 'served\n');
        });

        test('nothing keeps the process alive after close', () => {
            const code = `
                waiter.catch(() => undefined);
                const startedAt = performance.now();
                process.on('exit', () => console.log(performance.now() - startedAt));
                await lock.close(null);`;
            assert.isBelow(parseFloat(runProcess('', code)), 2500);
        });
    });

    // Some hosted services bill per command.
    test('opening, locking once and closing takes at most 15 commands', async () => {
        await redis.client.config('RESETSTAT');
        const lock = await open();
        await lock.withLock(null, 'key', () => undefined);
        await lock.close(null);
        const stats = await redis.client.info('commandstats');
        const issuedByScriptsOrTest =
            /^(exists|set|get|del|time|zrem|zrangebyscore|zscore|pttl|config\|resetstat|info)$/;
        const commands = [...stats.matchAll(/^cmdstat_([^:]+):calls=(\d+)/gm)]
            .filter(([, name = '']) => !issuedByScriptsOrTest.test(name))
            .reduce((sum, [, , calls]) => sum + Number(calls), 0);
        assert.isAtMost(commands, 15);
    });
});
