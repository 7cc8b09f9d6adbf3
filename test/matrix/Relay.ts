import { createServer, type Server, type Socket } from 'node:net';
import { dial, newHost, PORT, type Address, type Host } from './network';

/** A TCP proxy. Unlike `TcpProxy`, it listens at a given address, and chooses a target for each connection. */
export class Relay {
    readonly host: string;
    readonly #server: Server;
    readonly #route: () => Address | undefined;
    readonly #latencyMs: number;
    readonly #callers = new Set<Socket>();
    readonly #blockedHosts = new Set<string | undefined>();
    #withheld: (() => void)[] | undefined;

    /**
     * @param route     returns the target for a new connection, or undefined to reset the connection
     * @param latencyMs the delay of each reply
     */
    constructor(address: Address, route: () => Address | undefined, latencyMs = 0) {
        this.host = address.host;
        this.#route = route;
        this.#latencyMs = latencyMs;
        this.#server = createServer({ allowHalfOpen: true, noDelay: true }, (caller) => this.#accept(caller));
        this.#server.listen(address);
    }

    /** Listens at a new address, and leads each connection to a random running backend, like a Kubernetes Service. */
    static balancing(backends: () => readonly (Host & { readonly isRunning: boolean })[], latencyMs = 0): Relay {
        const route = (): Address | undefined => {
            const running = backends().filter(({ isRunning }) => isRunning);
            const backend = running[Math.floor(Math.random() * running.length)];
            return backend && { host: backend.host, port: PORT };
        };
        return new Relay({ host: newHost(), port: PORT }, route, latencyMs);
    }

    /** Drops the present and future connections from this host. */
    block(host: string): void {
        this.#blockedHosts.add(host);
        for (const caller of this.#callers) if (caller.remoteAddress === host) caller.destroy();
    }

    /** Withholds all replies until the action has finished. Requests still arrive. */
    async withholdRepliesDuring(action: () => Promise<void>): Promise<void> {
        this.#withheld = [];
        await action();
        for (const deliver of this.#withheld) deliver();
        this.#withheld = undefined;
    }

    close(): void {
        this.#server.close();
    }

    #accept(caller: Socket): void {
        caller.on('error', () => undefined);
        const address = this.#route();
        if (address === undefined || this.#blockedHosts.has(caller.remoteAddress)) {
            caller.resetAndDestroy();
            return;
        }
        const target = dial(address);
        this.#callers.add(caller);
        caller.pipe(target);
        caller.on('close', () => {
            this.#callers.delete(caller);
            target.destroy();
        });
        target.on('data', (data) => this.#reply(() => caller.write(data)));
        target.on('close', () => this.#reply(() => caller.end()));
    }

    #reply(deliver: () => void): void {
        if (this.#withheld !== undefined) this.#withheld.push(deliver);
        else if (this.#latencyMs > 0) setTimeout(deliver, this.#latencyMs);
        else deliver();
    }
}
