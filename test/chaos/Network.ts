import { TcpProxy } from '../support/TcpProxy';

/**
 * The network of a chaos run. Every server and worker connects from its own loopback address, and every server is
 * reached through a proxy, so a fault can affect exactly the traffic between chosen hosts.
 */
export class Network {
    readonly #proxies: TcpProxy[] = [];
    /** The address of the host that listens on each port. */
    readonly #hostsByPort = new Map<number, string>();
    #hostCount = 0;

    /** Returns the source address for a new host. */
    addHost(): string {
        this.#hostCount += 1;
        return `127.0.1.${this.#hostCount}`;
    }

    /** Starts a proxy without a target, because a server has to know its public port before it starts. */
    async addProxy(): Promise<TcpProxy> {
        const proxy = await TcpProxy.startForSuite(0);
        this.#proxies.push(proxy);
        return proxy;
    }

    /** Points a proxy at a port of a host. */
    route(proxy: TcpProxy, host: string, port: number): void {
        this.#hostsByPort.set(port, host);
        proxy.redirect(port);
    }

    /** Separates these hosts from all others. They can still reach each other. */
    isolate(hosts: readonly string[]): void {
        const isInside = (host = ''): boolean => hosts.includes(host);
        for (const proxy of this.#proxies) {
            proxy.partition(
                (route) => isInside(route.sourceAddress) !== isInside(this.#hostsByPort.get(route.targetPort)),
            );
        }
    }

    /** At each proxy, resets the connection of the next request that contains this text, and so loses the reply. */
    resetOnReplyTo(text: string): void {
        for (const proxy of this.#proxies) proxy.resetOnReplyTo(text);
    }

    /** Ends all partitions and delays. */
    heal(): void {
        for (const proxy of this.#proxies) proxy.heal();
    }

    async stop(): Promise<void> {
        await Promise.all(this.#proxies.map((proxy) => proxy.stop()));
    }
}
