/** Runs the leader election recipe as printed, with a job that is still running when the leader resigns. */
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { assert } from 'chai';
import type { RedisLock } from '../../src';
import { openLock } from '../support/locks';
import { RedisServer } from '../support/RedisServer';
import { waitFor } from '../support/waitFor';
import { blocksOf } from './pages';
import { runRecipe } from './runRecipe';

type Job = (signal: AbortSignal) => Promise<void>;

/** Runs the recipe's `open` part, and its `close` part as soon as the job has started. */
async function runElection(lock: RedisLock, job: Job): Promise<void> {
    const recipe = blocksOf('docs/recipes.md', 'ts').find((block) => block.includes('.campaign(')) ?? assert.fail();
    const [open, close = assert.fail()] = recipe.replaceAll(/^import .*/gm, '').split('// In its close():');
    let hasStarted = false;
    const runDueJobs: Job = (signal) => {
        hasStarted = true;
        return job(signal);
    };
    const scope = { lock, context: null, sleep, scheduler: { runDueJobs }, started: () => waitFor(() => hasStarted) };
    await runRecipe(`${open}; await started(); ${close}`, scope);
}

suite('The leader election recipe', () => {
    const ENDINGS: Record<string, (signal: AbortSignal) => void> = {
        'ignores its signal': () => undefined,
        'throws because of its signal': (signal) => signal.throwIfAborted(),
    };
    for (const [description, end] of Object.entries(ENDINGS)) {
        // The root hooks fail the test on an unhandled rejection, which would crash an application.
        test(`holds the lock until the end of a slow job that ${description}`, async () => {
            const server = await RedisServer.start();
            const lock = await openLock(server.settings);
            let holdersAtEnd: number | undefined;
            await runElection(lock, async (signal) => {
                await once(signal, 'abort');
                // A release that did not wait for the job would precede the second request on this connection.
                await lock.inspect(null, 'scheduler');
                holdersAtEnd = (await lock.inspect(null, 'scheduler')).holders.length;
                end(signal);
            });
            assert.strictEqual(holdersAtEnd, 1);
            assert.strictEqual(await server.client.exists('scheduler'), 0);
        });
    }
});
