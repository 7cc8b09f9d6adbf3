/** Runs the recipes for jobs as printed, as plain JavaScript. */
import { setTimeout as sleep } from 'node:timers/promises';
import { format } from 'node:util';
import { Queue, type Worker as BullWorker } from 'bullmq';
import { assert } from 'chai';
import { RedisLock } from '../../src';
import { MemoryStore } from '../../src/store/memory/MemoryStore';
import { ACQUIRE } from '../../src/store/redis/scripts';
import { allowLateReplies } from '../support/allowLateReplies';
import { assertRejects } from '../support/assertRejects';
import { afterTest } from '../support/hooks';
import { openLock } from '../support/locks';
import { isLocked, waitForWaiters } from '../support/lockState';
import { RedisServer } from '../support/RedisServer';
import { TcpProxy } from '../support/TcpProxy';
import { waitFor } from '../support/waitFor';
import { inlineCodeWith, recipeWith, runRecipe } from './runRecipe';

interface Cancellable {
    readonly signal: AbortSignal;
}

interface Handover {
    readonly key: string;
    readonly owner: string;
}

const CLOSED_PORT = 1;

const failure = new Error('The work failed.');
const fail = (): Promise<never> => Promise.reject(failure);

/** Asserts that a recipe passes `failure` on to its caller, who can then retry. */
async function assertFails(work: Promise<unknown>): Promise<void> {
    assert.strictEqual(await work.catch((error: unknown) => error), failure);
}

