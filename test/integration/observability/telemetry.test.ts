import { assert } from 'chai';
import { Descriptor, References } from 'pip-services4-components-node';
import type { Lease, RedisLock } from '../../../src';
import { assertRejects } from '../../support/assertRejects';
import { openLock } from '../../support/locks';
import { waitForWaiters } from '../../support/lockState';
import { RedisServer } from '../../support/RedisServer';
import { openObservedLock, TelemetryRecorder } from '../../support/telemetry';
import { waitFor } from '../../support/waitFor';

const TTL_MS = 60_000;

suite('Telemetry', () => {
    let redis: RedisServer;
    let lock: RedisLock;
    let recorder: TelemetryRecorder;

    setup(async () => {
        redis = await RedisServer.start();
        recorder = new TelemetryRecorder();
        lock = await openObservedLock(recorder, redis.settings);
    });

    test('publishes every counter and gauge at open', () => {
        assert.deepEqual(Object.fromEntries(recorder.values), {
            'redis_lock.acquire.exec_count': 0,
            'redis_lock.acquire.exec_errors': 0,
            'redis_lock.acquire.timeout': 0,
            'redis_lock.acquire.aborted': 0,
            'redis_lock.acquire.queue_full': 0,
            'redis_lock.acquire.waiting': 0,
            'redis_lock.lease.lost': 0,
            'redis_lock.election.failed_terms': 0,
            'redis_lock.lease.held': 0,
            'redis_lock.renew.exec_errors': 0,
            'redis_lock.connection.lost': 0,
            'redis_lock.lease.oldest_age': 0,
            'redis_lock.client.connected': 1,
            'redis_lock.client.disconnected': 0,
            'redis_lock.election.active': 0,
            'redis_lock.election.leading': 0,
            'redis_lock.election.overdue': 0,
        });
    });

    suite('acquiring and releasing', () => {
        test('counts, times and traces an acquisition', async () => {
            await lock.acquire('trace', 'key');
            assert.deepEqual(recorder.counts, ['redis_lock.acquire.exec_count']);
            assert.deepEqual(recorder.timings, ['redis_lock.acquire.exec_time']);
            assert.deepEqual(recorder.traces, ['redis_lock.acquire']);
        });

        test('counts and times a timeout, and does not trace it as a failure', async () => {
            await redis.client.set('key', 'another client');
            await assertRejects(lock.acquire('trace', 'key', { timeout: 0 }), 'LOCK_TIMEOUT');
            assert.deepEqual([recorder.metric('acquire.timeout'), recorder.metric('acquire.exec_errors')], [1, 1]);
            assert.deepEqual(recorder.timings, ['redis_lock.acquire.exec_time']);
            assert.deepEqual(recorder.traces, ['redis_lock.acquire']);
        });

        test('counts a try that finds the lock taken as neither an error nor a timeout', async () => {
            await redis.client.set('key', 'another client');
            assert.isFalse(await lock.tryAcquireLock('trace', 'key', TTL_MS));
            assert.deepEqual(recorder.counts, ['redis_lock.acquire.exec_count']);
        });

        test('counts a rejection by Redis as an error, but not as a timeout', async () => {
            await redis.client.config('SET', 'maxmemory', '1');
            await assertRejects(lock.tryAcquire('trace', 'key'), 'SERVER_REFUSED');
            assert.deepEqual(recorder.counts, ['redis_lock.acquire.exec_count', 'redis_lock.acquire.exec_errors']);
        });

        test('counts a cancellation, but not as an error', async () => {
            await assertRejects(lock.acquire('trace', 'key', { signal: AbortSignal.abort() }), 'LOCK_ABORTED');
            assert.deepEqual(recorder.counts, ['redis_lock.acquire.exec_count', 'redis_lock.acquire.aborted']);
        });

        test('logs and times one hold, however often it is re-entered', async () => {
            await lock.withLock('trace', 'key', (lease) => lock.withLock(lease, 'key', () => undefined));
            assert.deepEqual(recorder.linesMatching(/"key"/), [
                'debug trace: Acquired lock "key"',
                'debug trace: Released lock "key"',
            ]);
            assert.lengthOf(
                recorder.timings.filter((name) => name === 'redis_lock.lease.hold_time'),
                1,
            );
        });

        test('traces the critical section of withLock after the wait', async () => {
            await lock.withLock('trace', 'key', () => assert.deepEqual(recorder.traces, ['redis_lock.acquire']));
            assert.deepEqual(recorder.traces, ['redis_lock.acquire', 'redis_lock.critical_section']);
        });

        test('traces the failure of a critical section', async () => {
            const failure = Object.assign(new Error('out of stock'), { code: 'NO_STOCK' });
            await assertRejects(lock.withLock('trace', 'key', () => Promise.reject(failure)));
            assert.deepEqual(recorder.traces, ['redis_lock.acquire', 'redis_lock.critical_section: NO_STOCK']);
        });

        test('does not report a grant that arrives after the call has failed', async () => {
            await lock.withLock(null, 'load the scripts', () => undefined);
            const observer = new TelemetryRecorder();
            const patient = await openObservedLock(observer, { ...redis.settings, 'options.command_timeout': TTL_MS });
            await redis.client.config('RESETSTAT');
            redis.pause();
            await assertRejects(patient.acquire('trace', 'key', { timeout: 10 }), 'CONNECTION_FAILED');
            redis.resume();
            // The late grant and its rollback, which is repeated once the client has seen the grant.
            await waitFor(async () => (await redis.scriptCalls()) > 2);
            assert.isEmpty(observer.linesMatching(/"key"/));
            assert.deepEqual(observer.timings, ['redis_lock.acquire.exec_time']);
            assert.deepEqual(observer.traces, ['redis_lock.acquire: CONNECTION_FAILED']);
        });

        test('logs once why an unlimited wait is failing', async () => {
            await redis.client.config('SET', 'maxmemory', '1');
            await redis.client.config('RESETSTAT');
            const waiter = lock.acquire('trace', 'order:42', { timeout: Infinity });
            await waitFor(async () => (await redis.scriptCalls()) > 5);
            await redis.client.config('SET', 'maxmemory', '0');
            await waiter;
            assert.lengthOf(recorder.warnings, 1);
            assert.match(recorder.warnings.join(), /^trace: .*order:42.*OOM/);
        });

        test('warns when releaseLock is called with the wrong context', async () => {
            await lock.acquireLock('owner', 'order:42', TTL_MS, TTL_MS);
            await lock.releaseLock('stranger', 'order:42');
            assert.match(recorder.warnings.join(), /^stranger: releaseLock.*order:42/);
        });

        test('does not warn when releaseLock finds no hold on the key in this client', async () => {
            await redis.client.set('taken', 'another client');
            await lock.releaseLock('trace', 'taken');
            await lock.releaseLock('trace', 'free');
            assert.isEmpty(recorder.warnings);
        });
    });

    suite('lost leases', () => {
        function assertLossReportedOnce(cause: RegExp): void {
            assert.strictEqual(recorder.metric('lease.lost'), 1);
            const lines = recorder.linesMatching(/^warn trace: Lock "key" /);
            assert.lengthOf(lines, 1);
            assert.match(lines.join(), cause);
            assert.isEmpty(recorder.linesMatching(/Released/));
        }

        test('reports a loss that automatic renewal discovers, and not again at release', async () => {
            const lease = await lock.acquire('trace', 'key', { ttl: 600 });
            await redis.client.del('key');
            await waitFor(() => recorder.metric('lease.lost'));
            await lease.release();
            assertLossReportedOnce(/was lost|expired/);
        });

        test('reports a loss that an explicit renewal discovers', async () => {
            const lease = await lock.acquire('trace', 'key', { autoRenew: false });
            await redis.client.del('key');
            await assertRejects(lease.renew(), 'LOCK_LOST');
            assertLossReportedOnce(/was lost/);
        });

        test('reports a loss that the release discovers', async () => {
            const lease = await lock.acquire('trace', 'key');
            await redis.client.del('key');
            await lease.release();
            assertLossReportedOnce(/was lost/);
        });

        test('reports a releaseLock that comes after the TTL', async () => {
            await lock.acquireLock('trace', 'key', 200, TTL_MS);
            await waitFor(() => redis.client.dbsize(), 0);
            await lock.releaseLock('trace', 'key');
            await lock.releaseLock('trace', 'key');
            assertLossReportedOnce(
                /expired .* another caller may have held it .* TTL was 200 ms.* options\.auto_renew/,
            );
        });

        test('does not suggest options.auto_renew for a lease, to which that option does not apply', async () => {
            const lease = await lock.acquire('trace', 'key', { ttl: 200, autoRenew: false });
            await waitFor(() => redis.client.dbsize(), 0);
            await lease.release();
            assertLossReportedOnce(/expired$/);
        });

        test('does not report a lock that is left to expire', async () => {
            const lease = await lock.acquire('trace', 'key', { ttl: 200, autoRenew: false });
            await waitFor(() => lease.signal.aborted);
            assert.strictEqual(recorder.metric('lease.lost'), 0);
            assert.isEmpty(recorder.warnings);
        });

        test('counts a renewal that Redis rejects', async () => {
            const lease = await lock.acquire('trace', 'key');
            await redis.client.acl('SETUSER', 'default', '-@scripting');
            await assertRejects(lease.renew(), 'SERVER_REFUSED');
            assert.deepEqual([recorder.metric('renew.exec_errors'), recorder.metric('lease.lost')], [1, 0]);
        });
    });

    suite('the waiting gauge returns to 0', () => {
        const ENDINGS: Record<string, (holder: Lease, controller: AbortController) => unknown> = {
            'the lock is granted': (holder) => holder.release(),
            'the call is aborted': (_, controller) => controller.abort(),
            'the component closes': () => lock.close(null),
            'Redis rejects the call permanently': async () => {
                await redis.client.acl('SETUSER', 'default', '-@scripting');
                // Makes the waiter retry now, instead of at its next poll.
                await redis.client.call('CLIENT', 'KILL', 'TYPE', 'pubsub');
            },
        };

        for (const [description, endWait] of Object.entries(ENDINGS)) {
            test(`when ${description}`, async () => {
                const holder = await (await openLock(redis.settings)).acquire(null, 'key');
                const controller = new AbortController();
                lock.acquire(null, 'key', { timeout: Infinity, signal: controller.signal }).catch(() => undefined);
                await waitForWaiters(lock, 'key', 1);
                assert.strictEqual(recorder.metric('acquire.waiting'), 1);
                await endWait(holder, controller);
                await waitFor(() => recorder.metric('acquire.waiting'), 0);
            });
        }

        for (const [situation, arrange] of [
            ['behind a holder', () => redis.client.set('key', 'another client')],
            ['during an outage', () => redis.kill()],
        ] as const) {
            test(`when the call times out ${situation}`, async () => {
                const impatient = await openObservedLock(recorder, {
                    ...redis.settings,
                    'options.command_timeout': 500,
                });
                await arrange();
                await assertRejects(impatient.acquire(null, 'key', { timeout: 800 }));
                await waitFor(() => recorder.metric('acquire.waiting'), 0);
            });
        }
    });

    suite('the held gauge', () => {
        const ENDINGS: Record<string, (lease: Lease) => unknown> = {
            'is released': (lease) => lease.release(),
            'is released by close': () => lock.close(null),
            'is lost': (lease) => redis.client.del('key').then(() => assertRejects(lease.renew(), 'LOCK_LOST')),
            'expires during an outage': () => redis.kill(),
        };

        for (const [description, endLease] of Object.entries(ENDINGS)) {
            test(`returns to 0 when the lease ${description}`, async () => {
                const lease = await lock.acquire(null, 'key', { ttl: 500 });
                assert.strictEqual(recorder.metric('lease.held'), 1);
                await endLease(lease);
                await waitFor(() => recorder.metric('lease.held'), 0);
            });
        }

        test('returns to 0 when close stops renewing an acquireLock', async () => {
            const renewing = await openObservedLock(recorder, { ...redis.settings, 'options.auto_renew': true });
            await renewing.acquireLock(null, 'key', TTL_MS, TTL_MS);
            assert.strictEqual(recorder.metric('lease.held'), 1);
            await renewing.close(null);
            assert.strictEqual(recorder.metric('lease.held'), 0);
        });

        test('counts a re-entered multi-key lock once', async () => {
            await lock.acquire(await lock.acquire(null, ['a', 'b']), 'a');
            assert.strictEqual(recorder.metric('lease.held'), 1);
        });

        test('omits locks that are not renewed', async () => {
            await lock.acquireLock(null, 'key', TTL_MS, TTL_MS);
            assert.strictEqual(recorder.metric('lease.held'), 0);
        });

        test('moves to the new counters when the references change', async () => {
            const lease = await lock.acquire(null, 'key');
            const successor = new TelemetryRecorder();
            lock.setReferences(References.fromTuples(new Descriptor('test', 'counters', '*', '*', '1.0'), successor));
            assert.deepEqual([recorder.metric('lease.held'), successor.metric('lease.held')], [0, 1]);
            await lease.release();
            assert.deepEqual([recorder.metric('lease.held'), successor.metric('lease.held')], [0, 0]);
        });

        test('adds up the lock clients that share the counters', async () => {
            await lock.acquire(null, 'a');
            const second = await openObservedLock(recorder, redis.settings);
            assert.strictEqual(recorder.metric('lease.held'), 1);
            await second.acquire(null, 'b');
            assert.strictEqual(recorder.metric('lease.held'), 2);
        });
    });

    suite('leadership', () => {
        const GAINED = 'info trace: Gained the leadership of "key"';
        const LOST = 'warn trace: Lost the leadership of "key"';
        const RESIGNED = 'info trace: Resigned the leadership of "key"';
        const leadershipLines = (): string[] => recorder.linesMatching(/leadership/);

        test('logs the start of a term and the resignation', async () => {
            const election = lock.campaign('trace', 'key', () => undefined);
            await waitFor(() => election.isLeader);
            await election.resign();
            assert.deepEqual(leadershipLines(), [GAINED, RESIGNED]);
        });

        test('logs close as a resignation', async () => {
            const election = lock.campaign('trace', 'key', () => undefined);
            await waitFor(() => election.isLeader);
            await lock.close(null);
            assert.deepEqual(leadershipLines(), [GAINED, RESIGNED]);
        });

        test('logs a failed callback as a loss', async () => {
            lock.campaign('trace', 'key', () => Promise.reject(new Error('startup failed')));
            await waitFor(() => leadershipLines().length >= 2);
            assert.deepEqual(leadershipLines().slice(0, 2), [GAINED, LOST]);
        });

        test('logs a loss immediately, even if the callback never returns', async () => {
            const lease = await new Promise<Lease>((resolve) => {
                lock.campaign('trace', 'key', (term) => new Promise<void>(() => resolve(term)));
            });
            await redis.client.del('key');
            await assertRejects(lease.renew(), 'LOCK_LOST');
            assert.deepEqual(leadershipLines(), [GAINED, LOST]);
        });
    });
});
