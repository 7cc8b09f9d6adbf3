/*
 * Lists the private members and undocumented behaviour of ioredis and Node.js on which this package relies.
 *
 * Any update may remove a private member, and most of our uses would then stop working without an error. So `open`
 * verifies each entry of PRIVATE_MEMBERS that the topology needs. Only the TCP handle of a TLS socket is optional,
 * because Bun has none. Without that handle, the lock logs a warning and closes TLS sockets in the ordinary way.
 *
 * `sendCommand` and `Command#args` only make requests faster. If `canAssignArguments` finds that they have changed, the
 * lock uses the public `evalsha` method instead.
 *
 * The following behaviour cannot be verified at run time. If it changes, only the tests of the features in parentheses
 * will notice:
 *
 * - `Redis#prevCondition` exists only while a client reconnects (`select` on an application's client).
 * - A client reads its `options` whenever it connects or gets an error reply, so they can be changed (rotated
 *   passwords, the SNI name of each Cluster node, the cause of a reconnect).
 * - A Cluster reads `startupNodes` before its `connecting` event, and `enableReadyCheck` after it (a dead seed).
 * - The result of `natMap` reaches `tls.connect` (a Sentinel that announces an IP address).
 * - A Cluster reads the slot map through `duplicate` of a node (the explanation of a certificate that does not match,
 *   and the choice of a node that is not cut off from its Cluster).
 * - `disconnect` ends the socket, and destroys it after `disconnectTimeout` (abandoned requests).
 * - The error messages are worded as `../failures.ts` expects (outages and slot migrations).
 */
import { readFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import { Command } from 'ioredis';
import { badOption } from '../../errors';
import type { LockError } from '../../errors';
import { isClusterClient } from './RedisClient';
import type { NodeClient, RedisClient } from './RedisClient';

/** For each member, what it is needed for, and a test of its value. */
const PRIVATE_MEMBERS = {
    // Also lets WriteBatcher cork the socket, and ReplicaAcknowledger compare it. Exists once the client has connected.
    stream: ['to detect a stalled connection, and to reset it', hasProperty('bytesRead')],
    // Also tells WriteBatcher and Subscription whether the connection is busy.
    commandQueue: ['to know whether requests await a reply', hasProperty('length')],
    // Exists once the client has begun to connect.
    condition: ["to find the database that the application's client has selected", hasProperty('select')],
    slots: ['to find the Cluster node of a key, and to notice a failover', Array.isArray],
    startupNodes: ["to find the addresses of the application's Cluster client", Array.isArray],
    // These two are methods of SentinelConnector.
    connectToSentinel: ['to verify each Sentinel under its own TLS name', isFunction],
    resolve: ['to report why a Sentinel is unreachable', isFunction],
} as const satisfies Record<string, readonly [purpose: string, isUsable: (value: unknown) => boolean]>;

type PrivateMember = keyof typeof PRIVATE_MEMBERS;

/** A native handle of Node.js. The handle of a TLS socket has the handle of the underlying connection as its parent. */
interface Handle {
    readonly _parent?: Handle;
    close: unknown;
    readonly reset?: unknown;
}

/**
 * Verifies that a private member of ioredis exists and has the expected shape.
 *
 * @param owner a client, or the prototype of a class of ioredis
 * @throws ConfigException `BAD_OPTION` if the member is missing
 */
export function requireMember(owner: object, name: PrivateMember): void {
    const [purpose, isUsable] = PRIVATE_MEMBERS[name];
    if (isUsable(Reflect.get(owner, name))) return;
    const text = `${versionOf(owner)} is not supported: the lock needs the private member "${name}" ${purpose}.`;
    throw badOption('ioredis', `${text} Use another version of ioredis, or update pip-services4-redis-lock-node.`);
}

/**
 * Verifies the members that every driver needs. Call it before anything else listens to the client.
 *
 * @param onMissing receives the error for a member that could not be verified until a node or a socket existed
 * @throws ConfigException `BAD_OPTION`
 */
export function verifyClient(client: RedisClient, onMissing: (error: LockError) => void): void {
    const reporting = (verify: () => void): void => {
        try {
            verify();
        } catch (error) {
            onMissing(error as LockError);
        }
    };
    if (isClusterClient(client)) {
        requireMember(client, 'slots');
        client.on('+node', (node: NodeClient) => reporting(() => verifyClient(node, onMissing)));
    } else {
        requireMember(client, 'commandQueue');
        client.on('connect', () => reporting(() => requireMember(client, 'stream')));
    }
}

/** Whether the client can send a command whose arguments were assigned after its construction. */
export function canAssignArguments(client: object): boolean {
    const command = new Command('get');
    command.args = ['key'];
    return isFunction(Reflect.get(client, 'sendCommand')) && command.getKeys()[0] === 'key';
}

/** Returns the TCP connection below a TLS socket, which Node.js does not expose. Undefined on Bun. */
export function tcpHandleOf(socket: Socket): Handle | undefined {
    let handle = (socket as { _handle?: Handle | null })['_handle'] ?? undefined;
    while (handle !== undefined && handle.reset === undefined) handle = handle['_parent'];
    return handle;
}

/**
 * Returns the version of ioredis that `owner` comes from. An application can have its own copy of ioredis, so this
 * searches the loaded modules for the class of `owner`.
 */
function versionOf(owner: object): string {
    const prototypes: unknown[] = [owner, Object.getPrototypeOf(owner)];
    try {
        for (const [path, module] of Object.entries(require.cache)) {
            const [, directory] = /^(.*[\\/]ioredis[^\\/]*)[\\/]/.exec(path) ?? [];
            if (directory === undefined) continue;
            const exported = module?.exports as { default?: { prototype?: unknown } } | undefined;
            if (!prototypes.includes(exported?.default?.prototype)) continue;
            return (JSON.parse(readFileSync(`${directory}/package.json`, 'utf8')) as { version: string }).version;
        }
    } catch {
        // A bundled application has no module cache or package.json to read.
    }
    return '(unknown version)';
}

function hasProperty(property: string): (value: unknown) => boolean {
    return (value) => property in Object(value);
}

function isFunction(value: unknown): boolean {
    return typeof value === 'function';
}