suite('Job recipes', () => {
    let redis: RedisServer;
    let proxy: TcpProxy;
    let lock: RedisLock;
    let runs: number;

    suiteSetup(async () => {
        redis = await RedisServer.startForSuite();
        await redis.client.script('LOAD', ACQUIRE.text);
        // After losing its connection, a client takes no lock from a server that has only just started.
        await waitFor(async () => /uptime_in_seconds:([3-9]|\d\d)/.test(await redis.client.info('server')));
    });
    suiteTeardown(() => redis.stop());

    setup(async () => {
        await redis.client.flushall();
        proxy = await TcpProxy.start(redis.port);
        lock = await openLock({ ...proxy.settings, 'options.command_timeout': 500 });
        runs = 0;
    });

    function startOutage(): void {
        proxy.redirect(CLOSED_PORT);
        proxy.disconnect();
    }

    function endOutage(): void {
        proxy.redirect(redis.port);
        proxy.rejectScripts(undefined);
    }

    suite('a scheduled job', () => {
        const KEY = 'nightly-report';
        let skips: number;

        setup(() => (skips = 0));

        function run(host: RedisLock, timeout?: number, send = (): unknown => runs++): Promise<unknown> {
            const recipe = recipeWith(KEY);
            const code = timeout === undefined ? recipe : recipe.replace(/timeout: \d+/, `timeout: ${timeout}`);
            const scope = { reports: { send }, console: { log: () => skips++ } };
            return runRecipe(code, { ...scope, lock: host, context: null });
        }

        /** Ends the outage once the host has failed to reconnect. */
        async function runThroughOutage(host: RedisLock): Promise<void> {
            const before = proxy.connectionCount;
            await Promise.all([run(host), waitFor(() => proxy.connectionCount > before + 2).then(endOutage)]);
        }

        test('runs once despite an outage at the tick and a late host', async () => {
            startOutage();
            await runThroughOutage(lock);
            await run(await openLock(redis.settings), 0);
            assert.deepEqual({ runs, skips }, { runs: 1, skips: 1 });
        });

        test("runs despite an outage at the client's first call, which outlasts an attempt to connect", async () => {
            await lock.close(null);
            startOutage();
            const connection = { host: '127.0.0.1', port: proxy.port };
            const host = new RedisLock({ connection, options: { connect_timeout: 500 } });
            afterTest(() => host.close(null));
            const running = run(host);
            await Promise.all([running, assertRejects(host.checkHealth(null), 'CONNECTION_FAILED').then(endOutage)]);
            assert.strictEqual(runs, 1);
        });

        test('runs on the host whose grant was lost in an outage, which the others have skipped', async () => {
            proxy.redirect(CLOSED_PORT);
            proxy.resetOnReplyTo(ACQUIRE.sha);
            await runThroughOutage(lock);
            assert.strictEqual(runs, 1);
        });

        test('runs although the server rejects scripts for a moment', async () => {
            proxy.rejectScripts('ERR internal error');
            await Promise.all([run(lock), waitFor(() => proxy.rejectedScripts).then(endOutage)]);
            assert.strictEqual(runs, 1);
        });

        test('is repeated by a waiting host if Redis loses the key, as the recipe warns', async () => {
            await run(lock);
            const waiting = run(await openLock(redis.settings));
            await waitForWaiters(lock, KEY, 1);
            await redis.client.del(KEY);
            await waiting;
            assert.strictEqual(runs, 2);
        });

        test('is skipped by a second call after it has failed, as the recipe warns', async () => {
            await assertFails(run(lock, 0, fail));
            await run(lock, 0);
            assert.deepEqual({ runs, skips }, { runs: 0, skips: 1 });
        });

        test('is refused with a grace period below its minHoldTime, as the recipe warns', async () => {
            const settings = { ...redis.settings, 'options.ttl': 2000, 'options.grace_period': 2000 };
            await assertRejects(run(await openLock(settings)), 'BAD_ARGUMENT');
        });

        test('does not retry a key that holds application data', async () => {
            await redis.client.rpush(KEY, 'item');
            await assertRejects(run(lock, Infinity), 'SERVER_REFUSED');
        });

        test('reports an outage that outlasts the timeout, instead of skipping', async () => {
            startOutage();
            await assertRejects(run(lock, 200), 'CONNECTION_FAILED');
        });

        test('does not retry once the client is closed', async () => {
            await lock.close(null);
            await assertRejects(run(lock, Infinity), 'CLOSED');
        });
    });

    test('a loop over tenants runs each job once, although the second host is more than minHoldTime behind', async () => {
        allowLateReplies();
        const code = recipeWith('of tenants').replace(
            /minHoldTime: \d+, timeout: \d+/,
            'minHoldTime: 300, timeout: 100',
        );
        const tenants = [1, 2, 3, 4, 5, 6, 7, 8];
        const sent: number[] = [];
        const [firstHost, secondHost] = [await openLock(redis.settings), await openLock(redis.settings)];
        const tick = (host: RedisLock): Promise<unknown> => {
            const send = async ({ tenant }: { tenant: number }): Promise<void> => {
                sent.push(tenant);
                if (host === firstHost && tenant === 8) await sleep(400).then(() => tick(secondHost));
            };
            return runRecipe(code, { lock: host, context: null, tenants, reports: { send } });
        };
        await tick(firstHost);
        assert.deepEqual(sent, tenants);
    });

    suite('a loop over 20 tenants', () => {
        const tenants = Array.from({ length: 20 }, (_, index) => index + 1);
        let served: number[];
        let logged: string[];

        setup(() => ([served, logged] = [[], []]));

        /** The sender ignores its signal. */
        function run(host: RedisLock, atFourthTenant: () => unknown): Promise<unknown> {
            const send = async ({ tenant }: { tenant: number }): Promise<void> => {
                if (tenant === 4) await atFourthTenant();
                served.push(tenant);
            };
            const scope = {
                reports: { send },
                console: { error: (...args: unknown[]) => logged.push(format(...args)) },
            };
            return runRecipe(recipeWith('of tenants'), { ...scope, lock: host, context: null, tenants });
        }

        for (const [kind, error, reason] of [
            ['an error', failure, failure.message],
            [
                'an error without a message',
                Object.assign(new AggregateError([]), { code: 'ECONNREFUSED' }),
                'ECONNREFUSED',
            ],
            ['a string', 'No address', 'No address'],
            ['no reason', undefined, 'undefined'],
        ] as [string, unknown, string][]) {
            test(`logs a tenant that fails with ${kind}, and serves each of the others once`, async () => {
                await run(await openLock(redis.settings), () => {
                    throw error;
                });
                assert.deepEqual(
                    served,
                    tenants.filter((tenant) => tenant !== 4),
                );
                assert.deepEqual(logged, [`The report for tenant 4 failed: ${reason}`]);
            });
        }

        test('starts no further tenant once the lock is lost', async () => {
            const store = new MemoryStore();
            const loop = run(await openLock({}, store), () => store.loseLock('tenant-reports'));
            await assertRejects(loop, 'LOCK_LOST');
            assert.deepEqual({ served, logged }, { served: [1, 2, 3, 4], logged: [] });
        });
    });

    function remind(sendReminder: () => unknown, date = '2030-01-01'): Promise<unknown> {
        const code = recipeWith('sendReminder');
        return runRecipe(code, { lock, context: null, mailer: { sendReminder }, trigger: { date } });
    }

    test('a reminder is sent by the retry of a failed attempt, and not again after that', async () => {
        await assertFails(remind(fail));
        await remind(() => runs++);
        await remind(() => runs++);
        assert.strictEqual(runs, 1);
    });

    test("a daily reminder is sent once for each date of its trigger, whatever the host's clock says", async () => {
        const sent: string[] = [];
        for (const day of ['01', '01', '02', '01', '02', '03']) await remind(() => sent.push(day), `2030-01-${day}`);
        assert.deepEqual(sent, ['01', '02', '03']);
    });

    test('the key of a reminder lasts for two days, and so outlasts a day of 25 hours', async () => {
        await remind(() => undefined, '2030-10-27');
        const hoursLeft = (await redis.client.pttl('reminder:user:7:2030-10-27')) / 3_600_000;
        assert.strictEqual(Math.round(hoursLeft), 48);
    });

    suite('a queued job', () => {
        const KEY = 'import:42';
        let queue: Queue;
        let completedJobs: Set<string>;
        let refusals: number;
        /** How many workers have crashed during the first job. */
        let crashes: number;

        function request(code = recipeWith('queue.add(')): Promise<unknown> {
            const scope = { lock, context: null, queue, console: { log: () => refusals++ } };
            return runRecipe(code, scope);
        }

        /**
         * Delivers the first job to a stand-in for BullMQ's worker, and settles as that attempt does. BullMQ itself
         * cannot be made to repeat a delivery at a chosen moment.
         */
        async function deliver(worker: RedisLock, run = (_options: Cancellable): unknown => runs++, record?: object) {
            const jobs = await queue.getWaiting();
            class Worker {
                readonly attempt: unknown;

                constructor(_queue: string, processor: (job: unknown) => unknown, { maxStalledCount = 1 }) {
                    if (crashes > maxStalledCount) throw new Error('The job has stalled too often.');
                    this.attempt = processor(jobs[0]);
                }
            }
            const scope = { Worker, lock: worker, importer: { run }, completedJobs: record ?? completedJobs };
            return runRecipe(`${recipeWith('new Worker(')} return worker.attempt;`, scope);
        }

        setup(async () => {
            [completedJobs, refusals, crashes] = [new Set(), 0, 0];
            queue = new Queue('imports', { connection: { host: redis.host, port: redis.port } });
            afterTest(() => queue.close());
            await request();
        });

        async function startWorker(run: () => unknown): Promise<void> {
            const code = recipeWith('new Worker(').replace('localhost', redis.host).replace('6379', String(redis.port));
            const scope = { lock, importer: { run }, completedJobs };
            const worker = (await runRecipe(`${code} return worker;`, scope)) as BullWorker;
            afterTest(() => worker.close());
        }

        test("runs under the lock in BullMQ's worker, and can then be requested again", async () => {
            await startWorker(async () => (await isLocked(lock, KEY)) && runs++);
            await waitFor(() => queue.getCompletedCount(), 1);
            await request();
            await waitFor(() => queue.getCompletedCount(), 2);
            assert.deepEqual({ runs, refusals }, { runs: 2, refusals: 0 });
        });

        test('runs again for a change that arrives during the job, with the advised deduplication', async () => {
            const code = recipeWith('queue.add(').replace(/deduplication: \{.*?\}/, inlineCodeWith('deduplication:'));
            let version = 1;
            const imported: number[] = [];
            await queue.obliterate();
            await request(code);
            await startWorker(async () => {
                imported.push(version);
                if (version === 3) return;
                version++;
                await request(code);
            });
            await waitFor(() => queue.getCompletedCount(), 3);
            assert.deepEqual(imported, [1, 2, 3]);
            for (const id of completedJobs) assert.match(id, /^[\da-f-]{36}$/, 'Each job keeps its random id');
        });

        test('holds no lock while it is queued, for which the job ahead of it could wait', async () => {
            assert.isFalse(await isLocked(lock, KEY));
        });

        test('keeps a second import out while it is unfinished, even if Redis loses its locks', async () => {
            await request();
            await redis.client.del(KEY);
            await request();
            assert.deepEqual({ jobs: await queue.count(), refusals }, { jobs: 1, refusals: 2 });
        });

        test('is not mistaken for an earlier job, even if the queue has started its ids over', async () => {
            await deliver(lock);
            await queue.obliterate();
            await request();
            await deliver(lock);
            assert.deepEqual({ runs, refusals }, { runs: 2, refusals: 0 });
        });

        test('runs on its retry after a failed attempt, and not again after that', async () => {
            await assertFails(deliver(lock, fail));
            await deliver(lock);
            assert.strictEqual(runs, 1);
            await deliver(lock);
            assert.strictEqual(runs, 1);
        });

        test('runs once if it is delivered again before the completion is recorded', async () => {
            let duplicate: Promise<unknown> | undefined;
            const record = async (id: string): Promise<void> => {
                duplicate = deliver(await openLock(redis.settings));
                await waitForWaiters(lock, KEY, 1);
                completedJobs.add(id);
            };
            await deliver(lock, undefined, { has: () => false, add: record });
            await duplicate;
            assert.strictEqual(runs, 1);
        });

        test('runs once the lock of a crashed worker is gone', async () => {
            await lock.acquire(null, KEY, { ttl: 600_000, autoRenew: false });
            const retry = deliver(lock);
            await waitForWaiters(lock, KEY, 1);
            assert.strictEqual(runs, 0);
            await redis.client.del(KEY);
            await retry;
            assert.strictEqual(runs, 1);
        });

        test('gets its fifth attempt after four crashes', async () => {
            crashes = 4;
            await deliver(lock);
            assert.strictEqual(runs, 1);
        });

        test('is told to stop when its lock is lost, and runs on its retry', async () => {
            const store = new MemoryStore();
            const attempt = deliver(await openLock({}, store), ({ signal }) => {
                store.loseLock(KEY);
                signal.throwIfAborted();
            });
            await assertRejects(attempt, 'LOCK_LOST');
            await deliver(lock);
            assert.strictEqual(runs, 1);
        });
    });

    suite('a lock that is handed to another process', () => {
        const KEY = 'export:7';

        function handOver(finish: (handover: Handover) => unknown): Promise<unknown> {
            const code = recipeWith('exportService').replace('autoRenew', 'ttl: 600000, autoRenew');
            const scope = { lock, context: null, reports: { prepare: () => undefined } };
            return runRecipe(code, { ...scope, exportService: { finish } });
        }

        async function takeOver(handover: Handover, work = (): unknown => runs++): Promise<unknown> {
            const scope = { lock: await openLock(redis.settings), handover, reports: { export: work } };
            return runRecipe(`${recipeWith('lock.resume(')} return finish(null, handover);`, scope);
        }

        test('lets no waiter in between the two processes', async () => {
            let runsBeforeWaiter: Promise<number> | undefined;
            await handOver(async (handover) => {
                runsBeforeWaiter = lock.withLock(null, KEY, () => runs);
                await waitForWaiters(lock, KEY, 1);
                await takeOver(handover);
            });
            assert.strictEqual(await runsBeforeWaiter, 1);
        });

        test('is not reported as lost by the first process', async () => {
            const warnings: string[] = [];
            const warn = (message: string): unknown => warnings.push(message);
            lock.setLogger({ info: () => undefined, warn, error: warn });
            await handOver(takeOver);
            assert.deepEqual(warnings, []);
        });

        test('is released if the other process cannot be reached', async () => {
            await assertFails(handOver(fail));
            assert.isFalse(await isLocked(lock, KEY));
        });

        test('stays with the other process if only its reply is lost', async () => {
            await assertFails(handOver(({ key, owner }) => lock.resume(null, key, owner).then(fail)));
            assert.isTrue(await isLocked(lock, KEY));
        });

        test('is released if the work of the other process fails', async () => {
            await assertFails(handOver((handover) => takeOver(handover, fail)));
            assert.isFalse(await isLocked(lock, KEY));
        });

        test('fails the call, instead of skipping the work, if it has expired', async () => {
            const handedOver = handOver((handover) => redis.client.del(KEY).then(() => takeOver(handover)));
            assert.instanceOf(await handedOver.catch((error: unknown) => error), Error);
            assert.strictEqual(runs, 0);
        });
    });
});
