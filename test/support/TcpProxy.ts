import { once } from 'node:events';
import { createConnection, createServer, type AddressInfo, type Server, type Socket } from 'node:net';
import { clock } from './clock';
import { afterTest } from './hooks';
import type { Settings } from './locks';

/** The two ends of a proxied connection. */
export interface Route {
    readonly sourceAddress: string;
    readonly targetPort: number;
}

/** Selects the connections that a fault affects. */
export type RouteFilter = (route: Route) => boolean;

interface Link extends Route {
    readonly sockets: readonly [Socket, Socket];
    /** Data that has not been forwarded yet, in order of arrival. */
    readonly backlog: { readonly receivedAt: number; readonly data: Buffer; readonly destination: Socket }[];
    timer?: NodeJS.Timeout;
    /** The next data from this socket resets the connection. */
    resetOnDataFrom?: Socket;
}

/** The command and the script or its hash. Only the separators contain a carriage return. */
const SCRIPT_REQUEST = /\$\d\r\n(eval)(?:sha)?\r\n\$\d+\r\n[^\r]*\r\n/gi;

const ALL: RouteFilter = () => true;
const NONE: RouteFilter = () => false;

/**
 * A TCP proxy to a local port that can delay or withhold traffic. When either end closes a connection, data that is
 * still delayed or withheld is lost, like the send buffer of a host that crashes.
 */
export class TcpProxy {
    readonly host = '127.0.0.1';
    readonly #server: Server = createServer({ noDelay: true }, (client) => this.#accept(client));
    readonly #links = new Set<Link>();
    #targetPort: number;
    #connectionCount = 0;
    #delay = { ms: 0, applies: NONE };
    #isPartitioned = NONE;
    #trigger: { readonly text: string; readonly action: (link: Link) => unknown } | undefined;
    #scriptError: string | undefined;
    #rejectedScripts = 0;

    private constructor(targetPort: number) {
        this.#targetPort = targetPort;
    }

    /** Starts a proxy that stops when the current test ends. */
    static async start(targetPort: number): Promise<TcpProxy> {
        const proxy = await TcpProxy.startForSuite(targetPort);
        afterTest(() => proxy.stop());
        return proxy;
    }

    /** Starts a proxy that the caller must stop. */
    static async startForSuite(targetPort: number): Promise<TcpProxy> {
        const proxy = new TcpProxy(targetPort);
        await once(proxy.#server.listen(0, proxy.host), 'listening');
        return proxy;
    }

    get port(): number {
        return (this.#server.address() as AddressInfo).port;
    }

    /** The settings for a lock client that connects through this proxy. */
    get settings(): Settings {
        return { 'connection.host': this.host, 'connection.port': this.port };
    }

    /** The number of connections accepted so far. */
    get connectionCount(): number {
        return this.#connectionCount;
    }

    /** The number of scripts that {@link rejectScripts} has affected so far. */
    get rejectedScripts(): number {
        return this.#rejectedScripts;
    }

    /** Answers every script with this error, without running it, until it is called with undefined. */
    rejectScripts(error: string | undefined): void {
        this.#scriptError = error;
    }

    /** Delays traffic by this many milliseconds in each direction. */
    delay(ms: number, applies = ALL): void {
        this.#delay = { ms, applies };
        for (const link of this.#links) this.#forward(link);
    }

    /** Withholds all traffic until {@link heal}. Connections stay open, and new ones are accepted. */
    partition(applies = ALL): void {
        this.#isPartitioned = applies;
        for (const link of this.#links) this.#forward(link);
    }

    /** Ends the delay and the partition, and delivers the backlog. */
    heal(): void {
        this.#isPartitioned = NONE;
        this.delay(0);
    }

    /** Sends new connections to another port. Existing ones are unaffected, as after a DNS change. */
    redirect(targetPort: number): void {
        this.#targetPort = targetPort;
    }

    /** Closes connections, and discards their backlog. */
    disconnect(applies = ALL): void {
        for (const link of this.#links) if (applies(link)) this.#close(link);
    }

    /** Resets each current connection instead of forwarding its next request or reply, as after an idle timeout. */
    resetOnNext(message: 'request' | 'reply'): void {
        for (const link of this.#links) link.resetOnDataFrom = link.sockets[message === 'request' ? 0 : 1];
    }

    /** Forwards the next request that contains this text, and resets its connection instead of forwarding the reply. */
    resetOnReplyTo(text: string): void {
        this.#trigger = { text, action: (link) => (link.resetOnDataFrom = link.sockets[1]) };
    }

    /** Forwards the next request that contains this text, and then begins a {@link partition}. */
    partitionAfter(text: string): void {
        this.#trigger = { text, action: () => this.partition() };
    }

    async stop(): Promise<void> {
        this.disconnect();
        await new Promise((resolve) => this.#server.close(resolve));
    }

    #accept(client: Socket): void {
        this.#connectionCount += 1;
        const targetPort = this.#targetPort;
        const target = createConnection({ host: this.host, port: targetPort, noDelay: true });
        const sourceAddress = client.remoteAddress ?? '';
        const link: Link = { sourceAddress, targetPort, sockets: [client, target], backlog: [] };
        this.#links.add(link);
        this.#relay(link, client, target);
        this.#relay(link, target, client);
    }

    #relay(link: Link, source: Socket, destination: Socket): void {
        source.on('data', (data: Buffer) => {
            if (link.resetOnDataFrom === source) {
                link.sockets[0].resetAndDestroy();
                return;
            }
            link.backlog.push({ receivedAt: clock(), data: this.#replaceScripts(data), destination });
            this.#forward(link);
            if (this.#trigger === undefined || !data.includes(this.#trigger.text)) return;
            this.#trigger.action(link);
            this.#trigger = undefined;
        });
        // Every error is followed by a close event.
        source.on('error', () => undefined);
        source.on('close', () => this.#forward(link));
    }

    /** The server sends the error, which keeps the replies in order. A request must not be split across chunks. */
    #replaceScripts(data: Buffer): Buffer {
        if (this.#scriptError === undefined) return data;
        const script = `return { err = '${this.#scriptError}' }`;
        const requests = data.toString('latin1').replaceAll(SCRIPT_REQUEST, (_request, command: string) => {
            this.#rejectedScripts += 1;
            return `$4\r\n${command}\r\n$${script.length}\r\n${script}\r\n`;
        });
        return Buffer.from(requests, 'latin1');
    }

    /** Delivers whatever is due. A partition also hides from each end that the other one has closed. */
    #forward(link: Link): void {
        clearTimeout(link.timer);
        if (this.#isPartitioned(link)) return;
        if (link.sockets.some(({ destroyed }) => destroyed)) return this.#close(link);
        const delayMs = this.#delay.applies(link) ? this.#delay.ms : 0;
        for (let chunk = link.backlog[0]; chunk !== undefined; chunk = link.backlog[0]) {
            const remainingMs = chunk.receivedAt + delayMs - clock();
            if (remainingMs > 0) {
                link.timer = setTimeout(() => this.#forward(link), remainingMs);
                return;
            }
            link.backlog.shift();
            chunk.destination.write(chunk.data);
        }
    }

    #close(link: Link): void {
        clearTimeout(link.timer);
        this.#links.delete(link);
        for (const socket of link.sockets) socket.destroy();
    }
}
