/** Runs the recipes for jobs as printed, as plain JavaScript. */
import { randomUUID } from 'node:crypto';
import { assert } from 'chai';
import { RedisLock } from '../../src';
import { ACQUIRE, TRANSFER } from '../../src/store/redis/scripts';
import { assertRejects } from '../support/assertRejects';
import { afterTest } from '../support/hooks';
import { openLock } from '../support/locks';
import { isLocked, waitForWaiters } from '../support/lockState';
import { RedisServer } from '../support/RedisServer';
import { TcpProxy } from '../support/TcpProxy';
import { waitFor } from '../support/waitFor';
import { recipeWith, runRecipe } from './runRecipe';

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
        for (const { text } of [ACQUIRE, TRANSFER]) await redis.client.script('LOAD', text);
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

    test('a reminder is sent by the retry of a failed attempt, and not again after that', async () => {
        const remind = (sendReminder: () => unknown): Promise<unknown> =>
            runRecipe(recipeWith('sendReminder'), { lock, context: null, mailer: { sendReminder } });
        await assertFails(remind(fail));
        await remind(() => runs++);
        await remind(() => runs++);
        assert.strictEqual(runs, 1);
    });

    suite('a queued job', () => {
        const KEY = 'import:42';
        let jobs: { key: string; owner: string }[];
        let completedJobs: Set<string>;

        const owner = (): string => jobs[0]?.owner ?? assert.fail('No job is queued.');

        function request(add = (_name: string, data: (typeof jobs)[number]): unknown => jobs.push(data)) {
            const code = recipeWith('queue.add(').replace('autoRenew', 'ttl: 600000, autoRenew');
            return runRecipe(code, { lock, context: null, randomUUID, queue: { add } });
        }

        /** Delivers the first job to a stand-in for BullMQ's worker, and settles as that attempt does. */
        function deliver(worker: RedisLock, run = (): unknown => runs++, record: object = completedJobs) {
            class Worker {
                readonly attempt: unknown;

                constructor(_queue: string, processor: (job: object) => unknown) {
                    this.attempt = processor({ data: jobs[0] });
                }
            }
            const scope = { Worker, lock: worker, importer: { run }, completedJobs: record };
            return runRecipe(`${recipeWith('lock.resume(')} return worker.attempt;`, scope);
        }

        setup(async () => {
            [jobs, completedJobs] = [[], new Set()];
            await request();
        });

        test('keeps a second import out until it has run', async () => {
            await request();
            await deliver(lock, () => request());
            assert.lengthOf(jobs, 1);
            await request();
            assert.lengthOf(jobs, 2);
        });

        test('leaves the key free if it cannot be queued', async () => {
            await deliver(lock);
            await assertFails(request(fail));
            assert.isFalse(await isLocked(lock, KEY));
        });

        test('runs on its retry after a failed attempt, and not again after that', async () => {
            await assertFails(deliver(lock, fail));
            await deliver(lock);
            assert.strictEqual(runs, 1);
            await deliver(lock);
            assert.strictEqual(runs, 1);
        });

        test('runs once if a duplicate arrives before the completion is recorded', async () => {
            let duplicate: Promise<unknown> | undefined;
            const add = async (id: string): Promise<void> => {
                duplicate = deliver(await openLock(redis.settings));
                await waitForWaiters(lock, KEY, 1);
                completedJobs.add(id);
            };
            await deliver(lock, undefined, { has: () => false, add });
            await duplicate;
            assert.strictEqual(runs, 1);
        });

        test('runs although its lock has expired in the queue', async () => {
            await redis.client.del(KEY);
            await deliver(lock);
            assert.strictEqual(runs, 1);
        });

        test('runs once the lock of a crashed worker is gone', async () => {
            await lock.resume(null, KEY, owner(), { autoRenew: false });
            const retry = deliver(lock);
            await waitForWaiters(lock, KEY, 1);
            assert.strictEqual(runs, 0);
            await lock.forceRelease(null, KEY, { owner: owner() });
            await retry;
            assert.strictEqual(runs, 1);
        });

        test('runs on another worker after the reply to resume was lost', async () => {
            proxy.redirect(CLOSED_PORT);
            proxy.resetOnReplyTo(TRANSFER.sha);
            await assertRejects(deliver(lock), 'CONNECTION_FAILED');
            const worker = await openLock(redis.settings);
            const retry = deliver(worker);
            await waitForWaiters(worker, KEY, 1);
            await worker.forceRelease(null, KEY, { owner: owner() });
            await retry;
            assert.strictEqual(runs, 1);
        });
    });
});
