import { ContextResolver, type IContext } from 'pip-services4-components-node';

/** Client for a warehouse API that has no transactions or conditional writes, which is why callers need a lock. */
export class WarehouseClient {
    readonly #uri: string;

    constructor(uri: string) {
        this.#uri = uri;
    }

    async getStock(context: IContext, sku: string, signal: AbortSignal): Promise<number> {
        return Number(await this.#request(context, sku, { method: 'GET', signal }));
    }

    async setStock(context: IContext, sku: string, stock: number, signal: AbortSignal): Promise<void> {
        await this.#request(context, sku, { method: 'PUT', body: String(stock), signal });
    }

    async #request(context: IContext, sku: string, init: RequestInit): Promise<string> {
        const headers = { 'x-trace-id': ContextResolver.getTraceId(context) };
        const response = await fetch(`${this.#uri}/stock/${encodeURIComponent(sku)}`, { ...init, headers });
        const body = await response.text();
        if (!response.ok) throw new Error(`The warehouse responded with status ${response.status}.`);
        return body;
    }
}
