import { assert } from 'chai';
import type { RedisLock } from '../../../src';
import { allowLateReplies } from '../../support/allowLateReplies';
import { openLock } from '../../support/locks';
import type { RedisServer } from '../../support/RedisServer';
import { ReplicatedPair } from '../../support/ReplicatedPair';
import { waitFor } from '../../support/waitFor';

async function subscribersOn(server: RedisServer): Promise<number> {
    return (await server.client.pubsub('CHANNELS', 'redis-lock:*')).length;
}

/** Once the server has cached the lock's scripts, only a test message is sent with EVAL. */
async function evalCalls(server: RedisServer): Promise<number> {
    return Number(/cmdstat_eval:calls=(\d+)/.exec(await server.client.info('commandstats'))?.[1] ?? 0);
}

/** Waits for the busy key, and gives up before the first regular poll. The call may fail during a failover. */
async function waitBriefly(lock: RedisLock): Promise<void> {
    await lock.tryAcquire(null, 'key', { timeout: 50 }).catch(() => null);
}

suite('Notifications that a replica relays', () => {
    let pair: ReplicatedPair;

    setup(async () => {
        allowLateReplies();
        pair = await ReplicatedPair.start();
        const holder = await openLock(pair.primary.settings);
        await holder.acquire(null, 'key', { ttl: 600_000, autoRenew: false });
        await pair.primary.waitForReplica();
    });

    async function openSubscribedOn(server: RedisServer): Promise<RedisLock> {
        const lock = await openLock({ ...pair.settings, 'options.command_timeout': 60_000 });
        pair.endpoint.redirect(server.port);
        const subscribers = await subscribersOn(server);
        await waitUntil(lock, async () => (await subscribersOn(server)) > subscribers);
        return lock;
    }

    /** Keeps the client making short waits until the condition holds. */
    function waitUntil(lock: RedisLock, condition: () => unknown): Promise<void> {
        return waitFor(() => waitBriefly(lock).then(condition), true, 5000);
    }

    /** Leaves the subscribers on the former primary, which then relays the messages of the new one. */
    async function failOver(): Promise<void> {
        await pair.primary.client.call('failover');
        await waitFor(async () => /master_link_status:up/.test(await pair.primary.client.info('replication')));
    }

    async function detachFormerPrimary(locks: readonly RedisLock[]): Promise<void> {
        pair.endpoint.redirect(pair.replica.port);
        // A grant shows that the client's command connection has moved.
        for (const lock of locks) await lock.withLock(null, 'free', () => undefined);
        await pair.replica.waitForReplica();
        await pair.primary.client.replicaof('NO', 'ONE');
    }

    test('a client whose calls have short timeouts leaves a former primary that was detached', async () => {
        const lock = await openSubscribedOn(pair.primary);
        await failOver();
        await detachFormerPrimary([lock]);
        await waitUntil(lock, async () => (await subscribersOn(pair.replica)) === 1);
    });

    test('all waiting clients leave it, even if the address has led to both servers after the failover', async () => {
        const locks: RedisLock[] = [];
        while (locks.length < 3) locks.push(await openSubscribedOn(pair.primary));
        await failOver();
        for (const lock of locks) lock.acquire(null, 'key', { timeout: Infinity }).catch(() => undefined);
        for (const server of [pair.primary, pair.replica, pair.primary]) {
            const { connectionCount } = pair.endpoint;
            pair.endpoint.redirect(server.port);
            pair.endpoint.disconnect(({ targetPort }) => targetPort === pair.replica.port);
            await waitFor(() => pair.endpoint.connectionCount > connectionCount);
        }
        await detachFormerPrimary(locks);
        await waitFor(() => subscribersOn(pair.replica), 3);
    });

    test('a subscriber stays on a lagging replica, and is tested at most once a second', async () => {
        const lock = await openSubscribedOn(pair.replica);
        const waitForTests = async (count: number): Promise<void> => {
            const target = (await evalCalls(pair.primary)) + count;
            await waitUntil(lock, async () => (await evalCalls(pair.primary)) >= target);
        };
        await waitForTests(2);
        const [{ connectionCount }, startedAt] = [pair.endpoint, performance.now()];
        pair.replicationLink.delay(800);
        await waitForTests(4);
        assert.strictEqual(pair.endpoint.connectionCount, connectionCount);
        assert.isAbove(performance.now() - startedAt, 2000);
    });

    test('a subscriber on the primary is not tested again', async () => {
        const lock = await openSubscribedOn(pair.primary);
        await lock.tryAcquire(null, 'key', { timeout: 1000 });
        // The reply to this call follows those to the rollback and to the first test.
        await lock.tryAcquire(null, 'key');
        const before = await evalCalls(pair.primary);
        assert.isNull(await lock.tryAcquire(null, 'key', { timeout: 2500 }));
        assert.strictEqual(await evalCalls(pair.primary), before);
    });
});
