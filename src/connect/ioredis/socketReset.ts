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
        // Two kinds of socket need no reset. A Unix socket, which has no remote port, never retransmits. A socket that
        // is already unwritable was closed while it was connecting, so it has sent no request.
        if (socket?.remotePort === undefined || !socket.writable) return;
        if (socket instanceof TLSSocket && tcpHandleOf(socket) === undefined) return onUnavailable();
        const destroy = socket.destroy.bind(socket);
        socket.destroy = (error) => {
            // `reset` ends by calling `socket.destroy()` again, without our error. Make that second call run the
            // original `destroy` with the error, so that the cause is not lost.
            socket.destroy = () => destroy(error);
            return socket.destroyed ? socket : reset(socket);
        };
        // `socket.end()` normally starts a TCP shutdown through `_final`. During a shutdown, libuv refuses to reset the
        // socket, so a socket whose server does not answer would never close.
        //
        // We therefore replace `_final` with a function that waits for the outstanding replies and then closes the
        // socket. If the replies never come, ioredis destroys the socket after its `disconnectTimeout`, which sends a
        // reset.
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
    // `resetAndDestroy` throws on a TLS socket. Instead, replace `close` with `reset` on the native handle of the
    // underlying TCP connection. `destroy` closes that handle, and so sends the reset.
    const tcp = tcpHandleOf(socket);
    if (tcp !== undefined) tcp.close = tcp.reset;
    return socket.destroy();
}
