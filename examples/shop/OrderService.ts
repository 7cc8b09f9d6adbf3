import { ConflictException } from 'pip-services4-commons-node';
import { Descriptor, type ConfigParams, type IContext, type IReferences } from 'pip-services4-components-node';
import { ObjectSchema } from 'pip-services4-data-node';
import { RunningWork, type RedisLock } from 'pip-services4-redis-lock-node';
import { Command, CommandSet } from 'pip-services4-rpc-node';
import type { Database } from './Database.js';

/** Leaves time for the work before the toolkit's HTTP client gives up, which it does after 10 s by default. */
const DEFAULT_LOCK_TIMEOUT_MS = 8000;

interface Order {
    id: string;
    items: string[];
}

/** The client may retry after this error. `LOCK_LOST` can follow the save, where a retry adds the item twice. */
function notSavedError(): Error {
    return new ConflictException(undefined, 'ORDER_NOT_SAVED', 'A newer holder has claimed the order.');
}

export class OrderService {
    declare private lock: RedisLock;
    declare private database: Database;
    private readonly work = new RunningWork();
    private lockTimeout = DEFAULT_LOCK_TIMEOUT_MS;

    configure(config: ConfigParams): void {
        this.lockTimeout = config.getAsIntegerWithDefault('options.lock_timeout', this.lockTimeout);
    }

    setReferences(references: IReferences): void {
        this.lock = references.getOneRequired(new Descriptor('*', 'lock', '*', '*', '1.0'));
        this.database = references.getOneRequired(new Descriptor('shop', 'database', '*', '*', '1.0'));
    }

    getCommandSet(): CommandSet {
        const schema = new ObjectSchema().withRequiredProperty('id').withRequiredProperty('item');
        const commands = new CommandSet();
        commands.addCommand(
            new Command('add_item', schema, (context, args) =>
                this.work.run(() => this.addItem(context, args.getAsString('id'), args.getAsString('item'))),
            ),
        );
        return commands;
    }

    async close(): Promise<void> {
        await this.work.close();
    }

    private addItem(context: IContext, id: string, item: string): Promise<Order> {
        const options = { ttl: 10000, timeout: this.lockTimeout };
        return this.lock.withLock(context, `order:${id}`, options, async ({ fencingToken }) => {
            const order = await this.claim(id, fencingToken);
            order.items.push(item); // Your business rules go here.
            await this.save(order, fencingToken);
            return order;
        });
    }

    /** Reads or creates the order. The same statement stores the token, so no earlier holder can write afterwards. */
    private async claim(id: string, fencingToken: number): Promise<Order> {
        const [order] = await this.database.query<Order>(
            `INSERT INTO orders (id, fencing_token) VALUES ($1, $2)
             ON CONFLICT (id) DO UPDATE SET fencing_token = $2 WHERE orders.fencing_token <= $2
             RETURNING id, items`,
            [id, fencingToken],
        );
        if (order === undefined) throw notSavedError();
        return order;
    }

    /** Writes the order, unless a newer holder has claimed it in the meantime. */
    private async save(order: Order, fencingToken: number): Promise<void> {
        const saved = await this.database.query(
            'UPDATE orders SET items = $3 WHERE id = $1 AND fencing_token = $2 RETURNING id',
            [order.id, fencingToken, order.items],
        );
        if (saved.length === 0) throw notSavedError();
    }
}
