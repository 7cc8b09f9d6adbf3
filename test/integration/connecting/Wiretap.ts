import { once } from 'node:events';
import { createConnection, createServer, type AddressInfo, type ListenOptions, type Socket } from 'node:net';
import { TLSSocket, type SecureContext } from 'node:tls';
import { afterTest } from '../../support/hooks';

/** The first byte of a TLS handshake. */
const TLS_HANDSHAKE = 0x16;

/** What a client has sent on one connection. */
export interface Recording {
    readonly usesTls: boolean;
    /** The words of all requests, separated by spaces. */
    text: string;
}

/**
 * A proxy that records what each client sends. It accepts both TLS and clear text at one address, so that a test can
 * change TLS and nothing else.
 */
export class Wiretap {
    readonly recordings: Recording[] = [];
    readonly #server = createServer({ noDelay: true });
    readonly #sockets = new Set<Socket>();

    /** Starts a proxy that stops when the current test ends. */
    static async start(
        targetPort: number,
        secureContext: SecureContext,
        address: ListenOptions = { host: '127.0.0.1', port: 0 },
    ): Promise<Wiretap> {
        const wiretap = new Wiretap();
        wiretap.#server.on('connection', (socket) => wiretap.#accept(socket, targetPort, secureContext));
        await once(wiretap.#server.listen(address), 'listening');
        afterTest(() => wiretap.stop());
        return wiretap;
    }

    get port(): number {
        return (this.#server.address() as AddressInfo).port;
    }

    disconnect(): void {
        for (const socket of this.#sockets) socket.destroy();
    }

    async stop(): Promise<void> {
        this.disconnect();
        await new Promise((resolve) => this.#server.close(resolve));
    }

    #accept(socket: Socket, targetPort: number, secureContext: SecureContext): void {
        this.#sockets.add(socket.on('error', () => undefined));
        socket.once('data', (start: Buffer) => {
            socket.pause().unshift(start);
            const recording = { usesTls: start[0] === TLS_HANDSHAKE, text: '' };
            this.recordings.push(recording);
            const client = recording.usesTls ? new TLSSocket(socket, { isServer: true, secureContext }) : socket;
            const target = createConnection({ host: '127.0.0.1', port: targetPort, noDelay: true });
            client.pipe(target).pipe(client);
            client.on(
                'data',
                (data) => (recording.text += String(data).replaceAll(/(\*\d+\r\n)?\$\d+\r\n(.*)\r\n/g, '$2 ')),
            );
            for (const end of [client, target]) {
                end.on('error', () => undefined).on('close', () => [client, target].map((each) => each.destroy()));
            }
        });
    }
}
