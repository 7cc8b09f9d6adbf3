/** Runs the leader election recipes as printed, with a job that is still running when the term ends. */
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { assert } from 'chai';
import type { Election, Lease, RedisLock } from '../../src';
import { MemoryStore } from '../../src/store/memory/MemoryStore';
import { openLock } from '../support/locks';
import { RedisServer } from '../support/RedisServer';
import { realTime, stubTime } from '../support/stubTime';
import { waitFor } from '../support/waitFor';
import { blocksOf } from './pages';
import { recipeWith, runRecipe } from './runRecipe';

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

suite('The recipe for several loops', () => {
    const KEY = 'background-jobs';
    let lock: RedisLock;
    let errors: string[];
    /** What the recipe itself has logged, and whether the slow job had ended by then. */
    let logged: { error: unknown; isLate: boolean }[];
    let holdersAtEnd: number | undefined;

    setup(async () => {
        lock = await openLock((await RedisServer.start()).settings);
        [errors, logged, holdersAtEnd] = [[], [], undefined];
        lock.setLogger({ info: () => undefined, warn: () => undefined, error: (message) => errors.push(message) });
    });

    /** Runs `otherJob` beside a slow job, which ends only some time after it has been told to stop. */
    async function campaign(otherJob: Job, endSlowJob?: Job): Promise<Election> {
        const slowJob: Job = async (signal) => {
            await once(signal, 'abort');
            // A release that did not wait for the job would precede the second request on this connection.
            await lock.inspect(null, KEY);
            holdersAtEnd ??= (await lock.inspect(null, KEY)).holders.length;
            await endSlowJob?.(signal);
        };
        const workers = { scheduler: { runDueJobs: slowJob }, outbox: { runDueJobs: otherJob } };
        const log = (_: string, error: unknown): number => logged.push({ error, isLate: holdersAtEnd !== undefined });
        const scope = { ...workers, lock, context: null, sleep, console: { error: log } };
        return (await runRecipe(`${recipeWith(KEY)} return election;`, scope)) as Election;
    }

    test("holds the lock until the end of one loop's job, if the leader resigns while the other loop sleeps", async () => {
        const election = await campaign(() => Promise.resolve());
        await waitFor(() => election.isLeader);
        await election.resign();
        assert.deepEqual({ holdersAtEnd, errors, logged }, { holdersAtEnd: 1, errors: [], logged: [] });
    });

    test('logs the error of a job that fails while the leader resigns', async () => {
        const error = new Error('The job failed.');
        const election = await campaign(
            () => Promise.resolve(),
            () => Promise.reject(error),
        );
        await waitFor(() => election.isLeader);
        await election.resign();
        assert.deepEqual(
            logged.map((entry) => entry.error),
            [error],
        );
    });

    test('logs an error before the slow job has ended, and not again when that job rethrows it', async () => {
        const error = new Error('The job failed.');
        const election = await campaign(
            async () => {
                if (errors.length === 0) throw error;
            },
            async (signal) => signal.throwIfAborted(),
        );
        await waitFor(() => errors.length > 0);
        await election.resign();
        assert.deepEqual(logged, [{ error, isLate: false }]);
    });

    test('stops the other loop and waits for it, and then reports the error of a loop that has died', async () => {
        const election = await campaign(() => Promise.reject(new Error('The job failed.')));
        await waitFor(() => errors.length > 0);
        await election.resign();
        assert.strictEqual(holdersAtEnd, 1);
        assert.include(errors[0], 'The job failed.');
    });
});

suite('A leader that is paused past its lease while it sleeps', () => {
    for (const key of ['scheduler', 'background-jobs']) {
        test(`starts no further job in the recipe for "${key}"`, async () => {
            let pausedMs = 0;
            stubTime({ monotonicNow: () => realTime.monotonicNow() + pausedMs });
            const lease = await (await openLock({}, new MemoryStore())).acquire(null, key);
            const worker = { runDueJobs: async () => assert.strictEqual(pausedMs, 0, 'A job started after the pause') };
            const campaign = (_context: null, _key: string, lead: (lease: Lease) => unknown) => lead(lease);
            // The sleep ends before the lease's own timer runs, as it does if it was due first.
            const pause = async (): Promise<void> => void (pausedMs += lease.ttl);
            const [open] = recipeWith(`campaign(context, '${key}'`).split('// In its close():');
            const scope = { lock: { campaign }, context: null, sleep: pause, scheduler: worker, outbox: worker };
            await runRecipe(`${open} await election;`, scope);
            assert.isFalse(lease.isHeld());
        });
    }
});
