import { once } from 'node:events';
import { mock } from 'node:test';
import { assert } from 'chai';
import { Redis } from 'ioredis';
import { ConfigParams, Context, Descriptor, References } from 'pip-services4-components-node';
import { Deployment, type DeploymentOptions } from '../../examples/demo/Deployment';
import { Replica, SKU } from '../../examples/demo/Replica';
import { Sale } from '../../examples/demo/Sale';
import { drawTimeline } from '../../examples/demo/timeline';
import { Warehouse } from '../../examples/demo/Warehouse';
import { InventoryService } from '../../examples/inventory-service/InventoryService';
import { WarehouseClient } from '../../examples/inventory-service/WarehouseClient';
import { afterTest } from '../support/hooks';
import { waitFor } from '../support/waitFor';
import { connectSilently } from './connectSilently';

const LOCK_KEY = `stock:${SKU}`;

/** Starts a deployment whose locks never expire on their own during a test. */
async function deploy(replicas: number, lockKind: DeploymentOptions['lockKind']): Promise<[Deployment, Redis]> {
    const deployment = await Deployment.start({ replicas, lockKind, lockTtl: 600_000 });
    afterTest(() => deployment.stop());
    const { host, port } = deployment.redis;
    const redis = new Redis({ host, port, password: deployment.redisPassword });
    afterTest(() => redis.quit());
    return [deployment, redis];
}

/** Stalls all reads of the stock until the returned function is called. */
function stallReads({ warehouse }: Deployment): () => void {
    let resume!: () => void;
    const resumed = new Promise<void>((resolve) => (resume = resolve));
    warehouse.onRead = () => resumed;
    return resume;
}

