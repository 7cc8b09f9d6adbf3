import { once } from 'node:events';
import { createConnection, createServer, type AddressInfo, type Socket } from 'node:net';
import { assert } from 'chai';
import { Redis } from 'ioredis';
import { Redis as Redis5 } from 'ioredis5';
import type { RedisConnection } from '../../../src/connect/RedisConnection';
import { assertRejects } from '../../support/assertRejects';
import { APPEND, assertAbandonedRequestIsDiscarded, openConnection } from '../../support/connections';
import { afterTest } from '../../support/hooks';
import { recordClients } from '../../support/recordClients';
import { RedisServer } from '../../support/RedisServer';

suite('Abandoned requests', () => {
    const SHORT_TIMEOUT = { 'options.command_timeout': 500 };
    let redis: RedisServer;

    setup(async () => {
        redis = await RedisServer.start();
    });

    test('a request never arrives after a stall', async () => {
        const { connection } = await openConnection({ ...redis.settings, ...SHORT_TIMEOUT });
        await assertAbandonedRequestIsDiscarded(connection, redis);
    });

    test('a request never arrives after close', async () => {
        const { connection } = await openConnection(redis.settings);
        await assertAbandonedRequestIsDiscarded(connection, redis, () => connection.close());
    });

    test('a request of an ioredis 5 client never arrives after close', async () => {
        const { connection } = await openConnection({}, new Redis5({ port: redis.port, lazyConnect: true }));
        await assertAbandonedRequestIsDiscarded(connection, redis, () => connection.close());
    });

    test('close fails a request that waits for the client to reconnect', async () => {
        const original = new Redis({ port: redis.port, lazyConnect: true });
        const clients = recordClients(original);
        const { connection } = await openConnection({}, original);
        const client = clients[0] ?? assert.fail();
        client.disconnect(true);
        await once(client, 'reconnecting');
        const request = connection.run(APPEND, ['key'], ['a']);
        connection.close();
        await assertRejects(request, 'CONNECTION_FAILED');
    });

    /** Connects through a gateway that forwards nothing more once the connection is open. */
    async function openAndIntercept(): Promise<{ connection: RedisConnection; socket: Socket }> {
        const gateway = createServer({ allowHalfOpen: true });
        await once(gateway.listen(0, '127.0.0.1'), 'listening');
        const { port } = gateway.address() as AddressInfo;
        const opening = openConnection({ 'connection.host': '127.0.0.1', 'connection.port': port });
        const [socket] = (await once(gateway, 'connection')) as [Socket];
        gateway.close();
        const backend = createConnection(redis.port, redis.host);
        afterTest(() => [socket.destroy(), backend.destroy()]);
        socket.pipe(backend).pipe(socket);
        const { connection } = await opening;
        socket.unpipe().resume();
        return { connection, socket };
    }

    /** Resolves to the error code with which the client's disconnect arrives, or to `end` if it is orderly. */
    function disconnectOf(socket: Socket): Promise<string | undefined> {
        return once(socket, 'end').then(
            () => 'end',
            (error: NodeJS.ErrnoException) => error.code,
        );
    }

    for (const [cause, respond] of [
        ['a READONLY reply', (socket: Socket) => socket.write('-READONLY replica\r\n')],
        ['a reply that cannot be parsed', (socket: Socket) => socket.write('garbage\r\n')],
        ['an error while it is ending', (socket: Socket) => socket.write('-READONLY replica\r\ngarbage\r\n')],
        ['the server has closed its half', (socket: Socket) => socket.end()],
    ] as const) {
        test(`a socket with unanswered requests is reset after ${cause}`, async () => {
            const { connection, socket } = await openAndIntercept();
            const requests = ['first', 'last'].map((value) => connection.run(APPEND, ['key'], [value]).catch(String));
            while (!String(await once(socket, 'data')).includes('last'));
            respond(socket);
            assert.strictEqual(await disconnectOf(socket), 'ECONNRESET');
            connection.close();
            await Promise.all(requests);
        });
    }

    test('a socket whose requests have all been answered is closed without a reset', async () => {
        const { connection, socket } = await openAndIntercept();
        connection.close();
        assert.strictEqual(await disconnectOf(socket), 'end');
    });
});
