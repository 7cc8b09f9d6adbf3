import { assert } from 'chai';
import type { RedisLock } from '../../../src';
import { ACQUIRE } from '../../../src/store/redis/scripts';
import { assertRejects } from '../../support/assertRejects';
import { afterTest } from '../../support/hooks';
import { openLock, type Settings } from '../../support/locks';
import { RedisCluster } from '../../support/RedisCluster';
import { RedisServer } from '../../support/RedisServer';
import { ReplicatedPair } from '../../support/ReplicatedPair';
import { startShardingProxy } from '../../support/shardingProxy';
import { openObservedLock, TelemetryRecorder } from '../../support/telemetry';
import { waitFor } from '../../support/waitFor';

/** Longer than any test, so that no scheduled renewal or expiry can explain a result. */
const HOUR = 3_600_000;

/** The grace period is tested separately. Here it would only delay the first grant. */
const REPLICAS: Settings = { 'options.replicas': 1, 'options.grace_period': 0, 'options.ttl': HOUR };

/** Redis 6.2 does not reveal that a server was promoted, so there it keeps waiting for all replicas. */
async function revealsPromotion({ client }: RedisServer): Promise<boolean> {
    return (await client.info('stats')).includes('total_net_repl_input_bytes');
}

async function waitCalls({ client }: RedisServer): Promise<number> {
    return Number(/cmdstat_wait:calls=(\d+)/.exec(await client.info('commandstats'))?.[1] ?? 0);
}

suite('A failover, by default', () => {
    let pair: ReplicatedPair;
    let lock: RedisLock;

    setup(async () => {
        pair = await ReplicatedPair.start();
        lock = await openLock({ ...pair.settings, 'options.ttl': HOUR });
    });

    test('a holder whose lock was not replicated learns of its loss on reconnecting', async () => {
        pair.replicationLink.partition();
        const { signal } = await lock.acquire(null, 'key');
        await pair.crashAndFailOver();
        await waitFor(() => signal.aborted);
    });

    test('resume does not believe a demoted primary that lacks the lock', async () => {
        pair.replicationLink.partition();
        await pair.promoteReplica();
        await pair.primary.client.replicaof(pair.replica.host, 1);
        await (await openLock(pair.settings)).acquire(null, 'key', { owner: 'job', autoRenew: false, ttl: HOUR });
        await waitFor(async () => /uptime_in_seconds:([4-9]|\d\d)/.test(await pair.replica.client.info('server')));
        assert.isNotNull(await lock.resume(null, 'key', 'job'));
    });

    test('a release that was not replicated is repeated on the new primary', async () => {
        const lease = await lock.acquire(null, 'key');
        await pair.primary.waitForReplica();
        pair.replicationLink.partition();
        await lease.release();
        assert.strictEqual(await pair.replica.client.exists('key'), 1);
        await pair.switchOver();
        await waitFor(() => pair.replica.client.exists('key'), 0);
    });

    test('neither a release with minHoldTime nor a forced release is repeated', async () => {
        // A waiter whose reservation is force-released acquires the lock later, under the same holder id.
        const { holderId } = await lock.acquire(null, 'forced', { autoRenew: false });
        await lock.forceRelease(null, 'forced', { holderId });
        await pair.primary.client.set('forced', holderId);
        await lock.withLock(null, 'retained', { minHoldTime: HOUR }, () => undefined);
        const last = await lock.acquire(null, 'last');
        await pair.primary.waitForReplica();
        pair.replicationLink.partition();
        await last.release();
        await pair.switchOver();
        await waitFor(() => pair.replica.client.exists('last'), 0);
        assert.strictEqual(await pair.replica.client.exists('forced', 'retained'), 2);
    });
});

