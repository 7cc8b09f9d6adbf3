import { assert } from 'chai';
import { RedisLock } from '../../../src';
import type { LockConfig } from '../../../src';
import { assertRejects } from '../../support/assertRejects';
import { afterTest } from '../../support/hooks';
import { RedisServer } from '../../support/RedisServer';

async function open(config: LockConfig): Promise<RedisLock> {
    const lock = new RedisLock();
    afterTest(() => lock.close(null));
    lock.configure(config);
    await lock.open(null);
    return lock;
}

suite('Configuration as a plain object', () => {
    test('applies nested sections, and skips empty ones', async () => {
        const { host, port, client } = await RedisServer.start();
        const options = { key_prefix: 'app:', ttl: undefined, tls: {} };
        const lock = await open({ connection: { uri: `redis://${host}:${port}` }, credential: {}, options });
        const lease = await lock.acquire(null, 'key');
        assert.strictEqual(await client.get('app:key'), lease.holderId);
    });

    test('takes an array of connections', async () => {
        const servers = [await RedisServer.start(), await RedisServer.start(), await RedisServer.start()];
        const connections = servers.map(({ host, port }) => ({ host, port }));
        assert.isTrue((await open({ connections, options: { topology: 'redlock' } })).isOpen());
    });

    test('takes a certificate as a Buffer', async () => {
        const options = { connect_timeout: 1, tls: { ca: Buffer.from('-----BEGIN CERTIFICATE-----') } };
        await assertRejects(open({ connection: { host: '127.0.0.1', port: 1 }, options }), 'CONNECTION_FAILED');
    });

    test('rejects a misspelled option, when compiling and when running', async () => {
        // @ts-expect-error: the option is called ttl.
        await assertRejects(open({ options: { tll: 5000 } }), 'BAD_OPTION');
    });

    test('does not fall back to localhost if the variable with the URI is unset', async () => {
        await assertRejects(open({ connection: { uri: undefined } }), 'BAD_OPTION');
    });

    test('rejects a bare URI without repeating it', async () => {
        const error = await assertRejects(open('redis://:s3cret@host' as never), 'BAD_ARGUMENT');
        assert.notInclude(error.message, 's3cret');
    });
});
