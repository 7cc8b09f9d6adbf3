/** Runs the periodic job as printed, on pg, PGlite and three replicas whose clocks and ticks the test controls. */
import { format } from 'node:util';
import type { PGlite } from '@electric-sql/pglite';
import { assert } from 'chai';
import type { Pool } from 'pg';
import { CPU_BOUND_TIMEOUT_MS } from '../support/cpuBound';
import { afterTest } from '../support/hooks';
import { openLock } from '../support/locks';
import { ManualTimer } from '../support/ManualTimer';
import { servePostgres, startPostgres, withLongPoolTimeouts } from '../support/postgres';
import { RedisServer } from '../support/RedisServer';
import { waitFor } from '../support/waitFor';
import { blocksOf } from './pages';
import { recipeWith, runRecipe } from './runRecipe';

const HOUR_MS = 3_600_000;

interface Replica {
    readonly pool: Pool;
    readonly timer: ManualTimer;
    stop(): Promise<void>;
}

const failure = new Error('The step failed.');
const FAILURE_LINE = 'The report failed: The step failed.';

suite('The periodic job recipe', () => {
    let redis: RedisServer;
    let postgres: PGlite;
    let postgresUri: string;
    let beforeStatement: (verb: string) => unknown;
    let now: number;
    let runs: number;
    let errors: unknown[];
    let duringJob: () => unknown;
    let first: Replica;
    let second: Replica;
    let late: Replica;

    const errorLog = { error: (...args: unknown[]) => errors.push(format(...args)) };

    async function createPool(): Promise<Pool> {
        const recipe = withLongPoolTimeouts(recipeWith('// pool.mjs'));
        const pool = (await runRecipe(`${recipe} return pool;`, {
            process: { env: { POSTGRES_URI: postgresUri } },
            console: errorLog,
        })) as Pool;
        afterTest(() => pool.ending || pool.end());
        const query = pool.query.bind(pool);
        return Object.assign(pool, {
            async query(sql: string, values: unknown[]) {
                await beforeStatement(sql.slice(0, sql.indexOf(' ')));
                return query(sql, values);
            },
        });
    }

    async function startJob(pool: Pool, key: string, clockOffsetMs = 0): Promise<Replica> {
        const timer = new ManualTimer();
        const send = async (): Promise<void> => {
            runs++;
            await duringJob();
        };
        const recipe = recipeWith('sendReportIfDue').replace("null, 'report'", `null, '${key}'`);
        const stop = await runRecipe(`${recipe} return stopReports;`, {
            lock: await openLock({ ...redis.settings, 'options.key_prefix': 'locks:' }),
            pool,
            reports: { send },
            console: errorLog,
            ...timer.globals,
            Date: class extends Date {
                static override now = (): number => now + clockOffsetMs;
            },
        });
        return { pool, timer, stop: stop as Replica['stop'] };
    }

    async function startReplica(clockOffsetMs: number): Promise<Replica> {
        return startJob(await createPool(), 'report', clockOffsetMs);
    }

    async function tickInTurn(): Promise<void> {
        for (const replica of [first, second, late]) await replica.timer.tick();
    }

    /** `hours` lists the recorded periods, in hours since 1970. */
    async function outcome(): Promise<object> {
        const sql = "SELECT period FROM completed_runs WHERE job = 'report' ORDER BY period";
        const { rows } = await postgres.query<{ period: Date }>(sql);
        return { runs, hours: rows.map(({ period }) => period.getTime() / HOUR_MS), errors };
    }

    suiteSetup(async function () {
        this.timeout(CPU_BOUND_TIMEOUT_MS);
        const schema = blocksOf('docs/recipes.md', 'sql').find((block) => block.includes('completed_runs'));
        postgres = await startPostgres(schema ?? assert.fail('The recipe has no table.'));
    });

    suiteTeardown(() => postgres.close());

    setup(async () => {
        await postgres.exec('TRUNCATE completed_runs');
        // The record of another job must not keep this job from running.
        await postgres.query("INSERT INTO completed_runs VALUES ('another job', $1)", [new Date(HOUR_MS)]);
        redis = await RedisServer.start();
        postgresUri = await servePostgres(postgres);
        [now, runs, errors] = [1.5 * HOUR_MS, 0, []];
        duringJob = beforeStatement = () => undefined;
        [first, second, late] = await Promise.all([startReplica(0), startReplica(0), startReplica(-2000)]);
    });

    test('runs once in each period, although one clock is 2 s behind', async () => {
        for (const sinceBoundaryMs of [-1000, 500, 1500, 2500]) {
            now = 2 * HOUR_MS + sinceBoundaryMs;
            await tickInTurn();
        }
        assert.deepEqual(await outcome(), { runs: 2, hours: [1, 2], errors: [] });
    });

    test('runs a second job whose copy of the code differs only in its lock key', async () => {
        const cleanup = await startJob(first.pool, 'cleanup');
        for (const { timer } of [first, cleanup, first, cleanup]) await timer.tick();
        assert.deepEqual(await outcome(), { runs: 2, hours: [1], errors: [] });
    });

    test('holds the lock from before it reads the record until it has written it', async () => {
        const locked: string[] = [];
        beforeStatement = async (verb) => (await redis.client.exists('locks:report')) && locked.push(verb);
        await first.timer.tick();
        assert.deepEqual(locked, ['SELECT', 'INSERT']);
    });

    test('logs a job that throws, and repeats it at the next tick', async () => {
        duringJob = () => runs === 1 && Promise.reject(failure);
        await tickInTurn();
        assert.deepEqual(await outcome(), { runs: 2, hours: [1], errors: [FAILURE_LINE] });
    });

    test('repeats a job whose record was not written, as the recipe warns', async () => {
        beforeStatement = (verb) => verb === 'INSERT' && runs === 1 && Promise.reject(failure);
        await tickInTurn();
        assert.deepEqual(await outcome(), { runs: 2, hours: [1], errors: [FAILURE_LINE] });
    });

    test('records the period in which a long job has started, and skips a period that passes during the job', async () => {
        duringJob = async () => {
            if (runs > 1) return;
            now += HOUR_MS;
            await tickInTurn();
            now += HOUR_MS;
        };
        await tickInTurn();
        assert.deepEqual(await outcome(), { runs: 2, hours: [1, 3], errors: [] });
    });

    test('lets the server cancel a statement before the client gives up on it and frees the lock', () => {
        const { options } = first.pool;
        assert.isBelow(options.statement_timeout || Infinity, options.query_timeout ?? 0);
    });

    test("listens for the pool's error event, which would crash the process", () => {
        assert.doesNotThrow(() => first.pool.emit('error', failure));
    });

    test('counts its pause from the end of a tick, so that a failing replica leaves the others a turn', async () => {
        let wasSetDuringJob: boolean | undefined;
        duringJob = () => {
            wasSetDuringJob = first.timer.isSet;
            throw failure;
        };
        await first.timer.tick();
        assert.isFalse(wasSetDuringJob);
    });

    test('starts no tick after a shutdown between two ticks', async () => {
        await first.timer.tick();
        await first.stop();
        assert.isFalse(first.timer.isSet);
    });

    test('lets a job write its record after another job that shares its pool has stopped', async () => {
        const cleanup = await startJob(first.pool, 'cleanup');
        duringJob = () => runs === 1 && cleanup.stop();
        await tickInTurn();
        assert.deepEqual(await outcome(), { runs: 1, hours: [1], errors: [] });
    });

    test('lets a route write through the pool after the job has stopped', async () => {
        await first.stop();
        const { rowCount } = await first.pool.query("INSERT INTO completed_runs VALUES ('a route', now())");
        assert.strictEqual(rowCount, 1);
    });

    test('waits for the job and its record at shutdown, and stops ticking', async () => {
        let finishJob: ((value?: unknown) => void) | undefined;
        duringJob = () => new Promise((resolve) => (finishJob = resolve));
        first.timer.fire();
        await waitFor(() => finishJob);
        const stopped = first.stop();
        finishJob?.();
        await stopped;
        assert.isFalse(first.timer.isSet);
        assert.deepEqual(await outcome(), { runs: 1, hours: [1], errors: [] });
    });
});
