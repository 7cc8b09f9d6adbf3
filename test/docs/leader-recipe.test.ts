/** Runs the leader election recipes as printed, with a job that is still running when the term ends. */
import { once } from 'node:events';
import { createServer, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { assert } from 'chai';
import type { Lease, RedisLock } from '../../src';
import { MemoryStore } from '../../src/store/memory/MemoryStore';
import { afterTest } from '../support/hooks';
import { openLock } from '../support/locks';
import { RedisServer } from '../support/RedisServer';
import { realTime, stubTime } from '../support/stubTime';
import { waitFor } from '../support/waitFor';
import { blocksOf } from './pages';
import { inlineCodeWith, recipeWith, runRecipe } from './runRecipe';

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

suite('The advice for a leader that reads a stream', () => {
    test('logs the end of a feed that its server closes, and reads the feed again in a new term', async () => {
        const feeds: ServerResponse[] = [];
        const server = createServer((_, response) => {
            feeds.push(response);
            response.write('event');
        });
        await once(server.listen(0, '127.0.0.1'), 'listening');
        afterTest(() => server.close().closeAllConnections());
        const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
        const lock = await openLock((await RedisServer.start()).settings);
        const errors: string[] = [];
        lock.setLogger({ info: () => undefined, warn: () => undefined, error: (message) => errors.push(message) });

        const afterLoop = inlineCodeWith('The stream has ended.');
        const election = lock.campaign(null, 'feed', async (lease) => {
            const { body } = await fetch(url, { signal: lease.signal });
            await runRecipe(`for await (const _ of body); ${afterLoop}`, { body, lease });
        });
        await waitFor(() => feeds.length, 1);
        feeds[0]?.end();
        await waitFor(() => feeds.length, 2);
        await election.resign();
        assert.lengthOf(errors, 1);
        assert.include(errors[0], 'The stream has ended.');
    });
});

suite('The recipe for several loops', () => {
    let redis: RedisServer;

    setup(async () => (redis = await RedisServer.start()));

    /** Runs the recipe's `open` part on a new client, and returns its `close` part. */
    async function openReplica(schedulerJob: Job, outboxJob: Job): Promise<() => Promise<void>> {
        const [open, close = ''] = recipeWith('scheduler, outbox').split('// In its close():');
        const workers = { scheduler: { runDueJobs: schedulerJob }, outbox: { runDueJobs: outboxJob } };
        const scope = { ...workers, lock: await openLock(redis.settings), context: null };
        return (await runRecipe(`${open} return async () => { ${close} };`, scope)) as () => Promise<void>;
    }

    const fail: Job = () => Promise.reject(new Error('The provider is down.'));

    test("lets one loop's job run on while the other loop fails on every replica", async () => {
        const signals: AbortSignal[] = [];
        const failedReplicas = new Set<number>();
        const longJob: Job = async (signal) => {
            signals.push(signal);
            await once(signal, 'abort');
        };
        for (const replica of [1, 2, 3]) {
            await openReplica(longJob, (signal) => fail(signal).finally(() => failedReplicas.add(replica)));
        }
        await waitFor(() => failedReplicas.size === 3 && signals.length > 0);
        assert.deepEqual(
            signals.map(({ aborted }) => aborted),
            [false],
        );
    });

    test('moves a failing loop to the replica on which it works', async () => {
        let deliveries = 0;
        const deliver: Job = async () => void deliveries++;
        for (const outboxJob of [fail, fail, deliver]) await openReplica(() => Promise.resolve(), outboxJob);
        await waitFor(() => deliveries > 0);
    });

    test('waits for the jobs of both loops when it closes, and frees their keys', async () => {
        let runningJobs = 0;
        const jobEndingAfter =
            (lastStep: () => Promise<unknown>): Job =>
            async (signal) => {
                runningJobs++;
                await once(signal, 'abort');
                await lastStep();
                runningJobs--;
            };
        const close = await openReplica(
            jobEndingAfter(() => redis.client.ping()),
            jobEndingAfter(() => waitFor(() => redis.client.exists('scheduler'), 0).then(() => redis.client.ping())),
        );
        await waitFor(() => runningJobs, 2);
        await close();
        assert.strictEqual(runningJobs, 0);
        assert.strictEqual(await redis.client.exists('scheduler', 'outbox'), 0);
    });
});

suite('The form for concurrent tasks', () => {
    let lock: RedisLock;

    setup(async () => (lock = await openLock((await RedisServer.start()).settings)));

    function runTasks(cancel: () => unknown, refund: () => unknown, client: object = lock): Promise<unknown> {
        const code = recipeWith('const tasks').replace(' as const', '');
        return runRecipe(code, { lock: client, context: null, orders: { cancel }, payments: { refund } });
    }

    const succeed = (): Promise<string> => Promise.resolve('a result');
    const failure = new Error('The refund failed.');
    const FAILURES = {
        rejects: () => Promise.reject(failure),
        'throws synchronously': () => {
            throw failure;
        },
    };
    for (const [description, refund] of Object.entries(FAILURES)) {
        test(`holds the lock until a slow task has ended, and then throws, if the other ${description}`, async () => {
            let holdersAtEnd: number | undefined;
            const cancel = async (): Promise<void> => {
                // A release that did not wait for the task would precede the second request on this connection.
                await lock.inspect(null, 'order:42');
                holdersAtEnd = (await lock.inspect(null, 'order:42')).holders.length;
            };
            assert.strictEqual(await runTasks(cancel, refund).catch((error: unknown) => error), failure);
            assert.strictEqual(holdersAtEnd, 1);
        });
    }

    test('runs each lazy query once', async () => {
        const queries: string[] = [];
        const lazyQuery = (name: string) => () => ({
            // oxlint-disable-next-line unicorn/no-thenable -- like a query of Knex, it runs at each call of `then`
            then: (resolve: (rows: number) => void) => resolve(queries.push(name)),
        });
        await runTasks(lazyQuery('cancel'), lazyQuery('refund'));
        assert.deepEqual(queries, ['cancel', 'refund']);
    });

    test('keeps the leadership if its body ends the callback of campaign', async () => {
        const campaignInstead = async (context: null, key: string, body: () => Promise<void>): Promise<void> => {
            let hasReturned = false;
            const election = lock.campaign(context, key, () => body().finally(() => (hasReturned = true)));
            await waitFor(() => hasReturned);
            assert.lengthOf((await lock.inspect(null, key)).holders, 1);
            assert.isTrue(election.isLeader);
        };
        await runTasks(succeed, succeed, { withLock: campaignInstead });
    });
});

suite('A leader that is paused past its lease while it sleeps', () => {
    for (const [recipe, text, terms] of [
        ['one loop', "campaign(context, 'scheduler'", 'election'],
        ['several loops', 'scheduler, outbox', 'Promise.all(elections)'],
    ] as const) {
        test(`starts no further job in the recipe for ${recipe}`, async () => {
            let pausedMs = 0;
            stubTime({ monotonicNow: () => realTime.monotonicNow() + pausedMs });
            const lease = await (await openLock({}, new MemoryStore())).acquire(null, 'scheduler');
            const worker = { runDueJobs: async () => assert.strictEqual(pausedMs, 0, 'A job started after the pause') };
            const campaign = (_context: null, _key: string, lead: (lease: Lease) => unknown) => lead(lease);
            // The sleep ends before the lease's own timer runs, as it does if it was due first.
            const pause = async (): Promise<void> => void (pausedMs += lease.ttl);
            const [open] = recipeWith(text).split('// In its close():');
            const scope = { lock: { campaign }, context: null, sleep: pause, scheduler: worker, outbox: worker };
            await runRecipe(`${open} await ${terms};`, scope);
            assert.isFalse(lease.isHeld());
        });
    }
});
