import { request, type IncomingMessage, type RequestOptions } from 'node:http';
import { text } from 'node:stream/consumers';
import { ContextResolver, type IContext } from 'pip-services4-components-node';

/**
 * Client for a warehouse API that has no transactions or conditional writes, which is why callers need a lock.
 *
 * It avoids `fetch`, which Node.js loads and compiles during its first calls. On a busy machine that takes seconds, and
 * would use up the TTL of the first order's lock.
 */
export class WarehouseClient {
    readonly #uri: string;

    constructor(uri: string) {
        this.#uri = uri;
    }

    async getStock(context: IContext, sku: string, signal: AbortSignal): Promise<number> {
        return Number(await this.#request(context, sku, { method: 'GET', signal }));
    }

    async setStock(context: IContext, sku: string, stock: number, signal: AbortSignal): Promise<void> {
        await this.#request(context, sku, { method: 'PUT', signal }, String(stock));
    }

    async #request(context: IContext, sku: string, options: RequestOptions, body?: string): Promise<string> {
        const uri = `${this.#uri}/stock/${encodeURIComponent(sku)}`;
        const headers = { 'x-trace-id': ContextResolver.getTraceId(context) };
        const response = await new Promise<IncomingMessage>((resolve, reject) => {
            // Use a new connection, because the warehouse may close an idle one just as a stalled replica reuses it.
            request(uri, { ...options, headers, agent: false }, resolve)
                .on('error', (error) => reject((options.signal?.reason as Error | undefined) ?? error))
                .end(body);
        });
        const responseBody = await text(response);
        const { statusCode = 0 } = response;
        if (statusCode >= 300) throw new Error(`The warehouse responded with status ${statusCode}.`);
        return responseBody;
    }
}
