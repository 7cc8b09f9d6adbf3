import type { Server, ServerResponse } from 'node:http';
import { Server as TcpServer, type Socket } from 'node:net';

/** Returns a function that stops the server and waits for its responses, for at most `timeout` ms. */
export function drainable(server: Server, timeout = 20000): () => Promise<void> {
    const sockets = new Set<Socket>();
    const remember = (socket: Socket) => sockets.add(socket.on('close', () => sockets.delete(socket)));
    server.on('connection', remember).on('secureConnection', remember);

    const responses = new Set<ServerResponse>();
    server.prependListener('request', (_, response) => {
        if (!server.listening) response.setHeader('connection', 'close');
        responses.add(response.on('close', () => responses.delete(response)));
    });

    return async () => {
        for (const response of responses) if (!response.headersSent) response.setHeader('connection', 'close');
        const idleTimer = setInterval(() => {
            // Node.js counts a connection as idle even if its response is still being sent.
            if ([...sockets].every((socket) => socket.writableLength === 0)) server.closeIdleConnections();
            // Node.js does not count a connection as idle if it has sent nothing yet, such as a browser's preconnect.
            for (const socket of sockets) if (socket.bytesRead === 0) socket.destroy();
        }, 1000);
        const isDrained = await new Promise((resolve) => {
            setTimeout(resolve, timeout, false).unref(); // Streams and WebSockets do not end by themselves.
            // server.close() would drop idle connections at once, and reset requests that are on their way.
            TcpServer.prototype.close.call(server, () => resolve(true));
        });
        clearInterval(idleTimer);
        if (!isDrained) server.closeAllConnections();
    };
}
