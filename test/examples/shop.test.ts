/** Copies examples/shop out of the packed package, as its README says, and runs it on Redis and PGlite. */
import { cpSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { format } from 'node:util';
import { compileFunction } from 'node:vm';
import type { PGlite } from '@electric-sql/pglite';
import { assert } from 'chai';
import type { Pool } from 'pg';
import { ConfigParams, Context, type Descriptor, type IConfigurable } from 'pip-services4-components-node';
import { YamlConfigReader } from 'pip-services4-config-node';
import { ConsumerProject } from '../docs/ConsumerProject';
import { blocksOf, PAGES, read, ROOT } from '../docs/pages';
import { replyOrGiveUp } from '../docs/toolkitClient';
import { CPU_BOUND_TIMEOUT_MS } from '../support/cpuBound';
import { openLock } from '../support/locks';
import { waitForWaiters } from '../support/lockState';
import { ManualTimer } from '../support/ManualTimer';
import { startPostgres, withLongPoolTimeouts } from '../support/postgres';
import { RedisServer } from '../support/RedisServer';
import { waitFor } from '../support/waitFor';
import { ShopReplica, type Reply } from './ShopReplica';

const HOUR_MS = 3_600_000;
const REFUSED = { status: 409, 'body.code': 'ORDER_NOT_SAVED' };

interface Job {
    setReferences(references: object): void;
    open(): Promise<void>;
    close(): Promise<void>;
}

suite('Shop example', () => {
    let project: ConsumerProject;
    let postgres: PGlite;
    let redis: RedisServer;

    suiteSetup(async function () {
        this.timeout(CPU_BOUND_TIMEOUT_MS);
        project = new ConsumerProject();
        const packed = project.path(`node_modules/${project.tarball.name}/examples/shop`);
        cpSync(packed, project.path('shop'), { recursive: true });
        const job = readCopy('ArchiveJob.ts');
        project.write(
            'shop/ArchiveJob.ts',
            job.replace(/TICK_MS = \d+/, 'TICK_MS = 50').replace(/sleep\(\d+/, 'sleep(0'),
        );
        project.write('shop/Database.ts', withLongPoolTimeouts(readCopy('Database.ts')));
        project.write('shop/OrderService.ts', readCopy('OrderService.ts').replace(/ttl: \d+/, 'ttl: 600000'));
        project.node(join(ROOT, 'node_modules/typescript/bin/tsc'), '--project', 'shop');
        postgres = await startPostgres(readCopy('schema.sql'));
        redis = await RedisServer.startForSuite();
    });

    suiteTeardown(async () => {
        // A setup that has failed has not created everything.
        await Promise.all([redis?.stop(), postgres?.close()]);
        project?.remove();
    });

    setup(() => Promise.all([redis.client.flushall(), postgres.exec('TRUNCATE orders, completed_runs')]));

    function readCopy(name: string): string {
        return readFileSync(project.path(`shop/${name}`), 'utf8');
    }

    /** Its locks never expire during a test, and by default it does not matter how long Redis has been up. */
    function startReplica({ gracePeriod = 0, hasJob = false, lockTimeout = 600_000 } = {}): Promise<ShopReplica> {
        const config = readCopy('config/shop.yml')
            .replace(/.*:lock:redis:.*/, `$&\n  options: { ttl: 600000, grace_period: ${gracePeriod} }`)
            .replace(/.*shop:service:.*/, `$&\n  options: { lock_timeout: ${lockTimeout} }`);
        project.write('shop/test.yml', hasJob ? config : config.replace(/.*shop:job:.*/, ''));
        return ShopReplica.start(project.path('shop'), 'test.yml', postgres, redis);
    }

    async function orders(): Promise<object> {
        const { rows } = await postgres.query<{ id: string; items: string[] }>('SELECT id, items FROM orders');
        return Object.fromEntries(rows.map(({ id, items }) => [id, items]));
    }

    /** Returns the job's recorded periods, in hours since 1970. */
    async function recordedHours(): Promise<number[]> {
        const sql = "SELECT period FROM completed_runs WHERE job = 'archive' ORDER BY period";
        const { rows } = await postgres.query<{ period: Date }>(sql);
        return rows.map(({ period }) => period.getTime() / HOUR_MS);
    }

    test('lets two replicas change an order in turn, and leaves other orders alone', async () => {
        const [first, second] = await Promise.all([startReplica(), startReplica()]);
        await first.addItem('7', 'milk');
        const write = first.delayNext('UPDATE');
        const tea = first.addItem('42', 'tea');
        const proceed = await write;
        const cake = second.addItem('42', 'cake');
        await waitForWaiters(await openLock(redis.settings), 'order:42', 1);
        // Tokens are unique only for one key.
        await postgres.exec("UPDATE orders SET fencing_token = (SELECT fencing_token FROM orders WHERE id = '42')");
        proceed();
        assert.deepEqual(await tea, { status: 200, body: { id: '42', items: ['tea'] } });
        assert.deepEqual(await cake, { status: 200, body: { id: '42', items: ['tea', 'cake'] } });
        assert.deepEqual(await orders(), { 7: ['milk'], 42: ['tea', 'cake'] });
    });

    test('refuses a holder that has lost its lock before its read or its write, and keeps the update of the next', async () => {
        const [paused, next] = await Promise.all([startReplica(), startReplica()]);
        for (const verb of ['INSERT', 'UPDATE']) {
            const [staleStatement, nextWrite] = [paused.delayNext(verb), next.delayNext('UPDATE')];
            const stale = paused.addItem(verb, 'stale');
            const wakeUp = await staleStatement;
            assert.strictEqual(await redis.client.del(`order:${verb}`), 1);
            const acknowledged = next.addItem(verb, 'kept');
            const write = await nextWrite;
            wakeUp();
            assert.nestedInclude(await stale, REFUSED, verb);
            write();
            assert.include(await acknowledged, { status: 200 }, verb);
        }
        assert.deepEqual(await orders(), { INSERT: ['kept'], UPDATE: ['kept'] });
    });

    test('answers with another code if it has lost its lock but saved the item', async () => {
        const replica = await startReplica();
        const write = replica.delayNext('UPDATE');
        const reply = replica.addItem('42', 'tea');
        const proceed = await write;
        await redis.client.del('order:42');
        proceed();
        assert.nestedInclude(await reply, { 'body.code': 'LOCK_LOST' });
        assert.deepEqual(await orders(), { 42: ['tea'] });
    });

    test('waits for a busy order only as long as its configuration says', async () => {
        const replica = await startReplica({ lockTimeout: 0 });
        await redis.client.set('order:42', 'another holder');
        const reply = await replica.addItem('42', 'tea');
        assert.nestedInclude(reply, { status: 409, 'body.code': 'LOCK_TIMEOUT' });
        assert.match(JSON.stringify(reply.body), /\b0 ms/);
    });

    test("adds an item once if the toolkit's client waits through a long outage, and then retries", async () => {
        const failing = await RedisServer.start();
        project.write('shop/test.yml', readCopy('config/shop.yml').replace(/.*shop:job:.*/, ''));
        const replica = await ShopReplica.start(project.path('shop'), 'test.yml', postgres, failing);
        // The holder only shows when the request has begun to wait. The restart removes it.
        await failing.client.set('order:42', 'another holder');
        const first = replica.addItem('42', 'tea');
        await waitForWaiters(await openLock(failing.settings), 'order:42', 1);
        await failing.kill();
        const reply = await replyOrGiveUp(first);
        await failing.restart();
        await waitFor(async () => (await fetch(`${replica.url}/ready`)).status, 200);
        await Promise.all([first, replica.addItem('42', 'tea')]);
        assert.deepEqual(await orders(), { 42: ['tea'] });
        assert.propertyVal(reply, 'status', 503);
    });

    test("stores the request's trace id with the lock, or else a new one", async () => {
        const [replica, lock] = await Promise.all([startReplica(), openLock(redis.settings)]);
        const traceIdOf = async (headers: Record<string, string>): Promise<string> => {
            const write = replica.delayNext('UPDATE');
            const reply = replica.addItem('42', 'tea', { headers });
            const proceed = await write;
            const [holder] = (await lock.inspect(null, 'order:42')).holders;
            proceed();
            await reply;
            return String(holder?.foreign === false && holder.traceId);
        };
        assert.match(await traceIdOf({}), /^[\da-f-]{36}$/);
        assert.strictEqual(await traceIdOf({ trace_id: 'from-client' }), 'from-client');
    });

    test('finishes the update of a client that has left before it exits, and frees its key', async () => {
        const replica = await startReplica();
        const client = new AbortController();
        const claim = replica.delayNext('INSERT');
        replica.addItem('42', 'tea', { signal: client.signal }).catch(() => undefined);
        const proceed = await claim;
        client.abort();
        replica.signal('SIGTERM');
        await replica.waitForOutput('Closing RunningWork');
        assert.notInclude(replica.output, 'Closing RedisLock');
        proceed();
        assert.deepEqual(await replica.exited, [0, null]);
        assert.deepEqual(await orders(), { 42: ['tea'] });
        assert.deepEqual(await redis.client.keys('*'), []);
    });

    test('finds Redis through discovery, starts during the grace period, and survives the errors of its job', async () => {
        const replica = await startReplica({ gracePeriod: HOUR_MS, hasJob: true });
        await waitFor(() => /grace.period/.test(replica.output));
        replica.signal('SIGTERM');
        assert.deepEqual(await replica.exited, [0, null]);
    });

    test('stays live but is not ready while Redis hangs, and reveals no address', async () => {
        const replica = await startReplica();
        const probe = async (path: string): Promise<Reply> => {
            const response = await fetch(replica.url + path);
            return { status: response.status, body: await response.text() };
        };
        redis.pause();
        assert.deepEqual(await probe('/ready'), { status: 503, body: '' });
        assert.deepEqual(await probe('/live'), { status: 200, body: '' });
        redis.resume();
        await waitFor(async () => (await probe('/ready')).status, 200);
    });

    test('takes its addresses from the environment, and has a default for all but the host of Redis', () => {
        const addressesWith = (env: object): (string | null)[] => {
            const config = YamlConfigReader.readConfig(
                new Context(),
                project.path('shop/config/shop.yml'),
                ConfigParams.fromValue(env),
            );
            return config
                .getKeys()
                .filter((name) => /\.(host|port)$/.test(name))
                .map((name) => config.getAsNullableString(name));
        };
        assert.deepEqual(addressesWith({}), [null, '6379', 'localhost', '8080']);
        const env = { REDIS_SERVICE_HOST: 'redis', REDIS_SERVICE_PORT: '6380', HTTP_HOST: '::', HTTP_PORT: '80' };
        assert.deepEqual(addressesWith(env), Object.values(env));
    });

    test('runs its job and records the run', async () => {
        const replica = await startReplica({ hasJob: true });
        await replica.waitForOutput('Archived batch 3');
        await waitFor(async () => (await recordedHours()).length > 0);
    });

    test('lets the server cancel a statement before the client gives up on it and frees the lock', () => {
        const { Database } = require(project.path('shop/obj/Database.js')) as {
            Database: new () => IConfigurable & { pool: Pool };
        };
        const database = new Database();
        database.configure(new ConfigParams());
        const { options } = database.pool;
        assert.isBelow(options.statement_timeout || Infinity, options.query_timeout ?? 0);
    });

    suite('job', () => {
        let now: number;
        let log: unknown[];
        let duringBatch: () => unknown;

        /** Loads the job with a clock, a timer and batches that the test controls. */
        async function openJob(key = 'archive'): Promise<{ job: Job; timer: ManualTimer }> {
            const timer = new ManualTimer();
            const load = createRequire(project.path('shop/obj/ArchiveJob.js'));
            const replacements: Record<string, object> = {
                'node:timers/promises': { setTimeout: async () => duringBatch() },
            };
            const scope = {
                ...timer.globals,
                exports: {} as { ArchiveJob: new () => Job },
                require: (name: string): unknown => replacements[name] ?? load(name),
                console: {
                    log: (line: string) => log.push(line),
                    error: (...args: unknown[]) => log.push(format(...args)),
                },
                Date: class extends Date {
                    static override now = (): number => now;
                },
            };
            const code = readCopy('obj/ArchiveJob.js').replace("null, 'archive'", `null, '${key}'`);
            const module = compileFunction(code, Object.keys(scope));
            Reflect.apply(module, undefined, Object.values(scope));

            const lock = await openLock(redis.settings);
            const database = {
                query: async (sql: string, values: unknown[]) => (await postgres.query(sql, values)).rows,
            };
            const job = new scope.exports.ArchiveJob();
            job.setReferences({
                getOneRequired: (locator: Descriptor) => (locator.getType() === 'lock' ? lock : database),
            });
            await job.open();
            return { job, timer };
        }

        setup(() => {
            [now, log, duringBatch] = [1.5 * HOUR_MS, [], () => undefined];
        });

        test('runs once in each period, and records the period in which it has started', async () => {
            await postgres.query("INSERT INTO completed_runs VALUES ('another job', $1)", [new Date(HOUR_MS)]);
            const replicas = await Promise.all([openJob(), openJob(), openJob()]);
            duringBatch = () => (now += 60_000);
            for (const minute of [70, 90, 179]) {
                now = minute * 60_000;
                for (const { timer } of replicas) await timer.tick();
            }
            const run = [1, 2, 3].map((batch) => `Archived batch ${batch}`);
            assert.deepEqual(log, [...run, ...run, ...run]);
            assert.deepEqual(await recordedHours(), [1, 2, 3]);
        });

        test('runs a second job whose copy of the code differs only in its lock key', async () => {
            const jobs = await Promise.all([openJob(), openJob('cleanup')]);
            for (const { timer } of [...jobs, ...jobs]) await timer.tick();
            const run = [1, 2, 3].map((batch) => `Archived batch ${batch}`);
            assert.deepEqual(log, [...run, ...run]);
        });

        test('is skipped by a replica while another runs it', async () => {
            const [first, second] = await Promise.all([openJob(), openJob()]);
            duringBatch = () => {
                duringBatch = () => undefined;
                return second.timer.tick();
            };
            await first.timer.tick();
            assert.lengthOf(log, 3);
        });

        test('stops ticking when it closes, and waits for the current batch, which leaves no record', async () => {
            const { job, timer } = await openJob();
            duringBatch = () => {
                void job.close().then(() => log.push('closed'));
                return setImmediate();
            };
            timer.fire();
            await waitFor(() => log.includes('closed'));
            await setImmediate();
            assert.isFalse(timer.isSet);
            assert.deepEqual(log, ['Archived batch 1', 'closed']);
            assert.deepEqual(await redis.client.keys('*'), []);
            assert.deepEqual(await recordedHours(), []);
        });

        test('starts no tick after it has closed between two ticks', async () => {
            const { job, timer } = await openJob();
            await timer.tick();
            await job.close();
            assert.isFalse(timer.isSet);
        });

        test('counts its pause from the end of a tick, so that a failing replica leaves the others a turn', async () => {
            const { timer } = await openJob();
            let wasSetDuringBatch: boolean | undefined;
            duringBatch = () => {
                wasSetDuringBatch = timer.isSet;
                throw new Error('The batch failed.');
            };
            await timer.tick();
            assert.isFalse(wasSetDuringBatch);
        });

        test('logs the error of a tick in one line, and records nothing', async () => {
            const failure = new Error('The batch failed.');
            duringBatch = () => Promise.reject(failure);
            await (await openJob()).timer.tick();
            assert.deepEqual(log, ['The archive job failed: The batch failed.']);
            assert.deepEqual(await recordedHours(), []);
        });
    });
});

suite("The shop example's excerpts", () => {
    test('equal the files that their first lines name', () => {
        const blocks = PAGES.flatMap((page) => ['typescript', 'yaml'].flatMap((language) => blocksOf(page, language)));
        const excerpts = blocks.flatMap((block) => [...block.matchAll(/^(?:\/\/|#) (examples\/\S+)\n([^]*)/g)]);
        assert.isNotEmpty(excerpts);
        for (const [, path = '', excerpt = ''] of excerpts) {
            const indented = ['', '    ', '        '].map((indent) => excerpt.replaceAll(/^(?=.)/gm, indent));
            const isInFile = indented.some(
                (lines) => read(path).startsWith(lines) || read(path).includes(`\n${lines}`),
            );
            assert.isTrue(isInFile, `${path} does not contain:\n${excerpt}`);
        }
    });
});
