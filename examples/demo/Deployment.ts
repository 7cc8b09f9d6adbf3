import { randomUUID } from 'node:crypto';
import { RedisServer } from '../../test/support/RedisServer';
import { Replica } from './Replica';
import { Warehouse } from './Warehouse';

export interface DeploymentOptions {
    readonly replicas: number;
    /** Which lock the replicas use. `'null'` selects the toolkit's `NullLock`, which excludes nobody. */
    readonly lockKind: 'redis' | 'memory' | 'null';
    readonly lockTtl: number;
}

/** A password-protected Redis, a warehouse, and replicas of the inventory service, all on free local ports. */
export class Deployment {
    private constructor(
        readonly redis: RedisServer,
        readonly redisPassword: string,
        readonly warehouse: Warehouse,
        readonly replicas: readonly Replica[],
    ) {}

    static async start(options: DeploymentOptions): Promise<Deployment> {
        const password = randomUUID();
        const redis = await RedisServer.startForSuite([], `requirepass ${password}`);
        const warehouse = new Warehouse();
        await warehouse.start();
        const env = {
            REDIS_SERVICE_HOST: redis.host,
            REDIS_SERVICE_PORT: String(redis.port),
            REDIS_PASS: password,
            WAREHOUSE_URI: warehouse.uri,
            LOCK_KIND: options.lockKind,
            LOCK_TTL: String(options.lockTtl),
        };
        const replicas = Array.from({ length: options.replicas }, (_, i) => new Replica(`replica-${i + 1}`, env));
        const deployment = new Deployment(redis, password, warehouse, replicas);
        try {
            await Promise.all(replicas.map(({ started }) => started));
            return deployment;
        } catch (error) {
            await deployment.stop();
            throw error;
        }
    }

    async stop(): Promise<void> {
        await Promise.all(this.replicas.map((replica) => replica.kill('SIGKILL')));
        await Promise.all([this.warehouse.stop(), this.redis.stop()]);
    }
}
