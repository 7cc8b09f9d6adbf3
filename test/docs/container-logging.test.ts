/** Opens a container with each YAML file that people start from, and cuts it off from Redis. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { mock } from 'node:test';
import { assert } from 'chai';
import { ConfigParams, Context, Descriptor, Factory } from 'pip-services4-components-node';
import { Container } from 'pip-services4-container-node';
import { DefaultRedisLockFactory } from '../../src';
import { afterTest } from '../support/hooks';
import { RedisServer } from '../support/RedisServer';
import { RemoteStore } from '../support/RemoteStore';
import { waitFor } from '../support/waitFor';
import { blocksOf } from './pages';

const context = Context.fromTraceId('docs');

function createContainer(yaml: string, { host, port }: RedisServer): Container {
    const directory = mkdtempSync(join(tmpdir(), 'docs-yaml-'));
    afterTest(() => rmSync(directory, { recursive: true }));
    const path = join(directory, 'config.yml');
    writeFileSync(path, yaml);

    const factory = new Factory();
    for (const group of ['app', 'shop']) factory.register(new Descriptor(group, '*', '*', '*', '1.0'), () => ({}));
    factory.register(new Descriptor('pip-services', 'endpoint', '*', '*', '1.0'), () => ({}));
    for (const type of ['discovery', 'credential-store']) {
        const store = new RemoteStore();
        store.entries.set('redis-address', [{ host, port }]).set('redis-login', [{}]);
        factory.register(new Descriptor('pip-services', type, 'hashicorp-vault', '*', '1.0'), () => store);
    }

    const container = new Container('shop');
    container.addFactory(factory);
    container.addFactory(new DefaultRedisLockFactory());
    container.readConfigFromFile(context, path, ConfigParams.fromTuples('REDIS_SERVICE_HOST', host));
    return container;
}

/** Makes a YAML file lead to this server, and starts the Sentinels that the file names. */
async function pointTo({ host, port }: RedisServer, yaml: string): Promise<string> {
    let result = yaml.replaceAll('localhost', host).replaceAll(/\b6379/g, String(port));
    for (const [address] of yaml.matchAll(/sentinel-\d:26379/g)) {
        const sentinel = await RedisServer.start(
            ['--sentinel'],
            `sentinel monitor orders-production ${host} ${port} 2`,
        );
        result = result.replace(address, `${sentinel.host}:${sentinel.port}`);
    }
    return result;
}

/** Collects what is written to the console until the end of the test. */
function captureConsole(): () => string {
    let output = '';
    for (const method of ['log', 'info', 'warn', 'error'] as const) {
        const mocked = mock.method(console, method, (line: string) => (output += `${line}\n`));
        afterTest(() => mocked.mock.restore());
    }
    return () => output;
}

suite('Container configurations', () => {
    for (const page of ['README.md', 'docs/toolkit.md']) {
        const files = blocksOf(page, 'yaml').filter((block) => block.includes(':lock:'));
        for (const [index, yaml] of files.entries()) {
            test(`number ${index + 1} of ${page} logs an outage`, async () => {
                const redis = await RedisServer.start();
                const output = captureConsole();
                const container = createContainer(await pointTo(redis, yaml), redis);
                await container.open(context);
                afterTest(() => container.close(context));
                assert.include(output(), 'Connected to Redis');

                await redis.kill();
                await waitFor(() => output().includes('Lost the connection to Redis'));
            });
        }
    }
});
