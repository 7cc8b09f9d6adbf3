import { spawn } from 'node:child_process';
import { once } from 'node:events';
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

    /** Starts shutdownService.ts, and waits until its work has begun. */
    async function startService(scenario: Scenario = {}) {
        const config = writeConfig(
            JSON.stringify(
                [
                    { descriptor: 'pip-services:logger:console:default:1.0' },
                    { descriptor: 'test:job:default:default:1.0' },
                    {
                        descriptor: 'pip-services:lock:redis:default:1.0',
                        connection: { host: redis.host, port: redis.port },
                    },
                ],
                null,
                2,
            ),
        );
        const env = { ...process.env, SCENARIO: JSON.stringify(scenario) };
        const child = spawn(process.execPath, [require.resolve('./shutdownService'), '--config', config], { env });
        const closed = once(child, 'close');
        afterTest(() => child.kill('SIGKILL') && closed);
        let output = '';
        for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => (output += String(chunk)));
        await waitFor(() => output.includes('Working'), undefined, 60_000);
        return { child, closed, output: () => output };
    }

    type Service = Awaited<ReturnType<typeof startService>>;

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

    for (const signal of ['SIGTERM', 'SIGINT'] as const) {
        test(`lets the work finish and release its lock after ${signal}`, async () => {
            await assertStopsCleanly(await startService(), signal);
        });

        test(`ignores a SIGINT that closely follows ${signal}`, async () => {
            await assertStopsCleanly(await startService({ repeat: { signal: 'SIGINT' } }), signal);
        });
    }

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
        assert.include(service.output(), 'The shutdown timed out.');
    });

    test('exits with 1 and releases nothing if a component fails to close', async () => {
        const service = await startService({ failsToClose: true });
        service.child.kill('SIGTERM');
        await assertLeavesLockToExpire(service, 1);
        assert.include(service.output(), 'The job cannot close.');
    });

    test('exits at once and releases nothing if the signal arrives during the start', async () => {
        const service = await startService({ worksInOpen: true });
        service.child.kill('SIGTERM');
        await assertLeavesLockToExpire(service, 0);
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

    test('allows 25 s for the shutdown by default', () => {
        assert.strictEqual(new GracefulProcessContainer().shutdownTimeout, 25_000);
    });
});
