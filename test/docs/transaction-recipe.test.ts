/** Runs the transaction recipe as printed, with a pool that records each statement and whether the key was locked. */
import { EventEmitter } from 'node:events';
import { assert } from 'chai';
import type { RedisLock } from '../../src';
import { MemoryStore } from '../../src/store/memory/MemoryStore';
import { yieldToEventLoop } from '../../src/util/time';
import { assertRejects } from '../support/assertRejects';
import { openLock } from '../support/locks';
import { isLocked } from '../support/lockState';
import { recipeWith, runRecipe } from './runRecipe';

const KEY = 'account:7';

suite('The transaction recipe', () => {
    let store: MemoryStore;
    let lock: RedisLock;
    let client: EventEmitter;
    let statements: string[];

    function run(settle: () => void, timesOut?: RegExp): Promise<unknown> {
        const query = async (sql: string): Promise<object> => {
            await yieldToEventLoop();
            if (timesOut?.test(sql)) throw new Error(`Timed out: ${sql}`);
            statements.push(`${sql.split(' ')[0]} ${(await isLocked(lock, KEY)) ? 'locked' : 'unlocked'}`);
            return { rows: [{ balance: 100 }] };
        };
        const release = (destroy?: boolean): number => statements.push(destroy ? 'destroy' : 'release');
        const pool = { connect: () => Object.assign(client, { query, release }) };
        const console = { error: () => undefined };
        return runRecipe(recipeWith("'COMMIT'"), { lock, context: null, pool, payments: { settle }, console });
    }

    setup(async () => {
        store = new MemoryStore();
        lock = await openLock({}, store);
        client = new EventEmitter();
        statements = [];
    });

    test('holds the lock from before the transaction until after its commit', async () => {
        await run(() => undefined);
        assert.deepEqual(statements, ['BEGIN locked', 'SELECT locked', 'UPDATE locked', 'COMMIT locked', 'release']);
    });

    test("listens for the connection's error event, which would crash the process, until it returns the client", async () => {
        await run(() => client.emit('error', new Error('Connection terminated unexpectedly')));
        assert.strictEqual(client.listenerCount('error'), 0);
    });

    test('closes a connection whose rollback has timed out, and throws the first error', async () => {
        assert.match(String(await run(() => undefined, /UPDATE|ROLLBACK/).catch(String)), /Timed out: UPDATE/);
        assert.deepEqual(statements, ['BEGIN locked', 'SELECT locked', 'destroy']);
    });

    test('rolls back if the lock is lost', async () => {
        const running = run(() => store.loseLock(KEY));
        await assertRejects(running, 'LOCK_LOST');
        assert.deepEqual(statements.slice(2), ['UPDATE unlocked', 'ROLLBACK unlocked', 'release']);
    });
});
