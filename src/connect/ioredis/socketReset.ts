/*
 * Keeps the requests of an abandoned socket from arriving later.
 *
 * After an ordinary close, the kernel goes on retransmitting what the server has not acknowledged. When a partition
 * heals, those requests arrive after the rollback that the client has sent on its next connection. A TCP reset discards
 * them instead, and it happens before the `close` event at which ioredis rejects them.
 */
import type { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import { tcpHandleOf } from './internals';
import type { NodeClient } from './RedisClient';

/**
 * Makes each socket of a client end with a reset, unless it is closed with `end` and all its requests get their reply.
 *
 * @param onUnavailable called for each TLS socket that the runtime cannot reset. That socket is left as it is.
 */
export function resetAbandonedSockets(client: NodeClient, onUnavailable: () => void): void {
    client.on('connect', () => {
        const socket = client.stream;
        // Only TCP retransmits. And a socket that was given up while it was connecting carries no request.
        if (socket?.remotePort === undefined || !socket.writable) return;
        if (socket instanceof TLSSocket && tcpHandleOf(socket) === undefined) return onUnavailable();
        const destroy = socket.destroy.bind(socket);
        socket.destroy = (error) => {
            // `resetAndDestroy` takes no error, but it calls `destroy`.
            socket.destroy = () => destroy(error);
            return socket.destroyed ? socket : reset(socket);
        };
        // `end` must not shut the socket down: during a shutdown, libuv refuses a reset, and the socket never closes.
        // So it only waits for the outstanding replies, until ioredis destroys the socket after its `disconnectTimeout`.
        const closeOnceAnswered = (): void => {
            if (client.commandQueue.length === 0) destroy();
            else socket.once('data', closeOnceAnswered);
        };
        socket['_final'] = closeOnceAnswered;
        socket.once('end', () => socket.destroy());
    });
}

function reset(socket: Socket): Socket {
    if (!(socket instanceof TLSSocket)) return socket.resetAndDestroy();
    // `resetAndDestroy` throws on a TLS socket, and the TCP connection below it exists only as a handle.
    const tcp = tcpHandleOf(socket);
    if (tcp !== undefined) tcp.close = tcp.reset;
    return socket.destroy();
}