suite('A failover with options.replicas', () => {
    let pair: ReplicatedPair;
    let lock: RedisLock;

    setup(async () => {
        pair = await ReplicatedPair.start();
        lock = await open();
    });

    function open(settings: Settings = {}): Promise<RedisLock> {
        return openLock({ ...pair.settings, ...REPLICAS, ...settings });
    }

    test('a lock survives the crash of a primary whose replica lags', async () => {
        pair.replicationLink.delay(100);
        const lease = await lock.acquire(null, 'key');
        await pair.crashAndFailOver();
        assert.strictEqual(await pair.replica.client.get('key'), lease.holderId);
    });

    test('a lock survives a planned failover to a lagging replica', async () => {
        pair.replicationLink.delay(100);
        const lease = await lock.acquire(null, 'key');
        await pair.switchOver();
        assert.strictEqual(await pair.replica.client.get('key'), lease.holderId);
        assert.isTrue(await lease.release());
    });

    test('in a split brain, the old primary neither grants nor renews', async () => {
        const lease = await lock.acquire(null, 'key');
        pair.replicationLink.partition();
        await pair.promoteReplica();
        await Promise.all([lease.renew(), lock.tryAcquire(null, 'other')].map((call) => assertRejects(call)));
    });

    test('a renewal that extends nothing must still be acknowledged on a new connection', async () => {
        const lease = await lock.acquire(null, 'key', { autoRenew: false });
        pair.replicationLink.partition();
        pair.endpoint.resetOnNext('request');
        assert.include((await assertRejects(lease.renew(100), 'CONNECTION_FAILED')).message, 'options.replicas');
    });

    test('an unacknowledged grant is rolled back, and the error counts the replicas', async () => {
        pair.replicationLink.partition();
        const { message } = await assertRejects(lock.tryAcquire(null, 'key'), 'CONNECTION_FAILED');
        assert.match(message, /only 0 of 1 replicas .*options\.replicas/);
        await waitFor(() => pair.primary.client.exists('key'), 0);
    });

    test('each period without enough acknowledgements is logged once', async () => {
        const recorder = new TelemetryRecorder();
        const observed = await openObservedLock(recorder, { ...pair.settings, ...REPLICAS });
        const warnings = (): string[] => recorder.linesMatching(/^warn .*Only 0 of 1 replicas .*options\.replicas/);
        pair.replicationLink.partition();
        for (const key of ['a', 'b']) await assertRejects(observed.tryAcquire(null, key), 'CONNECTION_FAILED');
        assert.lengthOf(warnings(), 1);

        pair.replicationLink.heal();
        const lease = await observed.acquire(null, 'key');
        pair.replicationLink.partition();
        await assertRejects(lease.renew(), 'CONNECTION_FAILED');
        assert.lengthOf(warnings(), 2);
    });

    test('a waiting call succeeds once the replica is back', async () => {
        pair.replicationLink.partition();
        const waitsBefore = await waitCalls(pair.primary);
        const acquiring = lock.acquire(null, 'key');
        await waitFor(async () => (await waitCalls(pair.primary)) > waitsBefore + 1);
        pair.replicationLink.heal();
        const { holderId } = await acquiring;
        assert.strictEqual(await pair.replica.client.get('key'), holderId);
    });

    test('an unacknowledged resume hands the lock back, so that it can be resumed again', async () => {
        await lock.acquire(null, 'key', { owner: 'job', autoRenew: false });
        pair.replicationLink.partition();
        await assertRejects(lock.resume(null, 'key', 'job'), 'CONNECTION_FAILED');
        pair.replicationLink.heal();
        assert.isNotNull(await lock.resume(null, 'key', 'job'));
    });

    test('a promoted replica serves alone, until a replica has synchronized with it', async function () {
        if (!(await revealsPromotion(pair.replica))) this.skip();
        await pair.crashAndFailOver();
        await lock.withLock(null, 'key', () => undefined);

        const newReplica = await RedisServer.start(['--replicaof', pair.replica.host, String(pair.replica.port)]);
        await waitFor(async () => (await pair.replica.client.info('stats')).includes('sync_full:1'));
        await newReplica.kill();
        assert.match((await assertRejects(lock.tryAcquire(null, 'key'))).message, /0 of 1 replicas/);
    });

    test('a promoted replica that serves alone is logged once', async function () {
        if (!(await revealsPromotion(pair.replica))) this.skip();
        await pair.crashAndFailOver();
        const recorder = new TelemetryRecorder();
        const observed = await openObservedLock(recorder, { ...pair.settings, ...REPLICAS });
        for (const key of ['a', 'b']) await observed.withLock(null, key, () => undefined);
        assert.lengthOf(recorder.linesMatching(/^warn .*0 of 1 replicas \(options\.replicas\)/), 1);
    });

    test('a primary that is demoted between a grant and its acknowledgement confirms nothing', async () => {
        // Without its count of synchronizations, the demoted primary's statistics are those of a promoted replica.
        await pair.primary.client.script('LOAD', ACQUIRE.text);
        await pair.primary.client.config('RESETSTAT');
        pair.replicationLink.partition();
        lock = await open({ 'options.command_timeout': 60_000 });
        pair.endpoint.partitionAfter(ACQUIRE.sha);
        const failure = assertRejects(lock.tryAcquire(null, 'key'), 'CONNECTION_FAILED');
        await waitFor(() => pair.primary.client.exists('key'));
        await pair.promoteReplica();
        await pair.primary.client.replicaof(pair.replica.host, pair.replica.port);
        await waitFor(async () => (await pair.primary.client.info('replication')).includes('master_link_status:up'));
        pair.endpoint.heal();
        await failure;
    });

    test('concurrent grants share their WAIT commands', async () => {
        await lock.withLock(null, 'warm-up', () => undefined);
        pair.replicationLink.delay(50);
        await pair.primary.client.config('RESETSTAT');
        await Promise.all(Array.from({ length: 200 }, (_, index) => lock.acquire(null, `key:${index}`)));
        assert.isBelow(await waitCalls(pair.primary), 50);
    });

    test('open fails if the server rejects WAIT', async () => {
        await pair.primary.client.call('ACL', 'SETUSER', 'default', '-wait');
        assert.match((await assertRejects(open(), 'BAD_OPTION')).message, /^options\.replicas needs the WAIT/);
    });

    test('open fails behind a proxy that disconnects on WAIT', async () => {
        const opening = open(await startShardingProxy([pair.primary]));
        assert.match((await assertRejects(opening, 'BAD_OPTION')).message, /^options\.replicas needs the WAIT/);
    });
});

