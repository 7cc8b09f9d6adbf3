/** Hands out loopback addresses, and tells the connections of the lock clients from those of the harness. */
import { Socket } from 'node:net';
import { AbstractConnector, Redis } from 'ioredis';

/** As in Kubernetes, all servers use the same port, and differ in their IP address. */
export const PORT = 7411;

export interface Address {
    readonly host: string;
    readonly port: number;
}

// oxlint-disable-next-line typescript/unbound-method -- it is applied to the right receiver below
const { connect } = Socket.prototype;
let hostCount = 0;

/** Returns an unused IP address. The subnet depends on the process id, so that scenarios can run side by side. */
export function newHost(): string {
    return `127.${100 + ((process.pid >> 8) % 128)}.${process.pid % 256}.${++hostCount}`;
}

/** Returns a growing list of the times of this process's connection attempts, except those made through `dial`. */
export function recordConnects(): readonly number[] {
    const times: number[] = [];
    Socket.prototype.connect = function (this: Socket, ...args: unknown[]): Socket {
        times.push(performance.now());
        return Reflect.apply(connect, this, args);
    };
    return times;
}

/** Opens a connection that is not recorded. */
export function dial(address: Address): Socket {
    const socket = new Socket().setNoDelay().on('error', () => undefined);
    return Reflect.apply(connect, socket, [address]);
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
    return new Redis({ Connector, password, protocol: 2, retryStrategy: null }).on('error', () => undefined);
}
