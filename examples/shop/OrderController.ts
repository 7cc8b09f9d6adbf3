import { randomUUID } from 'node:crypto';
import { Descriptor } from 'pip-services4-components-node';
import { CommandableHttpController } from 'pip-services4-http-node';

/** Serves each command of the order service at `POST /orders/<command>`. */
export class OrderController extends CommandableHttpController {
    constructor() {
        super('orders');
        this._dependencyResolver.put('service', new Descriptor('shop', 'service', '*', '*', '1.0'));
    }

    /** The toolkit does not generate a trace id for a request that brings none. */
    protected override getTraceId(request: unknown): string {
        return super.getTraceId(request) || randomUUID();
    }
}
