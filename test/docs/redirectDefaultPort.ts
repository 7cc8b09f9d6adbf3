/** Preload this module to lead a program's connections to `localhost:6379` to the port in `TEST_REDIS_PORT`. */
import net, { type TcpNetConnectOpts } from 'node:net';

const { createConnection } = net;

Object.assign(net, {
    createConnection(options: TcpNetConnectOpts): net.Socket {
        const isDefault = options.host === 'localhost' && options.port === 6379;
        const testServer = { host: '127.0.0.1', port: Number(process.env['TEST_REDIS_PORT']) };
        return createConnection(isDefault ? { ...options, ...testServer } : options);
    },
});
