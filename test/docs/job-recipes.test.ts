/** Runs the recipes for jobs as printed, as plain JavaScript. */
import { assert } from 'chai';
import { isTransientError, RedisLock } from '../../src';
import { ACQUIRE, TRANSFER } from '../../src/store/redis/scripts';
import { assertRejects } from '../support/assertRejects';
import { afterTest } from '../support/hooks';
import { openLock } from '../support/locks';
import { waitForWaiters } from '../support/lockState';
import { RedisServer } from '../support/RedisServer';
import { TcpProxy } from '../support/TcpProxy';
import { waitFor } from '../support/waitFor';
import { recipeWith, runRecipe } from './runRecipe';

const CLOSED_PORT = 1;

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

        function run(host: RedisLock, timeout?: number): Promise<unknown> {
            const recipe = recipeWith(KEY);
            const code = timeout === undefined ? recipe : recipe.replace(/timeout: \d+/, `timeout: ${timeout}`);
            const scope = { reports: { send: () => runs++ }, console: { log: () => skips++ } };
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

    suite('a queued job', () => {
        const job = { key: 'import:42', owner: 'job-1' };
        let retries: number;

        setup(async () => {
            retries = 0;
            await lock.acquire(null, job.key, { owner: job.owner, ttl: 600_000, autoRenew: false });
        });

        /** An outage ends when the recipe first sleeps, and the recipe's clock stands still, unless `scope` overrides that. */
        function run(scope: object = {}): Promise<unknown> {
            const sleep = (): void => {
                retries++;
                endOutage();
            };
            const application = { lock, context: null, job, importer: { run: () => runs++ } };
            const imports = { isTransientError, sleep, Date: { now: () => 0 } };
            return runRecipe(recipeWith('lock.resume('), { ...application, ...imports, ...scope });
        }

        test('runs although the server rejects scripts for a moment', async () => {
            proxy.rejectScripts('ERR internal error');
            await run();
            assert.deepEqual({ retries, runs }, { retries: 1, runs: 1 });
        });

        test('that is delivered twice runs once, although the reply to resume is lost', async () => {
            proxy.redirect(CLOSED_PORT);
            proxy.resetOnReplyTo(TRANSFER.sha);
            await run();
            await run();
            assert.isAbove(retries, 0);
            assert.strictEqual(runs, 1);
        });

        test('reports an outage that outlasts the retries', async () => {
            startOutage();
            let now = 0;
            await assertRejects(run({ sleep: () => (now += 25_000), Date: { now: () => now } }), 'CONNECTION_FAILED');
        });
    });
});
