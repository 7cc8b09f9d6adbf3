import { ConflictException } from 'pip-services4-commons-node';
import {
    ContextResolver,
    Descriptor,
    type ConfigParams,
    type IConfigurable,
    type IContext,
    type IReferenceable,
    type IReferences,
} from 'pip-services4-components-node';
import type { ILock } from 'pip-services4-redis-lock-node';
import { WarehouseClient } from './WarehouseClient';

/** Limits the wait with any implementation of `ILock`. It equals the retry budget in config/config.yml. */
const LOCK_TIMEOUT_MS = 5000;

/**
 * Sells items without overselling, however many replicas run. It depends on `ILock` only and knows nothing of Redis.
 *
 * ### Configuration parameters ###
 * - `warehouse.uri`: base URI of the warehouse API
 * - `options.lock_ttl`: the TTL of the lock, in milliseconds (default: 30000). Reading the stock and writing it must
 *   each fit into half of the TTL.
 *
 * ### References ###
 * - `*:lock:*:*:1.0`
 */
export class InventoryService implements IConfigurable, IReferenceable {
    // The container calls configure and setReferences before anything else.
    #warehouse!: WarehouseClient;
    #lock!: ILock;
    #lockTtl = 30_000;

    configure(config: ConfigParams): void {
        this.#warehouse = new WarehouseClient(config.getAsString('warehouse.uri'));
        this.#lockTtl = config.getAsIntegerWithDefault('options.lock_ttl', this.#lockTtl);
    }

    setReferences(references: IReferences): void {
        this.#lock = references.getOneRequired<ILock>(new Descriptor('*', 'lock', '*', '*', '1.0'));
    }

    /**
     * Takes one item out of stock.
     *
     * @param context identifies the request. Use one per request: `releaseLock` finds its lock by the context.
     * @returns the remaining stock
     * @throws ConflictException `SOLD_OUT` or `LOCK_TIMEOUT`
     */
    async placeOrder(context: IContext, sku: string): Promise<number> {
        const key = `stock:${sku}`;
        await this.#lock.acquireLock(context, key, this.#lockTtl, LOCK_TIMEOUT_MS);
        try {
            // acquireLock does not renew the lock, so give up on a read that leaves too little time to write.
            const signal = AbortSignal.timeout(Math.floor(this.#lockTtl / 2));
            const stock = await this.#warehouse.getStock(context, sku, signal);
            if (stock <= 0) {
                throw new ConflictException(ContextResolver.getTraceId(context), 'SOLD_OUT', `${sku} is sold out.`);
            }
            // The warehouse can still apply a write that we have aborted, so wait for as long as the lock can last.
            await this.#warehouse.setStock(context, sku, stock - 1, AbortSignal.timeout(this.#lockTtl));
            return stock - 1;
        } finally {
            await this.#lock.releaseLock(context, key);
        }
    }
}
