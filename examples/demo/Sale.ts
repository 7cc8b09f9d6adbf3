import { setTimeout as sleep } from 'node:timers/promises';
import type { Deployment } from './Deployment';
import type { Replica } from './Replica';
import type { Row } from './timeline';
import type { Access } from './Warehouse';

export interface SaleOptions {
    readonly stock: number;
    /** Delays each read of the stock, in milliseconds. */
    readonly latency: () => number;
    /** The first replica to read this stock level is killed before it can write. */
    readonly killAtStock?: number;
}

/** One customer per replica keeps ordering until the item is sold out. */
export class Sale {
    /** The number of orders that were confirmed to a customer. */
    sold = 0;
    crash: { readonly replica: Replica; readonly at: number } | undefined;
    readonly #deployment: Deployment;
    readonly #options: SaleOptions;

    constructor(deployment: Deployment, options: SaleOptions) {
        this.#deployment = deployment;
        this.#options = options;
    }

    /** The number of accesses that began while another one was in progress. */
    get overlaps(): number {
        const { accesses } = this.#deployment.warehouse;
        const overlapping = accesses.filter(({ from }, index) =>
            accesses.slice(0, index).some(({ to = Infinity }) => from < to),
        );
        return overlapping.length;
    }

    /** Whether every item was sold exactly once, one order at a time. */
    get isExact(): boolean {
        return this.sold === this.#options.stock && this.overlaps === 0;
    }

    get rows(): Row[] {
        return this.#deployment.replicas.map((replica) => ({
            name: replica.name,
            spans: this.#deployment.warehouse.accesses.filter((access) => isFrom(replica, access)),
            killedAt: this.crash?.replica === replica ? this.crash.at : undefined,
        }));
    }

    async run(): Promise<void> {
        const { warehouse, replicas } = this.#deployment;
        warehouse.stock = this.#options.stock;
        warehouse.onRead = (access) => this.#onRead(access);
        await Promise.all(replicas.map((replica) => this.#orderUntilSoldOut(replica)));
    }

    async #onRead(access: Access): Promise<void> {
        const { warehouse, replicas } = this.#deployment;
        await sleep(this.#options.latency());
        if (this.crash !== undefined || warehouse.stock !== this.#options.killAtStock) return;
        const replica = replicas.find((candidate) => isFrom(candidate, access));
        if (replica === undefined) return;
        access.to = performance.now();
        this.crash = { replica, at: access.to };
        await replica.kill('SIGKILL');
    }

    async #orderUntilSoldOut(replica: Replica): Promise<void> {
        try {
            for (;;) {
                const { status, code } = await replica.order();
                if (code === 'SOLD_OUT') return;
                // On a slow machine, the wait for a killed replica's lock can outlast the retry budget.
                if (code === 'LOCK_TIMEOUT') continue;
                if (status !== 200) {
                    throw new Error(`${replica.name} responded with ${status} ${code}:\n${replica.log}`);
                }
                this.sold += 1;
            }
        } catch (error) {
            if (this.crash?.replica !== replica) throw error;
        }
    }
}

function isFrom(replica: Replica, access: Access): boolean {
    return access.traceId.startsWith(`${replica.name}/`);
}
