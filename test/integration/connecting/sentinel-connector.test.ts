import { once } from 'node:events';
import type { Socket } from 'node:net';
import { assert } from 'chai';
import { Redis } from 'ioredis';
import type { HostPort } from '../../../src/config/Endpoint';
import { connectorTo } from '../../../src/connect/ioredis/sentinel/connectorTo';
import { afterTest } from '../../support/hooks';
import { RedisServer } from '../../support/RedisServer';
import { TcpProxy } from '../../support/TcpProxy';
import { waitFor } from '../../support/waitFor';

function connect(
    { host, port }: HostPort,
    findAgain: () => Promise<HostPort>,
    options: { tls?: object; connectTimeout?: number } = {},
): Redis {
    const Connector = connectorTo(
        async () => ({ host, port, findAgain }),
        () => options.tls,
    );
    const client = new Redis({ ...options, Connector, retryStrategy: null });
    afterTest(() => client.disconnect());
    return client;
}

suite('A connection that waits for a repeated Sentinel vote', () => {
    test('is used if the same server wins', async () => {
        const proxy = await TcpProxy.start((await RedisServer.start()).port);
        await connect(proxy, async () => ({ host: proxy.host, port: proxy.port })).ping();
        assert.strictEqual(proxy.connectionCount, 1);
    });

    test('is replaced within the same attempt if the winner has closed it', async () => {
        const server = await RedisServer.start();
        const client = connect(server, async () => {
            // Only the connector has the socket until the vote is over.
            const { stream } = Reflect.get(client, 'connector') as { stream: Socket };
            await waitFor(() => server.client.client('KILL', 'TYPE', 'NORMAL'));
            await waitFor(() => stream.destroyed);
            return { host: server.host, port: server.port };
        });
        assert.strictEqual(await client.ping(), 'PONG');
    });

    test('is closed if the vote fails', async () => {
        const server = await RedisServer.start();
        const hasTwoClients = async (): Promise<boolean> =>
            (await server.client.info('clients')).includes('connected_clients:2');
        const client = connect(server, async () => {
            await waitFor(hasTwoClients);
            throw new Error('no winner');
        });
        assert.match(String(await once(client, 'error')), /no winner/);
        await waitFor(hasTwoClients, false);
    });

    test('times out without a vote if the TLS handshake stalls', async () => {
        const proxy = await TcpProxy.start(1);
        proxy.partition();
        const client = connect(proxy, () => assert.fail('The vote was repeated.'), { tls: {}, connectTimeout: 50 });
        assert.match(String(await once(client, 'error')), /ETIMEDOUT/);
    });
});
