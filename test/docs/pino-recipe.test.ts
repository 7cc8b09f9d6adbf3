/** Runs the pino recipe as printed, on the real pino. */
import { assert } from 'chai';
import { Context } from 'pip-services4-components-node';
import { MemoryStore } from '../../src/store/memory/MemoryStore';
import { openLock } from '../support/locks';
import { recipeWith, runRecipe } from './runRecipe';

suite('The pino recipe', () => {
    test('logs the keys and the trace id as fields, for every kind of context', async () => {
        const lock = await openLock({}, new MemoryStore());
        const lines: unknown[] = [];
        const destination = { write: (line: string) => lines.push(JSON.parse(line)) };
        const options = { level: 'debug', base: null, timestamp: false };
        await runRecipe(recipeWith('pino()').replace('pino()', 'pino(options, destination)'), {
            lock,
            options,
            destination,
        });

        const lease = await lock.acquire('first', 'a');
        await lock.acquire(lease, 'b');
        await lock.acquire(Context.fromTraceId('second'), 'c');
        await lock.acquire(null, ['d', 'e']);
        assert.deepEqual(lines, [
            { level: 20, lockKeys: ['a'], traceId: 'first', msg: 'Acquired lock "a"' },
            { level: 20, lockKeys: ['b'], traceId: 'first', msg: 'Acquired lock "b"' },
            { level: 20, lockKeys: ['c'], traceId: 'second', msg: 'Acquired lock "c"' },
            { level: 20, lockKeys: ['d', 'e'], msg: 'Acquired lock "d" (and 1 more key)' },
        ]);
    });
});