suite('options.replicas in a Cluster', () => {
    let cluster: RedisCluster;
    /** The only primary that has a replica. It serves the hash tag `{key}`. */
    let primary: RedisServer;
    let replica: RedisServer;
    let lock: RedisLock;

    suiteSetup(async () => {
        cluster = await RedisCluster.startForSuite();
        primary = await cluster.primaryOf('key');
        replica = await cluster.replicate(primary);
        await primary.waitForReplica();
    });
    suiteTeardown(() => cluster.stop());

    setup(async () => {
        lock = await openLock({ ...cluster.settings, ...REPLICAS });
    });

    test("a grant is acknowledged by the replica of its own slot's primary", async () => {
        const keys = Array.from({ length: 12 }, (_, index) => `key:${index}`);
        const results = await Promise.allSettled(keys.map((key) => lock.tryAcquire(null, key)));
        const owners = await Promise.all(keys.map((key) => cluster.primaryOf(key)));
        assert.deepEqual(
            results.map(({ status }) => status),
            owners.map((owner) => (owner === primary ? 'fulfilled' : 'rejected')),
        );
    });

    test('each primary that lacks a replica is logged with its address', async () => {
        const recorder = new TelemetryRecorder();
        const observed = await openObservedLock(recorder, { ...cluster.settings, ...REPLICAS });
        await assertRejects(observed.checkHealth(null), 'CONNECTION_FAILED');
        for (const { host, port } of cluster.servers.filter((server) => server !== primary && server !== replica)) {
            const warning = new RegExp(`Only 0 of 1 replicas of Redis at ${host}:${port} `);
            await waitFor(() => recorder.linesMatching(warning).length, 1);
        }
    });

    test('a grant on an importing node is not acknowledged by the replica of the migrating one', async () => {
        const target = cluster.servers.find((server) => server !== primary && server !== replica) ?? assert.fail();
        const lease = await lock.acquire(null, '{key}:moved', { autoRenew: false });
        afterTest(() => cluster.move('{key}:moved', primary, async () => undefined));
        await cluster.move('{key}:moved', target, async () => {
            assert.include((await assertRejects(lease.renew(), 'CONNECTION_FAILED')).message, 'options.replicas');
        });
    });

    test('a lock survives the takeover by the replica', async () => {
        const lease = await lock.acquire(null, '{key}:survivor');
        await primary.kill();
        await replica.client.cluster('FAILOVER', 'TAKEOVER');
        await waitFor(() => replica.client.get('{key}:survivor').catch(() => null), lease.holderId);
    });
});
