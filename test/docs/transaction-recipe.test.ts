/** Runs the transaction recipe as printed, on pg and PGlite. It records each statement and whether the key was locked. */
import type { PGlite } from '@electric-sql/pglite';
import { assert } from 'chai';
import { Pool, type PoolClient } from 'pg';
import type { RedisLock } from '../../src';
import { MemoryStore } from '../../src/store/memory/MemoryStore';
import { assertRejects } from '../support/assertRejects';
import { CPU_BOUND_TIMEOUT_MS } from '../support/cpuBound';
import { afterTest } from '../support/hooks';
import { openLock } from '../support/locks';
import { isLocked } from '../support/lockState';
import { servePostgres, startPostgres } from '../support/postgres';
import { recipeWith, runRecipe } from './runRecipe';

const KEY = 'account:7';

suite('The transaction recipe', () => {
    let store: MemoryStore;
    let lock: RedisLock;
    let postgres: PGlite;
    let pool: Pool;
    let client: PoolClient;
    let statements: string[];

    function run(duringPayment: () => void, timesOut?: RegExp): Promise<unknown> {
        const query = client.query.bind(client);
        Object.assign(client, {
            async query(sql: string, values?: unknown[]) {
                if (timesOut?.test(sql)) throw new Error(`Timed out: ${sql}`);
                const result = await query(sql, values);
                statements.push(`${result.command} ${(await isLocked(lock, KEY)) ? 'locked' : 'unlocked'}`);
                return result;
            },
        });
        const settle = (balance: number): number => {
            duringPayment();
            return balance - 30;
        };
        const console = { error: () => undefined };
        return runRecipe(recipeWith("'COMMIT'"), { lock, context: null, pool, payments: { settle }, console });
    }

    async function assertBalance(balance: number): Promise<void> {
        assert.deepEqual((await postgres.query('SELECT balance FROM accounts')).rows, [{ balance }]);
    }

    suiteSetup(async function () {
        this.timeout(CPU_BOUND_TIMEOUT_MS);
        postgres = await startPostgres('CREATE TABLE accounts (id integer, balance integer)');
    });

    suiteTeardown(() => postgres.close());

    setup(async () => {
        await postgres.exec('TRUNCATE accounts; INSERT INTO accounts VALUES (7, 100)');
        store = new MemoryStore();
        lock = await openLock({}, store);
        statements = [];
        // The pool keeps this connection, and hands it to the recipe.
        pool = new Pool({ connectionString: await servePostgres(postgres), idleTimeoutMillis: 0 });
        afterTest(() => pool.end());
        client = await pool.connect();
        client.release();
        pool.on('release', (isBroken) => statements.push(isBroken ? 'destroy' : 'release'));
    });

    test('holds the lock from before the transaction until after its commit', async () => {
        await run(() => undefined);
        assert.deepEqual(statements, ['BEGIN locked', 'SELECT locked', 'UPDATE locked', 'COMMIT locked', 'release']);
        await assertBalance(70);
    });

    test("listens for the connection's error event, which would crash the process, until it returns the client", async () => {
        const poolListeners = client.listenerCount('error');
        await run(() => client.emit('error', new Error('Connection terminated unexpectedly')));
        assert.strictEqual(client.listenerCount('error'), poolListeners);
    });

    test('closes a connection whose rollback has timed out, and throws the first error', async () => {
        assert.match(String(await run(() => undefined, /UPDATE|ROLLBACK/).catch(String)), /Timed out: UPDATE/);
        assert.deepEqual(statements, ['BEGIN locked', 'SELECT locked', 'destroy']);
    });

    test('rolls back if the lock is lost', async () => {
        const running = run(() => store.loseLock(KEY));
        await assertRejects(running, 'LOCK_LOST');
        assert.deepEqual(statements.slice(2), ['UPDATE unlocked', 'ROLLBACK unlocked', 'release']);
        await assertBalance(100);
    });
});
