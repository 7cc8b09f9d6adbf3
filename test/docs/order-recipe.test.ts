import { assert } from 'chai';
import type { RedisLock } from '../../src/index';
import { openLock } from '../support/locks';
import { RedisServer } from '../support/RedisServer';
import { waitFor } from '../support/waitFor';
import { recipeWith, runRecipe } from './runRecipe';

interface Recipe {
    readonly withLockInOrder: <T>(context: null, key: string, callback: () => T) => Promise<T>;
    readonly lastCalls: ReadonlyMap<string, unknown>;
}

suite('The recipe that keeps the order of calls', () => {
    let lock: RedisLock;
    let recipe: Recipe;

    setup(async () => {
        lock = await openLock((await RedisServer.start()).settings);
        const code = `${recipeWith('function withLockInOrder')} return { withLockInOrder, lastCalls };`;
        recipe = (await runRecipe(code, { lock })) as Recipe;
    });

    test('runs a call that was refused before a later one that finds the key free', async () => {
        const order: string[] = [];
        const holder = await lock.acquire(null, 'key');
        const earlier = recipe.withLockInOrder(null, 'key', () => order.push('earlier'));
        // The request of that call is sent before the release, but the call cannot join the queue as quickly.
        await new Promise(setImmediate);
        await holder.release();
        await Promise.all([earlier, recipe.withLockInOrder(null, 'key', () => order.push('later'))]);
        assert.deepEqual(order, ['earlier', 'later']);
    });

    test('gives each call its own result or error, and goes on after a failure', async () => {
        const error = new Error('The work has failed.');
        const results = await Promise.allSettled([
            recipe.withLockInOrder(null, 'key', () => Promise.reject(error)),
            recipe.withLockInOrder(null, 'key', () => 'done'),
        ]);
        assert.deepEqual(results, [
            { status: 'rejected', reason: error },
            { status: 'fulfilled', value: 'done' },
        ]);
    });

    test('remembers a key until its last call has ended, and no longer', async () => {
        let endWork = (): void => undefined;
        const work = new Promise<void>((resolve) => (endWork = resolve));
        let hasStarted = false;
        void recipe.withLockInOrder(null, 'key', () => undefined);
        const last = recipe.withLockInOrder(null, 'key', () => {
            hasStarted = true;
            return work;
        });
        await waitFor(() => hasStarted);
        assert.strictEqual(recipe.lastCalls.size, 1);
        endWork();
        await last;
        await waitFor(() => recipe.lastCalls.size === 0);
    });
});
