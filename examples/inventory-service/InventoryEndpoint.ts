import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo, Socket } from 'node:net';
import type { ApplicationException } from 'pip-services4-commons-node';
import {
    Context,
    Descriptor,
    type ConfigParams,
    type IContext,
    type IOpenable,
    type IReferences,
} from 'pip-services4-components-node';
import type { InventoryService } from './InventoryService';

/** The part of the toolkit's `ILogger` that is used here. */
interface Logger {
    info(context: IContext, message: string, ...args: unknown[]): void;
    error(context: IContext, error: unknown, message: string, ...args: unknown[]): void;
}

/**
 * Serves `POST /orders/SKU`. Unlike the toolkit's `HttpEndpoint`, it drains requests in flight when it closes, so each
 * of them gets its response and releases its lock.
 *
 * ### Configuration parameters ###
 * - `connection.host`, `connection.port`: the address to listen on
 *
 * ### References ###
 * - `inventory:service:*:*:1.0`
 * - `*:logger:*:*:1.0`
 */
export class InventoryEndpoint implements IOpenable {
    readonly #server = createServer((request, response) => this.#accept(request, response));
    readonly #inFlight = new Set<Promise<void>>();
    readonly #sockets = new Set<Socket>();
    // The container calls configure and setReferences before anything else.
    #address!: { host: string; port: number };
    #service!: InventoryService;
    #logger!: Logger;

    constructor() {
        this.#server.on('connection', (socket) => {
            this.#sockets.add(socket.on('close', () => this.#sockets.delete(socket)));
        });
    }

    configure(config: ConfigParams): void {
        this.#address = { host: config.getAsString('connection.host'), port: config.getAsInteger('connection.port') };
    }

    setReferences(references: IReferences): void {
        this.#service = references.getOneRequired(new Descriptor('inventory', 'service', '*', '*', '1.0'));
        this.#logger = references.getOneRequired(new Descriptor('*', 'logger', '*', '*', '1.0'));
    }

    isOpen(): boolean {
        return this.#server.listening;
    }

    async open(context: IContext): Promise<void> {
        await once(this.#server.listen(this.#address), 'listening');
        const { port } = this.#server.address() as AddressInfo;
        this.#logger.info(context, 'Listening on http://%s:%d', this.#address.host, port);
    }

    async close(context: IContext): Promise<void> {
        const closed = once(this.#server.close(), 'close');
        // The server would wait forever for a connection that has sent nothing, such as a browser's preconnect.
        for (const socket of this.#sockets) if (socket.bytesRead === 0) socket.destroy();
        this.#logger.info(context, 'Draining %d request(s)', this.#inFlight.size);
        await closed;
        // A request whose client has disconnected has no socket left, but may still hold the lock.
        await Promise.all(this.#inFlight);
    }

    #accept(request: IncomingMessage, response: ServerResponse): void {
        const handled = this.#route(request).then(([status, body]) => {
            // A keep-alive connection would delay the shutdown and bring in more requests.
            if (!this.isOpen()) response.setHeader('connection', 'close');
            response.writeHead(status, { 'content-type': 'application/json' });
            response.end(JSON.stringify(body));
            this.#inFlight.delete(handled);
        });
        this.#inFlight.add(handled);
    }

    async #route({ method, url = '', headers }: IncomingMessage): Promise<[status: number, body: object]> {
        const sku = /^\/orders\/([\w-]+)$/.exec(url)?.[1];
        if (method !== 'POST' || sku === undefined) return [404, { code: 'NOT_FOUND' }];
        const context = Context.fromTraceId(String(headers['x-trace-id'] || randomUUID()));
        try {
            return [200, { sku, remaining: await this.#service.placeOrder(context, sku) }];
        } catch (error) {
            const { status = 500, code, message } = error as Partial<ApplicationException>;
            if (status < 500) return [status, { code, message }];
            this.#logger.error(context, error, 'Order for %s failed', sku);
            return [status, { code: 'INTERNAL_ERROR' }];
        }
    }
}
