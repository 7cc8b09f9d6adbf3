/** Runs the pino recipe as printed, with a stand-in for pino. */
import { assert } from 'chai';
import { Context } from 'pip-services4-components-node';
import { MemoryStore } from '../../src/store/memory/MemoryStore';
import { openLock } from '../support/locks';
import { recipeWith, runRecipe } from './runRecipe';

suite('The pino recipe', () => {
    test('logs the keys and the trace id as fields, for every kind of context', async () => {
        const lock = await openLock({}, new MemoryStore());
        const lines: unknown[] = [];
        const pino = (): object => ({ debug: (...line: unknown[]) => lines.push(line) });
        await runRecipe(recipeWith('pino()'), { lock, pino });

        const lease = await lock.acquire('first', 'a');
        await lock.acquire(lease, 'b');
        await lock.acquire(Context.fromTraceId('second'), 'c');
        await lock.acquire(null, ['d', 'e']);
        assert.deepEqual(lines, [
            [{ lockKeys: ['a'], traceId: 'first', err: undefined }, 'Acquired lock "a"'],
            [{ lockKeys: ['b'], traceId: 'first', err: undefined }, 'Acquired lock "b"'],
            [{ lockKeys: ['c'], traceId: 'second', err: undefined }, 'Acquired lock "c"'],
            [{ lockKeys: ['d', 'e'], traceId: undefined, err: undefined }, 'Acquired lock "d" (and 1 more key)'],
        ]);
    });
});
