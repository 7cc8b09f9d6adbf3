/** Hands out loopback addresses, and tells the connections of the lock clients from those of the harness. */
import { once } from 'node:events';
import { Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { AbstractConnector, type Redis } from 'ioredis';
import { createAdminClient } from '../support/adminClient';
import { until } from './steps';

/** As in Kubernetes, all servers use the same port, and differ in their IP address. */
export const PORT = 7411;

const SILENCE_MS = 300;

export interface Host {
    readonly host: string;
}

export interface Address extends Host {
    readonly port: number;
}

/** The source address of the lock clients, which Linux chooses for any loopback connection. */
export const CLIENTS: Host = { host: '127.0.0.1' };
const HARNESS: Host = { host: '127.0.0.2' };

/** A connection attempt of a lock client. Its host can be a name. */
interface Connect extends Host {
    readonly time: number;
    closedAt?: number;
}

/** The connection attempts since `recordConnects`. */
export const connects: Connect[] = [];

// oxlint-disable-next-line typescript/unbound-method -- it is applied to the right receiver below
const { connect } = Socket.prototype;
let hostCount = 0;

/** Returns an unused IP address. The subnet depends on the process id, so that scenarios can run side by side. */
export function newHost(): string {
    return `127.${100 + ((process.pid >> 8) % 128)}.${process.pid % 256}.${++hostCount}`;
}

/** Starts to record this process's connection attempts, except those made through `dial`. */
export function recordConnects(): void {
    Socket.prototype.connect = function (this: Socket, ...args: unknown[]): Socket {
        const attempt: Connect = { host: (args.flat()[0] as Host).host, time: performance.now() };
        connects.push(attempt);
        this.once('close', () => (attempt.closedAt = performance.now()));
        return Reflect.apply(connect, this, args);
    };
}

/** Opens a connection that is not recorded. */
export function dial({ host, port }: Address, from = HARNESS): Socket {
    const socket = new Socket().setNoDelay().on('error', () => undefined);
    return Reflect.apply(connect, socket, [{ host, port, localAddress: from.host }]);
}

/** Waits until a new connection gets this reply to PING. The text "silence" stands for no reply. */
export function waitForGreeting({ host }: Host, text: string, from = HARNESS): Promise<void> {
    return until(`${host} greets ${from.host} with "${text}"`, async () => {
        const socket = dial({ host, port: PORT }, from);
        socket.write('PING\r\n');
        const reply = await Promise.race([once(socket, 'data'), sleep(SILENCE_MS, 'silence')]);
        socket.destroy();
        return String(reply).includes(text);
    });
}

/** Opens a client for the harness. It never reconnects, because another server may have the address by then. */
export function openAdminClient(host: string, password: string | undefined): Redis {
    class Connector extends AbstractConnector {
        constructor() {
            super(0);
        }

        connect(): Promise<Socket> {
            this.stream = dial({ host, port: PORT });
            return Promise.resolve(this.stream);
        }
    }
    return createAdminClient({ Connector, password, protocol: 2, retryStrategy: null });
}
