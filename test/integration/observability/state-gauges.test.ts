import { assert } from 'chai';
import type { RedisLock } from '../../../src';
import { MemoryStore } from '../../../src/store/memory/MemoryStore';
import { assertRejects } from '../../support/assertRejects';
import { connectionSettings, openLock } from '../../support/locks';
import { RedisServer } from '../../support/RedisServer';
import { realTime, stubTime } from '../../support/stubTime';
import { createObservedLock, openObservedLock, TelemetryRecorder } from '../../support/telemetry';
import { waitFor } from '../../support/waitFor';

suite('State gauges', () => {
    let recorder: TelemetryRecorder;

    setup(() => {
        recorder = new TelemetryRecorder();
    });

    suite('of the connection', () => {
        const state = (): string =>
            `${recorder.metric('client.connected')} up, ${recorder.metric('client.disconnected')} down`;

        test('follow an outage, even beside a healthy client with the same counters', async () => {
            const redis = await RedisServer.start();
            await openObservedLock(recorder, redis.settings);
            await openObservedLock(recorder, {}, new MemoryStore());
            assert.strictEqual(state(), '2 up, 0 down');
            await redis.kill();
            await waitFor(state, '1 up, 1 down');
            await redis.restart();
            await waitFor(state, '2 up, 0 down');
        });

        test('show a client that has never opened as down, until it opens or is closed', async () => {
            const redis = await RedisServer.start();
            await redis.client.acl('SETUSER', 'default', '-@scripting');
            const [first, second] = [
                createObservedLock(recorder, redis.settings),
                createObservedLock(recorder, redis.settings),
            ];
            await Promise.all([assertRejects(first.open(null)), assertRejects(second.open(null))]);
            assert.strictEqual(state(), '0 up, 2 down');
            await first.close(null);
            await redis.client.acl('SETUSER', 'default', '+@all');
            await second.open(null);
            assert.strictEqual(state(), '1 up, 0 down');
        });

        test('ignore the connection of a release after close', async () => {
            const lock = await openObservedLock(recorder, {}, new MemoryStore());
            await lock.acquireLock(null, 'key', 60_000);
            await lock.close(null);
            await lock.releaseLock(null, 'key');
            assert.strictEqual(state(), '0 up, 0 down');
        });

        test('show a Redlock as down only without a majority', async () => {
            const nodes = await Promise.all([RedisServer.start(), RedisServer.start(), RedisServer.start()]);
            await openObservedLock(recorder, { ...connectionSettings(nodes), 'options.topology': 'redlock' });
            await nodes[0].kill();
            await waitFor(() => recorder.metric('connection.lost'), 1);
            assert.strictEqual(state(), '1 up, 0 down');
            await nodes[1].kill();
            await waitFor(state, '0 up, 1 down');
            await nodes[0].restart();
            await waitFor(state, '1 up, 0 down');
        });
    });

    suite('of elections', () => {
        let store: MemoryStore;
        let lock: RedisLock;
        const state = (): string =>
            `leads ${recorder.metric('election.leading')} of ${recorder.metric('election.active')}`;

        setup(async () => {
            store = new MemoryStore();
            lock = await openObservedLock(recorder, {}, store);
        });

        test('tell a follower from a leader, and from a client without elections', async () => {
            const rival = await (await openLock({}, store)).acquire(null, 'key');
            const election = lock.campaign(null, 'key', () => undefined);
            assert.strictEqual(state(), 'leads 0 of 1');
            await rival.release();
            await waitFor(state, 'leads 1 of 1');
            await election.resign();
            assert.strictEqual(state(), 'leads 0 of 0');
        });

        test('count each key once, even across clients', async () => {
            const second = await openObservedLock(recorder, {}, store);
            for (const client of [lock, lock, second]) client.campaign(null, 'a', () => undefined);
            second.campaign(null, 'b', () => undefined);
            await waitFor(state, 'leads 2 of 2');
        });

        test('stop counting a leader whose callback outlasts its term', async () => {
            await new Promise((resolve) => {
                lock.campaign(null, 'key', (lease) => new Promise<void>(() => resolve(lease.release())));
            });
            assert.strictEqual(recorder.metric('election.leading'), 0);
        });

        test('keep counting an election that has failed permanently, until close', async () => {
            await assertRejects(lock.campaign(null, 'key', () => ({}) as never).done, 'BAD_ARGUMENT');
            assert.strictEqual(state(), 'leads 0 of 1');
            await lock.close(null);
            assert.strictEqual(state(), 'leads 0 of 0');
        });
    });

    suite('of the oldest hold', () => {
        const UPDATE_INTERVAL_MS = 1000;
        const OPTIONS = { ttl: 600_000 };
        let updates: (() => void)[];
        let now: number;

        function ageAfter(delay: number): number | undefined {
            now += delay;
            for (const update of updates.splice(0)) update();
            return recorder.metric('lease.oldest_age');
        }

        setup(() => {
            updates = [];
            now = realTime.monotonicNow();
            stubTime({
                monotonicNow: () => now,
                startTimer(delay, action) {
                    if (delay !== UPDATE_INTERVAL_MS) return realTime.startTimer(delay, action);
                    updates.push(action);
                    return realTime.startTimer(0, () => undefined);
                },
            });
        });

        test('grows while a holder is stuck, and falls to the next oldest of any client', async () => {
            const open = (): Promise<RedisLock> => openObservedLock(recorder, {}, new MemoryStore());
            const stuck = await (await open()).acquire(null, 'a', OPTIONS);
            assert.strictEqual(ageAfter(1000), 1000);
            const later = await (await open()).acquire(null, 'b', OPTIONS);
            assert.strictEqual(ageAfter(5000), 6000);
            await stuck.release();
            assert.strictEqual(ageAfter(1000), 6000);
            await later.release();
            assert.strictEqual(ageAfter(1000), 0);
            assert.isEmpty(updates);
        });

        test('omits leaders, and locks that are not renewed', async () => {
            const lock = await openObservedLock(recorder, {}, new MemoryStore());
            await lock.acquire(null, 'a', { ...OPTIONS, autoRenew: false });
            await new Promise((resolve) => void lock.campaign(null, 'b', OPTIONS, resolve));
            assert.strictEqual(ageAfter(1000), 0);
        });

        test('starts no timer without counters or a listener', async () => {
            const lock = await openLock({}, new MemoryStore());
            lock.setLogger({ info: String, warn: String, error: String });
            await lock.acquire(null, 'key', OPTIONS);
            assert.isEmpty(updates);
        });
    });
});
