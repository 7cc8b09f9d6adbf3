/*
 * Keeps the requests of an abandoned socket from reaching Redis later.
 *
 * After an ordinary close, the kernel goes on retransmitting data that the server has not acknowledged. For example, an
 * acquire times out during a network partition, and the client rolls it back on a new connection. When the partition
 * heals, the old acquire arrives after its rollback, and takes a lock that nobody will release.
 *
 * A TCP reset discards the unacknowledged data instead. The reset happens before the `close` event, at which ioredis
 * rejects the pending requests.
 */
import type { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import { tcpHandleOf } from './internals';
import type { NodeClient } from './RedisClient';

/**
 * Makes each socket of a client end with a TCP reset. The only exception is an orderly close: the socket is closed with
 * `end`, and all its requests get their replies.
 *
 * @param onUnavailable called for each TLS socket that the runtime cannot reset. That socket is left as it is.
 */
export function resetAbandonedSockets(client: NodeClient, onUnavailable: () => void): void {
    client.on('connect', () => {
        const socket = client.stream;
        // A Unix socket needs no reset, because only TCP retransmits. Neither does a socket that was abandoned while it
        // was connecting, because it carries no request.
        if (socket?.remotePort === undefined || !socket.writable) return;
        if (socket instanceof TLSSocket && tcpHandleOf(socket) === undefined) return onUnavailable();
        const destroy = socket.destroy.bind(socket);
        socket.destroy = (error) => {
            // `resetAndDestroy` takes no error argument, but it calls `destroy`. Pass the error on through that call.
            socket.destroy = () => destroy(error);
            return socket.destroyed ? socket : reset(socket);
        };
        // `end` must not start a TCP shutdown, because libuv refuses a reset during a shutdown, and the socket would
        // never close. Instead, `end` waits for the outstanding replies and then closes the socket. If they do not
        // arrive, ioredis destroys the socket after its `disconnectTimeout`, which causes a reset.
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
