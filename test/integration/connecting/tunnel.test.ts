import { createConnection, type Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { assert } from 'chai';
import { AbstractConnector, Redis } from 'ioredis';
import { openLock } from '../../support/locks';
import { RedisServer } from '../../support/RedisServer';
import { TcpProxy } from '../../support/TcpProxy';

/** Like a channel of SSH, its stream is no socket, and has only those methods of a socket that ioredis calls. */
class TunnelConnector extends AbstractConnector {
    readonly #port: number;

    constructor(options: unknown) {
        super(100);
        this.#port = (options as { port: number }).port;
    }

    async connect(): Promise<Socket> {
        const socket = createConnection({ host: '127.0.0.1', port: this.#port, noDelay: true });
        const tunnel = new Duplex({
            allowHalfOpen: false,
            read: () => undefined,
            write: (data: Buffer, _encoding, done) => void socket.write(data, done),
            final: (done) => void socket.end(done),
        });
        socket.on('data', (data) => tunnel.push(data)).on('error', (error) => tunnel.destroy(error));
        socket.on('close', () => tunnel.destroy());
        tunnel.on('close', () => socket.destroy());
        this.stream = Object.assign(tunnel, { setNoDelay() {}, setKeepAlive() {} }) as unknown as Socket;
        return this.stream;
    }
}

suite("An application's connector whose stream is no socket", () => {
    test('locks, and is not cut while requests are pending for longer than command_timeout', async () => {
        const proxy = await TcpProxy.start((await RedisServer.start()).port);
        const client = new Redis({ port: proxy.port, lazyConnect: true, Connector: TunnelConnector });
        const lock = await openLock({ 'options.command_timeout': 100, 'options.connect_timeout': 60_000 }, client);
        proxy.delay(40);
        const lockRepeatedly = async (key: string): Promise<void> => {
            for (let round = 0; round < 3; round++) await lock.withLock(null, key, () => undefined);
        };
        await Promise.all(Array.from({ length: 10 }, (_, index) => lockRepeatedly(`key:${index}`)));
        assert.strictEqual(proxy.connectionCount, 1);
    });
});
