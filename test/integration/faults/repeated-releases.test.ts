/* Which delivered releases a client sends again after a reconnect. The tests move its clock instead of waiting. */
import { assert } from 'chai';
import type { RedisLock } from '../../../src';
import { afterTest } from '../../support/hooks';
import { openLock } from '../../support/locks';
import { RedisCluster } from '../../support/RedisCluster';
import { RedisServer } from '../../support/RedisServer';
import { ReplicatedPair } from '../../support/ReplicatedPair';
import { realTime, stubTime } from '../../support/stubTime';
import { TcpProxy } from '../../support/TcpProxy';
import { openObservedLock, TelemetryRecorder } from '../../support/telemetry';
import { waitFor } from '../../support/waitFor';

/** Longer than any test, so that no expiry can explain a result. */
const HOUR = 3_600_000;
const LONG_TTL = { 'options.ttl': HOUR };

suite('The releases that are repeated after a reconnect', () => {
    let skipped: number;

    setup(() => {
        skipped = 0;
        stubTime({ monotonicNow: () => realTime.monotonicNow() + skipped });
    });

    /** Releases a lock, and then restores its key as a lagging replica would have it. A repetition deletes the key. */
    async function releaseInVain(lock: RedisLock, server: RedisServer, key: string): Promise<void> {
        const lease = await lock.acquire(null, key);
        await lease.release();
        await server.client.set(key, lease.holderId);
    }

    /** Waits until the last key has been released again, and for any other repetition. Returns the keys that remain. */
    async function keysAfterRepeating(lock: RedisLock, server: RedisServer, lastKey: string): Promise<string[]> {
        await waitFor(() => server.client.exists(lastKey), 0);
        await lock.close(null);
        return server.client.keys('*');
    }

    const killClients = ({ client }: RedisServer): Promise<unknown> => client.call('client', 'kill', 'type', 'normal');

    test('are those of the last seconds before the server closed the connection', async () => {
        const server = await RedisServer.start();
        const lock = await openLock({ ...server.settings, ...LONG_TTL });
        await releaseInVain(lock, server, 'old');
        skipped += 10_000;
        await releaseInVain(lock, server, 'recent');
        await killClients(server);
        assert.deepEqual(await keysAfterRepeating(lock, server, 'recent'), ['old']);
    });

    test('are none if the client had been idle for 30 s at a CLIENT KILL', async () => {
        const server = await RedisServer.start();
        const lock = await openLock({ ...server.settings, ...LONG_TTL });
        await releaseInVain(lock, server, 'old');
        skipped += 30_000;
        const callsBefore = await server.scriptCalls();
        await killClients(server);
        // The two probes that end the outage.
        await waitFor(async () => (await server.scriptCalls()) >= callsBefore + 2);
        await lock.inspect(null, 'other');
        await lock.close(null);
        assert.strictEqual(await server.client.exists('old'), 1);
    });

    test('are those before the last reply if the connection died silently', async () => {
        const server = await RedisServer.start();
        const proxy = await TcpProxy.start(server.port);
        const lock = await openLock({ ...proxy.settings, ...LONG_TTL });
        await releaseInVain(lock, server, 'old');
        skipped += 10_000;
        await releaseInVain(lock, server, 'last');
        skipped += 30_000;
        proxy.resetOnNext('request');
        await lock.inspect(null, 'other');
        assert.deepEqual(await keysAfterRepeating(lock, server, 'last'), ['old']);
    });

    test('include those that an idle client had sent before its primary was demoted', async () => {
        const pair = await ReplicatedPair.start();
        const lock = await openLock({ ...pair.settings, ...LONG_TTL });
        const lease = await lock.acquire(null, 'key');
        await pair.primary.waitForReplica();
        pair.replicationLink.partition();
        await lease.release();
        await pair.promoteReplica();
        await pair.primary.client.replicaof(pair.replica.host, 1);
        skipped += 30_000;
        await lock.acquire(null, 'other');
        await waitFor(() => pair.replica.client.exists('key'), 0);
    });

    test('survive a long outage with failed reconnects', async () => {
        const server = await RedisServer.start();
        const proxy = await TcpProxy.start(server.port);
        const recorder = new TelemetryRecorder();
        const lock = await openObservedLock(recorder, { ...proxy.settings, ...LONG_TTL });
        await releaseInVain(lock, server, 'key');
        proxy.redirect(1);
        proxy.disconnect();
        await waitFor(() => recorder.warnings.length);
        skipped += 30_000;
        const attempts = proxy.connectionCount;
        await waitFor(() => proxy.connectionCount > attempts + 1);
        proxy.redirect(server.port);
        await waitFor(() => server.client.exists('key'), 0);
    });

    test('are in a Cluster only those of the lost node, or of the slots that have moved', async () => {
        const cluster = await RedisCluster.startForSuite();
        afterTest(() => cluster.stop());
        const lock = await openLock({ ...cluster.settings, ...LONG_TTL });
        // "b" and "f" are in different slots of one node, and "a" is on another.
        const [lost, other] = [await cluster.primaryOf('b'), await cluster.primaryOf('a')];
        await releaseInVain(lock, other, 'a');
        await releaseInVain(lock, lost, 'b');
        await killClients(lost);
        await waitFor(() => lost.client.exists('b'), 0);

        await releaseInVain(lock, lost, 'f');
        await releaseInVain(lock, lost, 'b');
        await cluster.move('b', other, async () => undefined);
        await lock.inspect(null, '{b}neighbour');
        assert.deepEqual(await keysAfterRepeating(lock, other, 'b'), ['a']);
        assert.strictEqual(await lost.client.exists('f'), 1);
    });
});
