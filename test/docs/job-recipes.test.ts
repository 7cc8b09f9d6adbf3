/** Runs the recipes for jobs as printed, as plain JavaScript. */
import { assert } from 'chai';
import { isTransientError } from '../../src';
import type { RedisLock } from '../../src';
import { ACQUIRE, TRANSFER } from '../../src/store/redis/scripts';
import { assertRejects } from '../support/assertRejects';
import { openLock } from '../support/locks';
import { RedisServer } from '../support/RedisServer';
import { TcpProxy } from '../support/TcpProxy';
import { waitFor } from '../support/waitFor';
import { recipeWith, runRecipe } from './runRecipe';

const CLOSED_PORT = 1;
const COOLDOWN_MS = 30_000;

suite('Job recipes', () => {
    let redis: RedisServer;
    let proxy: TcpProxy;
    let lock: RedisLock;
    let runs: number;
    let retries: number;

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
        [runs, retries] = [0, 0];
    });

    /**
     * An outage ends when the recipe first sleeps, and the recipe's clock stands still, unless `scope` overrides that.
     * The scheduled job's cooldown lasts as long as `cooldown` does.
     */
    function run(recipe: string, scope: object = {}, cooldown?: () => Promise<unknown>): Promise<unknown> {
        const job = (): number => runs++;
        const sleep = async (duration: number): Promise<void> => {
            if (duration === COOLDOWN_MS) {
                await cooldown?.();
                return;
            }
            retries++;
            proxy.redirect(redis.port);
            proxy.rejectScripts(undefined);
        };
        const application = { lock, context: null, reports: { send: job }, importer: { run: job } };
        const code = recipeWith('function retryOutage') + recipeWith(recipe);
        return runRecipe(code, { ...application, isTransientError, sleep, Date: { now: () => 0 }, ...scope });
    }

    function startOutage(): void {
        proxy.redirect(CLOSED_PORT);
        proxy.disconnect();
    }

    suite('a scheduled job', () => {
        test('runs once despite an outage at the tick and a late host', async () => {
            startOutage();
            let lateHost: Promise<unknown> | undefined;
            await run('nightly-report', {}, () => {
                lateHost = openLock(redis.settings).then((other) => run('nightly-report', { lock: other }));
                return lateHost;
            });
            await (lateHost ?? assert.fail('The recipe has no cooldown.'));
            assert.isAbove(retries, 0);
            assert.strictEqual(runs, 1);
        });

        test('runs with a short grace period', async () => {
            const settings = { ...redis.settings, 'options.ttl': 2000, 'options.grace_period': 2000 };
            await run('nightly-report', { lock: await openLock(settings) });
            assert.strictEqual(runs, 1);
        });

        test('runs on the host whose grant was lost in an outage, which the others have skipped', async () => {
            proxy.redirect(CLOSED_PORT);
            proxy.resetOnReplyTo(ACQUIRE.sha);
            await run('nightly-report');
            assert.isAbove(retries, 0);
            assert.strictEqual(runs, 1);
        });

        test('runs although the server rejects scripts for a moment', async () => {
            proxy.rejectScripts('ERR internal error');
            await run('nightly-report');
            assert.deepEqual({ retries, runs }, { retries: 1, runs: 1 });
        });

        test('does not retry a key that holds application data', async () => {
            await redis.client.rpush('nightly-report', 'item');
            await assertRejects(run('nightly-report', { sleep: () => assert.fail('retried') }), 'SERVER_REFUSED');
        });

        test('reports an outage that outlasts the retries', async () => {
            startOutage();
            let now = 0;
            const scope = { sleep: () => (now += 15_000), Date: { now: () => now } };
            await assertRejects(run('nightly-report', scope), 'CONNECTION_FAILED');
        });

        test('does not retry once the client is closed', async () => {
            await lock.close(null);
            await assertRejects(run('nightly-report'), 'CLOSED');
        });
    });

    test('a queued job runs although the server rejects scripts for a moment', async () => {
        const job = { key: 'import:42', owner: 'job-1' };
        await lock.acquire(null, job.key, { owner: job.owner, ttl: 600_000, autoRenew: false });
        proxy.rejectScripts('ERR internal error');
        await run('lock.resume(', { job });
        assert.deepEqual({ retries, runs }, { retries: 1, runs: 1 });
    });

    test('a queued job that is delivered twice runs once, although the reply to resume is lost', async () => {
        const job = { key: 'import:42', owner: 'job-1' };
        await lock.acquire(null, job.key, { owner: job.owner, ttl: 600_000, autoRenew: false });
        proxy.redirect(CLOSED_PORT);
        proxy.resetOnReplyTo(TRANSFER.sha);
        await run('lock.resume(', { job });
        await run('lock.resume(', { job });
        assert.isAbove(retries, 0);
        assert.strictEqual(runs, 1);
    });
});
