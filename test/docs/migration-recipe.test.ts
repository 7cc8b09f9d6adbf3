import { assert } from 'chai';
import { MemoryStore } from '../../src/store/memory/MemoryStore';
import { assertRejects } from '../support/assertRejects';
import { openLock } from '../support/locks';
import { waitFor } from '../support/waitFor';
import { recipeWith, runRecipe } from './runRecipe';

suite('The routine that has been migrated from redlock', () => {
    test('stops with LOCK_LOST before its next step if the lock is lost', async () => {
        const store = new MemoryStore();
        const lock = await openLock({}, store);
        const steps: string[] = [];
        const orders = {
            async pack(_id: number, { signal }: { signal: AbortSignal }): Promise<void> {
                store.loseLock('order:42');
                await waitFor(() => signal.aborted);
                steps.push('packed');
            },
            ship: () => steps.push('shipped'),
        };
        await assertRejects(runRecipe(recipeWith('// After:'), { lock, orders }), 'LOCK_LOST');
        assert.deepEqual(steps, ['packed']);
    });
});
