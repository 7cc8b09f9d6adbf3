import type { ServerResponse } from 'node:http';
import { Descriptor, type IReferences } from 'pip-services4-components-node';
import { Schema } from 'pip-services4-data-node';
import { RestController } from 'pip-services4-http-node';
import type { RedisLock } from 'pip-services4-redis-lock-node';

/** Serves the liveness probe at `/live`, and the readiness probe at `/ready`. */
export class HealthController extends RestController {
    declare private lock: RedisLock;

    override setReferences(references: IReferences): void {
        super.setReferences(references);
        this.lock = references.getOneRequired(new Descriptor('*', 'lock', '*', '*', '1.0'));
    }

    register(): void {
        // This probe must not ask Redis, or an outage would restart every replica.
        this.registerRoute('get', '/live', new Schema(), (_, response: ServerResponse) => response.end());

        this.registerRoute('get', '/ready', new Schema(), (_, response: ServerResponse) => {
            // The response has no body, because the error contains the address of Redis.
            void this.lock
                .checkHealth(null)
                .catch(() => (response.statusCode = 503))
                .then(() => response.end());
        });
    }
}
