import { getEventListeners, once } from 'node:events';
import { setImmediate as nextIteration, setTimeout as sleep } from 'node:timers/promises';
import { assert } from 'chai';
import { References } from 'pip-services4-components-node';
import type { Election, Lease, RedisLock } from '../../../src';
import { assertRejects } from '../../support/assertRejects';
import { blockEventLoop, Gate } from '../../support/eventLoop';
import { LockProcess } from '../../support/LockProcess';
import { createLock, openLock } from '../../support/locks';
import { waitForWaiters } from '../../support/lockState';
import { RedisServer } from '../../support/RedisServer';
import {
    captureProcessWarnings,
    createObservedLock,
    openObservedLock,
    TelemetryRecorder,
} from '../../support/telemetry';
import { waitFor } from '../../support/waitFor';

function idle(): void {}

function elected(election: Election): Promise<void> {
    return waitFor(() => election.isLeader);
}

suite('Leader election', () => {
    let redis: RedisServer;
    let recorder: TelemetryRecorder;
    let lock: RedisLock;
    let rival: RedisLock;
    let processWarnings: string[];

    setup(async () => {
        redis = await RedisServer.start();
        processWarnings = captureProcessWarnings();
        recorder = new TelemetryRecorder();
        [lock, rival] = [await openObservedLock(recorder, redis.settings), await openLock(redis.settings)];
    });

    test('campaign returns an Election that is not a thenable and not yet the leader', () => {
        const election = lock.campaign(null, 'key', idle);
        assert.notProperty(election, 'then');
        assert.isFalse(election.isLeader);
    });

    test('one candidate leads, even after its callback has returned', async () => {
        const leader = lock.campaign(null, 'key', idle);
        await elected(leader);
        const follower = rival.campaign(null, 'key', idle);
        await waitForWaiters(rival, 'key', 1);
        assert.deepEqual([leader.isLeader, follower.isLeader], [true, false]);
    });

    test('as many candidates lead as there are permits', async () => {
        const elections = [lock, rival, lock].map((client) => client.campaign(null, 'key', { permits: 2 }, idle));
        await waitForWaiters(rival, 'key', 1);
        await waitFor(() => elections.filter((election) => election.isLeader).length, 2);
    });

    test('a leader that loses the lock runs its cleanup and campaigns again', async () => {
        const terms: Lease[] = [];
        let running = 0;
        const onElected = (lease: Lease): (() => void) => {
            terms.push(lease);
            running += 1;
            return () => void (running -= 1);
        };
        for (const client of [lock, rival]) client.campaign(null, 'key', { ttl: 900 }, onElected);
        for (let term = 0; term < 3; term++) {
            await waitFor(() => terms.length, term + 1);
            await waitForWaiters(rival, 'key', 1);
            assert.strictEqual(running, 1);
            const lease = terms[term] ?? assert.fail();
            assert.isAbove(lease.fencingToken, terms[term - 1]?.fencingToken ?? 0);
            await rival.forceRelease(null, 'key', { holderId: lease.holderId });
        }
        await waitFor(() => terms.length, 4);
    });

    test('isLeader turns false at the deadline, before any timer fires', async () => {
        const election = lock.campaign(null, 'key', { ttl: 300 }, idle);
        await elected(election);
        blockEventLoop(400);
        assert.isFalse(election.isLeader);
    });

    test('a callback that throws LOCK_LOST is elected again', async () => {
        let terms = 0;
        lock.campaign(null, 'key', { ttl: 300 }, (lease) => {
            terms += 1;
            if (terms === 1) blockEventLoop(400);
            lease.assertHeld();
        });
        await waitFor(() => terms >= 2);
    });

    for (const [fault, injectFault] of [
        ['killed', (child: LockProcess) => child.kill()],
        ['paused', (child: LockProcess) => child.pause()],
    ] as const) {
        test(`the next candidate takes over when the leader's process is ${fault}`, async () => {
            const child = await LockProcess.start(redis.settings);
            await child.run(
                async (state) => void state.lock.campaign(null, 'key', { ttl: 900 }, () => undefined),
                null,
            );
            await waitFor(() => redis.client.exists('key'), 1);
            const election = lock.campaign(null, 'key', idle);
            await waitForWaiters(rival, 'key', 1);
            await injectFault(child);
            await elected(election);
        });
    }

    suite('resign', () => {
        test('runs the cleanup under the lock, then releases it and resolves done', async () => {
            let lockedDuringCleanup = 0;
            const election = lock.campaign(null, 'key', () => async () => {
                await nextIteration();
                lockedDuringCleanup = await redis.client.exists('key');
            });
            await elected(election);
            await election.resign();
            assert.strictEqual(lockedDuringCleanup, 1);
            assert.isFalse(election.isLeader);
            assert.strictEqual(await redis.client.exists('key'), 0);
            await election.done;
        });

        test('runs the cleanup only once when called repeatedly', async () => {
            let cleanups = 0;
            const election = lock.campaign(null, 'key', async () => () => void (cleanups += 1));
            await elected(election);
            await Promise.all([election.resign(), election.resign()]);
            await election.resign();
            assert.strictEqual(cleanups, 1);
        });

        test('withdraws a candidate that is still waiting', async () => {
            await rival.acquire(null, 'key');
            const election = lock.campaign(null, 'key', idle);
            await waitForWaiters(rival, 'key', 1);
            await election.resign();
            await waitForWaiters(rival, 'key', 0);
        });

        test('aborts the signal of a nested call that the callback is awaiting', async () => {
            const entered = new Gate();
            const election = lock.campaign(null, 'key', (lease) =>
                lock.withLock(lease, 'key', async ({ signal }) => {
                    entered.open();
                    await once(signal, 'abort');
                }),
            );
            await entered.opened;
            await election.resign();
            assert.strictEqual(await redis.client.exists('key'), 0);
        });

        test('keeps the lock until a nested lease that outlives the callback is released', async () => {
            let nested: Lease | undefined;
            const election = lock.campaign(null, 'key', async (lease) => {
                nested = await lock.acquire(lease, 'key');
            });
            await waitFor(() => nested);
            await election.resign();
            assert.isTrue(nested?.signal.aborted);
            assert.strictEqual(await redis.client.exists('key'), 1);
            await nested?.release();
            assert.strictEqual(await redis.client.exists('key'), 0);
        });

        for (const [description, onElected] of [
            ['an AbortError', (lease: Lease) => sleep(600_000, undefined, { signal: lease.signal })],
            [
                'LOCK_ABORTED',
                async (lease: Lease) => void (await lock.acquire(lease, 'busy', { signal: lease.signal })),
            ],
        ] as const) {
            test(`does not log a callback that stops with ${description}`, async () => {
                await rival.acquire(null, 'busy');
                const election = lock.campaign(null, 'key', onElected);
                await elected(election);
                await election.resign();
                assert.isEmpty(recorder.warnings);
            });
        }

        test('logs a failing cleanup, and still releases the lock', async () => {
            const election = lock.campaign(null, 'key', () => () => Promise.reject(new Error('flush failed')));
            await elected(election);
            await election.resign();
            assert.include(recorder.warnings.join(), 'flush failed');
            assert.strictEqual(await redis.client.exists('key'), 0);
        });
    });

    suite('the campaign ends', () => {
        test('when its signal aborts', async () => {
            const controller = new AbortController();
            const election = lock.campaign(null, 'key', { signal: controller.signal }, idle);
            await elected(election);
            controller.abort();
            await election.done;
            assert.strictEqual(await redis.client.exists('key'), 0);
        });

        test('without a term if its signal has already aborted', async () => {
            let terms = 0;
            await lock.campaign(null, 'key', { signal: AbortSignal.abort() }, () => void (terms += 1)).done;
            assert.strictEqual(terms, 0);
        });

        test('when the callback releases its lease, even if the key had been deleted', async () => {
            let terms = 0;
            const election = lock.campaign(null, 'key', async (lease) => {
                terms += 1;
                if (terms === 1) await redis.client.del('key');
                await lease.release();
            });
            await election.done;
            assert.strictEqual(terms, 1);
        });

        test("without leaving a listener on the caller's signal", async () => {
            const { signal } = new AbortController();
            const election = lock.campaign(null, 'key', { signal }, idle);
            await elected(election);
            await election.resign();
            assert.isEmpty(getEventListeners(signal, 'abort'));
        });

        test("for leader and follower on close, which waits for the leader's cleanup", async () => {
            let cleanups = 0;
            const cleanup = (): Promise<void> => sleep(20).then(() => void (cleanups += 1));
            const elections = [1, 2].map(() => lock.campaign(null, 'key', () => cleanup));
            await waitForWaiters(rival, 'key', 1);
            await lock.close(null);
            assert.strictEqual(cleanups, 1);
            assert.strictEqual(await redis.client.exists('key'), 0);
            await Promise.all(elections.map(({ done }) => done));
            assert.isEmpty(recorder.warnings);
        });

        test('quietly if the client closes while it is still opening', async () => {
            const client = createObservedLock(recorder, redis.settings);
            const election = client.campaign(null, 'key', idle);
            await client.close(null);
            await election.done;
            assert.isEmpty(recorder.warnings);
        });

        for (const state of ['closing', 'closed']) {
            test(`with CLOSED if the client is already ${state}`, async () => {
                const closing = lock.close(null);
                if (state === 'closed') await closing;
                const election = lock.campaign(null, 'key', idle);
                await assertRejects(election.done, 'CLOSED');
                assert.isFalse(election.isHealthy);
                assert.match(recorder.warnings.join(), /election for "key" failed permanently/);
            });
        }
    });

    suite('when the callback fails', () => {
        function fail(): never {
            throw new Error('startup failed');
        }

        test('the error is logged and counted, and the next candidate is elected', async () => {
            const followerQueued = new Gate();
            await elected(lock.campaign('trace', 'key', () => followerQueued.opened.then(fail)));
            const follower = rival.campaign(null, 'key', idle);
            await waitForWaiters(rival, 'key', 1);
            followerQueued.open();
            await elected(follower);
            assert.match(recorder.warnings.join(), /^trace: .*startup failed/);
            assert.strictEqual(recorder.metric('election.failed_terms'), 1);
            assert.isEmpty(processWarnings);
        });

        test('the candidate campaigns again after at least a second', async () => {
            const startTimes: number[] = [];
            const election = lock.campaign(null, 'key', () => {
                if (startTimes.push(performance.now()) === 1) fail();
            });
            await waitFor(() => startTimes.length, 2);
            const [first = 0, second = 0] = startTimes;
            // A timer can fire up to 1 ms early.
            assert.isAtLeast(second - first, 999);
            assert.isTrue(election.isLeader);
        });

        test("the failed term's signal aborts, which stops what the callback had started", async () => {
            let signal: AbortSignal | undefined;
            lock.campaign(null, 'key', (lease) => {
                signal ??= lease.signal;
                fail();
            });
            await waitFor(() => signal?.aborted);
        });

        test('the error becomes a process warning if there is no logger', async () => {
            rival.campaign(null, 'key', fail);
            await waitFor(() => processWarnings.join().includes('startup failed'));
        });

        test('resigning during the backoff prevents another term', async () => {
            let terms = 0;
            const election = lock.campaign(null, 'key', () => ((terms += 1), fail()));
            await waitFor(() => recorder.warnings.length);
            const termsBefore = terms;
            await election.resign();
            assert.strictEqual(terms, termsBefore);
        });

        test('by returning a timer instead of a cleanup function, done rejects with BAD_ARGUMENT', async () => {
            const election = lock.campaign(null, 'key', () => setTimeout(idle, 0) as never);
            assert.include((await assertRejects(election.done, 'BAD_ARGUMENT')).message, 'cleanup function');
            assert.strictEqual(await redis.client.exists('key'), 0);
        });
    });

    suite('isHealthy', () => {
        test('is true for a leader and a follower, also after an outage has ended the term', async () => {
            const elections = [1, 2].map(() => lock.campaign(null, 'key', { ttl: 300 }, idle));
            await waitFor(() => elections.some(({ isLeader }) => isLeader));
            await redis.kill();
            await waitFor(() => recorder.metric('election.leading'), 0);
            assert.isTrue(elections.every(({ isHealthy }) => isHealthy));
        });

        test('is false after a permanent failure', async () => {
            const election = lock.campaign(null, 'key', () => setTimeout(idle, 0) as never);
            await assertRejects(election.done);
            assert.isFalse(election.isHealthy);
        });
    });

    suite('when Redis fails', () => {
        test('a permanent error other than a refusal rejects done', async () => {
            const client = createObservedLock(recorder, {});
            await assertRejects(client.campaign(null, 'key', idle).done, 'NO_CONNECTION');
        });

        // The root hooks fail any test that causes an unhandled rejection.
        test('a permanent error is a process warning, not an unhandled rejection, if nothing observes it', async () => {
            const client = createLock({});
            client.setReferences(new References());
            client.campaign(null, 'key', idle);
            await waitFor(() => processWarnings.join().includes('No Redis connection is configured'));
        });

        test('a candidate logs a transient error once, and is elected after recovery', async () => {
            await redis.client.config('SET', 'maxmemory', '1');
            await redis.client.config('RESETSTAT');
            const election = lock.campaign('trace', 'key', idle);
            await waitFor(async () => (await redis.scriptCalls()) > 3);
            await redis.client.config('SET', 'maxmemory', '0');
            await elected(election);
            assert.lengthOf(recorder.warnings, 1);
            assert.match(recorder.warnings.join(), /^trace: .*OOM/);
        });

        test('a candidate waits for a server that is down', async () => {
            await redis.kill();
            const election = lock.campaign(null, 'key', idle);
            await redis.restart();
            await elected(election);
        });

        for (const [state, begin, end] of [
            ['down', () => redis.kill(), () => redis.restart()],
            ['paused', () => redis.pause(), () => redis.resume()],
        ] as const) {
            test(`a candidate outlasts failed opens while the server is ${state}`, async () => {
                await begin();
                const client = createLock({ ...redis.settings, 'options.connect_timeout': 200 });
                client.setReferences(new References());
                const election = client.campaign(null, 'key', idle);
                await assertRejects(client.open(null), 'CONNECTION_FAILED');
                await assertRejects(client.open(null), 'CONNECTION_FAILED');
                await end();
                await elected(election);
            });
        }
    });
});
