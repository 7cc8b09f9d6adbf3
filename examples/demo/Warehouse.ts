import { once } from 'node:events';
import { createServer, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';

/** One read-modify-write of the stock, as the warehouse saw it. Times come from `performance.now()`. */
export interface Access {
    readonly traceId: string;
    readonly from: number;
    to?: number;
}

/** The shared resource: an HTTP API with the stock of one item and no concurrency control. It records every access. */
export class Warehouse {
    stock = 0;
    readonly accesses: Access[] = [];
    /** Runs between reading the stock and responding. It adds latency, or stalls a replica inside its lock. */
    onRead: (access: Access) => Promise<void> | void = () => undefined;
    readonly #server = createServer((request, response) => {
        this.#handle(request).then(
            (body) => response.end(body),
            () => response.destroy(),
        );
    });

    get uri(): string {
        return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
    }

    async start(): Promise<void> {
        await once(this.#server.listen(0, '127.0.0.1'), 'listening');
    }

    async stop(): Promise<void> {
        const closed = once(this.#server.close(), 'close');
        this.#server.closeAllConnections();
        await closed;
    }

    async #handle(request: IncomingMessage): Promise<string> {
        const traceId = String(request.headers['x-trace-id']);
        if (request.method === 'GET') return String(await this.#read(traceId));
        this.stock = Number(await text(request));
        const access = this.accesses.findLast((candidate) => candidate.traceId === traceId);
        if (access !== undefined) access.to = performance.now();
        return '';
    }

    async #read(traceId: string): Promise<number> {
        const { stock } = this;
        const access: Access = { traceId, from: performance.now() };
        this.accesses.push(access);
        await this.onRead(access);
        // No write follows when the item is sold out.
        if (stock <= 0) access.to = performance.now();
        return stock;
    }
}
