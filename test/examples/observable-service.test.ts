import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { request } from 'node:http';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { assert } from 'chai';
import { afterTest } from '../support/hooks';
import { RedisServer } from '../support/RedisServer';
import { waitFor } from '../support/waitFor';
import { connectSilently } from './connectSilently';

const SCRIPT = join(__dirname, '../../examples/observable-service.js');

/** Starts the service on a server of its own, and waits until it listens. */
async function startService(...nodeOptions: readonly string[]) {
    return startServiceOn(await RedisServer.start(), nodeOptions);
}

async function startServiceOn(redis: RedisServer, nodeOptions: readonly string[] = []) {
    const env = {
        ...process.env,
        REDIS_URI: `redis://${redis.host}:${redis.port}`,
        HOST: '127.0.0.1',
        PORT: '0',
        REPORT_INTERVAL_MS: '600',
        NODE_V8_COVERAGE: '',
    };
    const service = spawn(process.execPath, [...nodeOptions, SCRIPT], { env });
    afterTest(() => service.kill('SIGKILL'));
    let output = '';
    for (const stream of [service.stdout, service.stderr]) stream.on('data', (chunk) => (output += String(chunk)));
    const port = (): string | undefined => /Listening on port (\d+)\n/.exec(output)?.[1];
    await waitFor(port, undefined, 60_000);
    return { redis, service, url: `http://127.0.0.1:${port()}`, output: () => output };
}

suite('The observable service', () => {
    test('transfers, reports and leads, stays live but not ready in an outage, and exits on SIGTERM', async () => {
        const { redis, service, url, output } = await startService();
        const send = (path: string, method = 'GET'): Promise<Response> => fetch(url + path, { method });
        const metric = async (name: string): Promise<string | undefined> =>
            new RegExp(`^redis_lock_${name}(?:\\{.*\\})? (.+)$`, 'm').exec(await (await send('/metrics')).text())?.[1];

        assert.strictEqual((await send('/ready')).status, 200);
        assert.strictEqual((await send('/transfers/7/9', 'POST')).status, 200);
        await waitFor(() => output().includes("name: 'redis_lock.critical_section'"));
        assert.match(
            await (await send('/metrics')).text(),
            /^redis_lock_hold_duration_count\{lock_kind="account".* 1$/m,
        );
        for (const line of ['Transferred from account 7 to account 9', 'Sent the report', 'Delivering the outbox']) {
            await waitFor(() => output().includes(line));
        }

        await redis.kill();
        await waitFor(() => metric('client_disconnected'), '1');
        await waitFor(() => output().includes('Lost the connection to Redis'));
        const refused = await Promise.all([send('/ready'), send('/transfers/7/9', 'POST')]);
        assert.deepEqual(
            refused.map(({ status }) => status),
            [503, 503],
        );
        await waitFor(() => output().includes('The report was missed'));
        assert.strictEqual((await send('/live')).status, 200);

        service.kill('SIGTERM');
        assert.deepEqual(await once(service, 'exit'), [0, null]);
    });

    test('starts while Redis is down, and becomes ready when Redis is back', async () => {
        const redis = await RedisServer.start();
        await redis.kill();
        const { url } = await startServiceOn(redis);
        assert.strictEqual((await fetch(`${url}/live`)).status, 200);
        await redis.restart();
        await waitFor(async () => (await fetch(`${url}/ready`)).status, 200);
    });

    test('stops if REDIS_URI has only the CR of a Windows line ending', async () => {
        const service = spawn(process.execPath, [SCRIPT], { env: { REDIS_URI: '\r', PORT: '0' } });
        afterTest(() => service.kill('SIGKILL'));
        const [stderr, exit] = await Promise.all([text(service.stderr), once(service, 'exit')]);
        assert.match(stderr, /^Error: Set REDIS_URI to the address of Redis/m);
        assert.deepEqual(exit, [1, null]);
    });

    test('answers after restify has been loaded', async () => {
        const { url } = await startService('--require', join(__dirname, 'imitateRestify.js'));
        assert.strictEqual((await fetch(`${url}/live`)).status, 200);
    });

    test('refuses another spelling of an account, which would take another lock', async () => {
        const { url } = await startService();
        for (const accounts of ['007/9', '7/09', '00/9']) {
            assert.strictEqual((await fetch(`${url}/transfers/${accounts}`, { method: 'POST' })).status, 404, accounts);
        }
    });

    test('exits on SIGTERM in a cluster worker', async () => {
        const { service } = await startService(require.resolve('../support/clusterPrimary'));
        service.kill('SIGTERM');
        assert.deepEqual(await once(service, 'exit'), [0, null]);
    });

    for (const stream of ['stdout', 'stderr']) {
        test(`writes all of its ${stream} before it exits`, async () => {
            const overfillPipe = `process.on('SIGTERM', () => process.${stream}.write('.'.repeat(2e7) + '~'))`;
            const { service, output } = await startService('--import', `data:text/javascript,${overfillPipe}`);
            service.kill('SIGTERM');
            assert.deepEqual(await once(service, 'close'), [0, null]);
            assert.isTrue(output().includes('~'), 'The end of the output is missing');
        });
    }

    test('lets a replica that skips the report wait for less than the 500 ms of RedisLockSlow', async () => {
        const { output } = await startService('--require', join(__dirname, 'printReportTimeout.js'));
        const timeout = (): string | undefined => /The report waits for (\d+) ms/.exec(output())?.[1];
        await waitFor(timeout);
        assert.isBelow(Number(timeout()), 500);
    });

    test('finishes a transfer whose client has left despite a repeated signal, but waits for no silent connection', async () => {
        const { redis, service, url, output } = await startService('--require', join(__dirname, 'delayTransfer.js'));
        await connectSilently(url);
        const client = request(`${url}/transfers/7/9`, { method: 'POST', agent: false });
        client.on('error', () => undefined).end();
        await waitFor(() => output().includes('Transferring'));
        client.destroy();
        service.kill('SIGTERM');
        assert.deepEqual(await once(service, 'close'), [0, null]);
        assert.include(output(), 'Transferred from account 7 to account 9');
        assert.strictEqual(await redis.client.exists('account:7', 'account:9'), 0);
    });
});
