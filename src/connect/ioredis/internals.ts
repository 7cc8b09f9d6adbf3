/*
 * The checklist for an update of ioredis: the private members and the undocumented behaviour on which we rely.
 *
 * Any release may change them, and most of our uses would then stop working without an error. So package.json pins one
 * version, and the lock never drives a client of another copy. Before you change that version, compare each entry with
 * the new source code.
 *
 * Each entry ends with the features or failure scenarios that depend on it, in parentheses. For example, "(rotated
 * passwords)" means that the tests of password rotation should fail if ioredis changes that behaviour.
 *
 * Members that we use:
 *
 * - `Redis#stream` is the current socket (stalls, abandoned requests, write batches, `options.replicas`).
 * - `Redis#commandQueue` holds the commands that await a reply (stalls, idle connections, write batches).
 * - `sendCommand` sends, and in a Cluster routes, a `Command` whose `args` were assigned later (every script).
 * - `Command#getSlot` returns the hash slot of a key, and `Cluster#slots` the addresses of each slot, primary first
 *   (health checks, failovers, `options.replicas`).
 * - `Cluster#delayUntilReady` calls back when a connection attempt has read the slot map, or has failed (opening
 *   while a primary is down).
 * - `Cluster#startupNodes` can be replaced. Each connection attempt reads it before the `connecting` event, and reads
 *   `enableReadyCheck` after that event. Unless it uses SRV records, it passes each host name to `options.dnsLookup`
 *   before that event. It leaves the host names of the slot map to the socket (a dead seed).
 *
 * Methods that we replace, and which ioredis must therefore keep calling:
 *
 * - `SentinelConnector#connectToSentinel` and `#resolve` (the TLS name of each Sentinel, and the reason why a Sentinel
 *   is unreachable).
 * - `duplicate` of a Cluster node, through which the slot map is read (the explanation of a certificate that does not
 *   match, and the choice of a node that is not cut off from its Cluster).
 * - `sendCommand` of a Cluster node, to which the Cluster passes each command (write batches).
 * - `connect` of a Cluster node, and `Cluster#refreshSlotsCache` (the async context of sockets and timers).
 *
 * Behaviour:
 *
 * - A client reads its `options` whenever it connects or gets an error reply, so they can be changed (rotated
 *   passwords, the SNI name of each Cluster node, the cause of a reconnect).
 * - `reconnectOnError` of a Cluster node sees every error reply, also those that the Cluster handles (CLUSTERDOWN).
 * - A Cluster emits `+node` before it uses a node, and `refresh` after each new slot map. It drops a node whose
 *   connection has closed, until the next refresh or redirection (failovers, `list` while a primary is down).
 * - A Cluster without a retry strategy ends after `disconnect(true)`, and `connect` starts it again (a dead seed).
 * - A Cluster stays in the status `disconnecting` until it has no nodes left. A node that is disconnected in a listener
 *   of `+node` ends without connecting, and is dropped (a redirection during a disconnect).
 * - A Cluster emits `node error` with `host:port` when the socket of a node fails, or a node does not deliver the slot
 *   map. It does not emit that event for a failed ready check (an address that passes to another Cluster).
 * - The result of `natMap` reaches `tls.connect` (a Sentinel that announces an IP address).
 * - `disconnect` ends the socket, and destroys it after `disconnectTimeout`. It also fails the requests that wait for
 *   a reconnect (abandoned requests).
 * - The error messages are worded as `../failures.ts` expects (outages and slot migrations).
 *
 * An application's client can be of any version, and `createDriver.ts` only reads it. Besides its `options`, it reads
 * `Cluster#startupNodes`, and the selected database from `Redis#condition` or, during a reconnect, `prevCondition`.
 *
 * We also rely on internals of Node.js: `socketReset.ts` replaces the `_final` method of a socket, and uses the native
 * handle that `tcpHandleOf` returns.
 */
import type { Socket } from 'node:net';

/** A native handle of Node.js. The handle of a TLS socket has the handle of the underlying connection as its parent. */
interface Handle {
    readonly _parent?: Handle;
    close: unknown;
    readonly reset?: unknown;
}

/** Returns the TCP connection below a TLS socket, which Node.js does not expose. Undefined on Bun. */
export function tcpHandleOf(socket: Socket): Handle | undefined {
    let handle = (socket as { _handle?: Handle | null })['_handle'] ?? undefined;
    while (handle !== undefined && handle.reset === undefined) handle = handle['_parent'];
    return handle;
}
