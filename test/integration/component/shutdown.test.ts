import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { inspect } from 'node:util';
import { serialize } from 'node:v8';
import { assert } from 'chai';
import { ConfigParams, Context } from 'pip-services4-components-node';
import { GracefulProcessContainer } from '../../../src/container/GracefulProcessContainer';
import { writeConfig } from '../../cli/Cli';
import { afterTest } from '../../support/hooks';
import { RedisServer } from '../../support/RedisServer';
import { waitFor } from '../../support/waitFor';
import type { Scenario } from './shutdownService';

suite('GracefulProcessContainer', () => {
    let redis: RedisServer;

    setup(async () => (redis = await RedisServer.start()));

    /** Starts shutdownService.ts with its components in the given order. */
    function spawnService(scenario: Scenario, order = ['lock', 'database', 'job']) {
        const components = order.map((type, index) => ({
            descriptor: `test:${type}:default:${index}:1.0`,
            ...(type === 'lock' ? redis.settings : {}),
        }));
        const logger = { descriptor: 'pip-services:logger:console:default:1.0' };
        const config = writeConfig(JSON.stringify([logger, ...components], null, 2));
        const env = { ...process.env, SCENARIO: serialize(scenario).toString('base64') };
        const child = spawn(process.execPath, [require.resolve('./shutdownService'), '--config', config], { env });
        const closed = once(child, 'close');
        afterTest(() => child.kill('SIGKILL') && closed);
        let output = '';
        for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => (output += String(chunk)));
        return { child, closed, output: () => output };
    }

    type Service = ReturnType<typeof spawnService>;

    /** Starts the service, and waits until its work has begun. */
    async function startService(scenario: Scenario = {}, order?: string[]): Promise<Service> {
        const service = spawnService(scenario, order);
        await waitFor(() => service.output().includes('Working'), undefined, 60_000);
        return service;
    }

    /** Sends a signal, and lets the work end only when the shutdown is waiting for it. */
    async function assertStopsCleanly({ child, closed, output }: Service, signal: NodeJS.Signals): Promise<void> {
        child.kill(signal);
        await waitFor(() => output().includes('Waiting for the work') || (child.exitCode ?? child.signalCode) !== null);
        assert.strictEqual(await redis.client.exists('job'), 1, output());
        child.stdin.end();
        assert.deepEqual(await closed, [0, null], output());
        assert.include(output(), 'Finished under the lock');
        assert.strictEqual(await redis.client.dbsize(), 0);
    }

    async function assertLeavesLockToExpire({ closed, output }: Service, exitCode: number): Promise<void> {
        assert.deepEqual(await closed, [exitCode, null], output());
        assert.notInclude(output(), 'Finished');
        assert.isAbove(await redis.client.pttl('job'), 0);
    }

    /** Returns the components that have begun to close, in that order. */
    function closingOrder({ output }: Service): string[] {
        return output().match(/(?<=^Closing the ).*/gm) ?? [];
    }

    for (const order of [
        ['lock', 'database', 'job'],
        ['database', 'lock', 'job'],
        ['database', 'job', 'lock'],
        ['database', 'lock', 'job', 'lock'],
    ]) {
        test(`closes from bottom to top, but every lock last, if the file lists ${order.join(', ')}`, async () => {
            const service = await startService({}, order);
            await waitFor(() => service.output().includes('Container test started'));
            await assertStopsCleanly(service, 'SIGTERM');
            assert.deepEqual(closingOrder(service), ['job', 'database', ...order.filter((type) => type === 'lock')]);
        });
    }

    test('unsets the references of each component once, after all components have closed', async () => {
        const service = await startService();
        await assertStopsCleanly(service, 'SIGTERM');
        const steps = service.output().match(/^(Closing the lock|Unlinking .*)/gm);
        assert.deepEqual(steps, ['Closing the lock', 'Unlinking the database', 'Unlinking the job']);
    });

    for (const crash of ['an uncaught exception', 'process.exit'] as const) {
        test(`lets no component begin to close after ${crash}`, async () => {
            const service = await startService({ crash });
            service.child.kill('SIGUSR2');
            await assertLeavesLockToExpire(service, 1);
            assert.isEmpty(closingOrder(service));
        });
    }

    for (const signal of ['SIGTERM', 'SIGINT'] as const) {
        test(`lets the work finish and release its lock after ${signal}`, async () => {
            await assertStopsCleanly(await startService(), signal);
        });

        test(`ignores a SIGINT that closely follows ${signal}`, async () => {
            await assertStopsCleanly(await startService({ repeat: { signal: 'SIGINT' } }), signal);
        });
    }

    /** Starts the service, closes the pipes of its output, and then lets its job go on. */
    async function startWithClosedPipes(scenario: Scenario): Promise<Service> {
        const service = await startService(scenario);
        await waitFor(() => service.output().includes('Container test started'));
        const { stdin, stdout, stderr } = service.child;
        await Promise.all([stdout, stderr].map((stream) => once(stream.destroy(), 'close')));
        stdin.end();
        return service;
    }

    for (const logsWith of ['a handled SIGINT', 'a pending SIGINT'] as const) {
        test(`completes the shutdown if a write into a closed pipe follows ${logsWith}`, async () => {
            const { closed } = await startWithClosedPipes({ logsWith });
            assert.deepEqual(await closed, [0, null]);
            assert.strictEqual(await redis.client.dbsize(), 0);
        });
    }

    test('crashes at a write into a closed pipe if there is no signal', async () => {
        await assertLeavesLockToExpire(await startWithClosedPipes({ logsWith: 'nothing' }), 1);
    });

    async function assertFinishesWorkAndKeepsRunning({ child, closed }: Service): Promise<void> {
        await waitFor(() => redis.client.dbsize(), 0);
        child.kill('SIGTERM');
        assert.deepEqual(await closed, [0, null]);
    }

    test("leaves a write into a closed pipe to the application's own error listener", async () => {
        await assertFinishesWorkAndKeepsRunning(await startWithClosedPipes({ logsWith: 'an error listener' }));
    });

    test('lets the console ignore its first write into a closed pipe, as it does without the container', async () => {
        // The job logs a single line, when it has finished.
        await assertFinishesWorkAndKeepsRunning(await startWithClosedPipes({}));
    });

    test('ignores a duplicate SIGINT that a blocked event loop has delayed', async () => {
        await assertStopsCleanly(await startService({ repeat: { signal: 'SIGINT', thenBlockFor: 1500 } }), 'SIGINT');
    });

    test('ignores a repeated SIGTERM, however late it comes', async () => {
        await assertStopsCleanly(await startService({ repeat: { signal: 'SIGTERM', after: 1500 } }), 'SIGTERM');
    });

    test('exits at a SIGINT that comes more than a second after the first signal', async () => {
        const service = await startService();
        const startedAt = performance.now();
        await waitFor(() => !service.child.kill('SIGINT'));
        // A timer of Node.js can fire a millisecond early.
        assert.isAbove(performance.now() - startedAt, 990);
        await assertLeavesLockToExpire(service, 130);
    });

    test("keeps the lock open if the application's own handler closes the container too", async () => {
        await assertStopsCleanly(await startService({ closesItself: true }), 'SIGTERM');
    });

    test("keeps the application's SIGINT listeners", async () => {
        const service = await startService({ listens: true });
        await assertStopsCleanly(service, 'SIGINT');
        const names = ['before run', 'a component', 'after run'];
        assert.sameMembers(service.output().match(/(?<=Listener from ).*/g) ?? [], [...names, ...names]);
    });

    test('exits with 1 and releases nothing if a component does not close in time', async () => {
        const service = await startService({ shutdownTimeout: 100 });
        service.child.kill('SIGTERM');
        await assertLeavesLockToExpire(service, 1);
        assert.include(service.output(), 'The shutdown timed out while closing test:job:default:2:1.0.');
    });

    test('names the component that has not closed in time, and not one that is listed below it', async () => {
        const service = await startService({ shutdownTimeout: 100 }, ['database', 'job', 'lock']);
        await waitFor(() => service.output().includes('Container test started'));
        service.child.kill('SIGTERM');
        await assertLeavesLockToExpire(service, 1);
        assert.include(service.output(), 'The shutdown timed out while closing test:job:default:1:1.0.');
    });

    test('reports the timeout although nothing else keeps the process of a hung component alive', async () => {
        const { child, closed, output } = await startService({ hangsWithoutHandles: true, shutdownTimeout: 2000 });
        child.kill('SIGTERM');
        assert.deepEqual(await closed, [1, null], output());
        assert.include(output(), 'The shutdown timed out while closing test:job:default:2:1.0.');
    });

    test('exits with 1 and releases nothing if a component fails to close', async () => {
        const service = await startService({ failsToClose: true });
        service.child.kill('SIGTERM');
        await assertLeavesLockToExpire(service, 1);
        assert.include(service.output(), 'The job cannot close.');
        assert.deepEqual(closingOrder(service), ['job']);
    });

    test('exits at once and releases nothing if the signal arrives during the start', async () => {
        const service = await startService({ worksInOpen: true });
        service.child.kill('SIGTERM');
        await assertLeavesLockToExpire(service, 0);
        assert.isEmpty(closingOrder(service));
    });

    test('dies of a SIGTERM while the components are being created, which may block the event loop', async () => {
        const { closed } = await startService({ signalInSetReferences: 'SIGTERM' });
        assert.deepEqual(await closed, [null, 'SIGTERM']);
    });

    test('does not miss a SIGINT that arrives while the components are being created', async () => {
        const { closed } = await startService({ signalInSetReferences: 'SIGINT', worksInOpen: true });
        assert.deepEqual(await closed, [0, null]);
    });

    test('closes again after it has been reopened', async () => {
        const context = Context.fromTraceId('test');
        const container = new GracefulProcessContainer();
        container.configure(new ConfigParams());
        for (let round = 0; round < 2; round++) {
            await container.open(context);
            await container.close(context);
            assert.isFalse(container.isOpen());
        }
    });

    for (const shutdownTimeout of [NaN, undefined, 0, -1, '30s']) {
        test(`refuses to start with a shutdownTimeout of ${inspect(shutdownTimeout)}`, async () => {
            const { closed, output } = spawnService({ shutdownTimeout });
            assert.deepEqual(await closed, [1, null]);
            assert.include(output(), 'BAD_OPTION');
            const message = `shutdownTimeout must be a positive number of milliseconds or Infinity, not ${inspect(shutdownTimeout)}.`;
            assert.include(output(), message);
        });
    }

    test('waits for the work with a shutdownTimeout of Infinity', async () => {
        // The delay of the second signal makes the shutdown outlast a timer that has overflowed, which fires after 1 ms.
        const service = await startService({ shutdownTimeout: Infinity, repeat: { signal: 'SIGTERM', after: 50 } });
        await assertStopsCleanly(service, 'SIGTERM');
    });

    test('allows 25 s for the shutdown by default', () => {
        assert.strictEqual(new GracefulProcessContainer().shutdownTimeout, 25_000);
    });
});