suite('Inventory service example', () => {
    test('oversells without the lock', async () => {
        const [deployment] = await deploy(2, 'null');
        const sale = new Sale(deployment, { stock: 1, latency: () => 0 });
        const finished = sale.run();
        const resume = stallReads(deployment);
        await waitFor(() => deployment.warehouse.accesses.length, 2);
        resume();
        await finished;
        assert.strictEqual(sale.sold, 2);
        assert.isAbove(sale.overlaps, 0);
        assert.isFalse(sale.isExact);
    });

    test('sells exactly the stock with the lock, even if a replica is killed while holding it', async () => {
        const [deployment, redis] = await deploy(2, 'redis');
        const sale = new Sale(deployment, { stock: 8, latency: () => 5, killAtStock: 4 });
        const finished = sale.run();
        await waitFor(() => sale.crash);
        await sale.crash?.replica.exited;
        assert.strictEqual(await redis.pexpire(LOCK_KEY, 1), 1, 'the killed replica still holds the lock');
        await finished;
        assert.strictEqual(sale.sold, 8);
        assert.isTrue(sale.isExact);
    });

    test('a customer orders again after a wait has timed out', async () => {
        const [deployment, redis] = await deploy(1, 'redis');
        const [replica] = deployment.replicas as [Replica];
        await redis.set(LOCK_KEY, 'crashed replica');
        const sale = new Sale(deployment, { stock: 1, latency: () => 0 });
        const finished = sale.run();
        await waitFor(() => replica.log.includes('Timed out waiting for lock'));
        await redis.del(LOCK_KEY);
        await finished;
        assert.isTrue(sale.isExact);
    });

    test("limits the wait on the toolkit's MemoryLock too", async () => {
        const [deployment] = await deploy(1, 'memory');
        const [replica] = deployment.replicas as [Replica];
        const resume = stallReads(deployment);
        const firstOrder = replica.order();
        await waitFor(() => deployment.warehouse.accesses.length, 1);
        assert.deepEqual(await replica.order(), { status: 409, code: 'LOCK_TIMEOUT' });
        resume();
        await firstOrder;
    });

    test('does not give up on a write, and free its lock, at the deadline of the read', async () => {
        afterTest(() => mock.restoreAll());
        const read = mock.method(WarehouseClient.prototype, 'getStock', async () => 1);
        const write = mock.method(WarehouseClient.prototype, 'setStock', async () => undefined);
        const lock = { acquireLock: () => undefined, releaseLock: () => undefined };
        const service = new InventoryService();
        service.configure(ConfigParams.fromTuples('options.lock_ttl', 20));
        service.setReferences(References.fromTuples(new Descriptor('test', 'lock', 'null', 'default', '1.0'), lock));
        // The order involves no I/O, so it ends before any timer fires.
        await service.placeOrder(Context.fromTraceId('test'), SKU);
        await once(read.mock.calls[0]?.arguments[2] ?? assert.fail(), 'abort');
        assert.isFalse(write.mock.calls[0]?.arguments[3]?.aborted);
    });

    test("the first order does not load Node.js's fetch, which can take seconds on a busy machine", async () => {
        const warehouse = new Warehouse();
        await warehouse.start();
        afterTest(() => warehouse.stop());
        afterTest(() => mock.restoreAll());
        mock.method(globalThis, 'fetch', () => assert.fail('fetch was called'));
        const client = new WarehouseClient(warehouse.uri);
        const [context, { signal }] = [Context.fromTraceId('test'), new AbortController()];
        await client.setStock(context, SKU, 3, signal);
        assert.strictEqual(await client.getStock(context, SKU, signal), 3);
    });

    test('gives up on a read after half of the TTL', async () => {
        const deployment = await Deployment.start({ replicas: 1, lockKind: 'null', lockTtl: 200 });
        afterTest(() => deployment.stop());
        const [replica] = deployment.replicas as [Replica];
        stallReads(deployment);
        assert.deepEqual(await replica.order(), { status: 500, code: 'INTERNAL_ERROR' });
        await waitFor(() => replica.log.includes('aborted due to timeout'));
    });

    test('answers after restify has been loaded', async () => {
        const [{ warehouse }] = await deploy(0, 'null');
        const NODE_OPTIONS = `--require "${require.resolve('./imitateRestify')}"`;
        const replica = new Replica('replica', { NODE_OPTIONS, LOCK_KIND: 'null', WAREHOUSE_URI: warehouse.uri });
        afterTest(() => replica.kill('SIGKILL'));
        await replica.started;
        assert.deepEqual(await replica.order(), { status: 409, code: 'SOLD_OUT' });
    });

    suite('graceful shutdown', () => {
        /** Signals a replica while an order holds the lock, and lets the order continue once shutdown has begun. */
        async function shutDownDuringOrder(signal: NodeJS.Signals, client: 'waits' | 'disconnects') {
            const [deployment, redis] = await deploy(1, 'redis');
            const [replica] = deployment.replicas as [Replica];
            deployment.warehouse.stock = 1;
            const resume = stallReads(deployment);
            const disconnect = new AbortController();
            const response = replica.order(disconnect.signal).catch(() => undefined);
            await waitFor(() => deployment.warehouse.accesses.length, 1);
            if (client === 'disconnects') disconnect.abort();
            const exited = replica.kill(signal);
            await Promise.race([exited, waitFor(() => replica.log.includes('Draining 1 request'))]);
            resume();
            const [exitCode, status] = [await exited, (await response)?.status];
            return { status, exitCode, stock: deployment.warehouse.stock, lockKeys: await redis.exists(LOCK_KEY) };
        }

        for (const signal of ['SIGTERM', 'SIGINT'] as const) {
            test(`${signal} lets a request in flight respond and release its lock`, async () => {
                const outcome = await shutDownDuringOrder(signal, 'waits');
                assert.deepEqual(outcome, { status: 200, exitCode: 0, stock: 0, lockKeys: 0 });
            });
        }

        test("answers a request that waits behind a crashed replica's lock, and exits in time", async () => {
            const [deployment, redis] = await deploy(1, 'redis');
            const [replica] = deployment.replicas as [Replica];
            await redis.set(LOCK_KEY, 'crashed replica');
            const response = replica.order().catch(() => undefined);
            await Promise.race([response, waitFor(async () => (await redis.dbsize()) > 1)]);
            assert.strictEqual(await replica.kill('SIGTERM'), 0);
            assert.deepEqual(await response, { status: 409, code: 'LOCK_TIMEOUT' });
        });

        test('does not wait for a connection that has sent nothing', async () => {
            const [deployment] = await deploy(1, 'redis');
            const [replica] = deployment.replicas as [Replica];
            await connectSilently(/Listening on (\S+)/.exec(replica.log)?.[1] ?? assert.fail(replica.log));
            assert.strictEqual(await replica.kill('SIGTERM'), 0);
        });

        test('waits for a request whose client has disconnected', async () => {
            const outcome = await shutDownDuringOrder('SIGTERM', 'disconnects');
            assert.deepEqual(outcome, { status: undefined, exitCode: 0, stock: 0, lockKeys: 0 });
        });
    });

    test('the timeline shows updates, waits and a crash', () => {
        const rows = [
            { name: 'a', spans: [{ from: 0, to: 200 }], killedAt: 200 },
            { name: 'b', spans: [{ from: 400 }] },
        ];
        const [, ...bars] = drawTimeline(rows, 0, 600, 6600).split('\n');
        assert.deepEqual(bars, ['a          ██✗ killed', 'b          ····██']);
    });
});
