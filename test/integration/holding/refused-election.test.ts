import { assert } from 'chai';
import type { Election } from '../../../src';
import type { Settings } from '../../support/locks';
import { waitForWaiters } from '../../support/lockState';
import { RedisServer } from '../../support/RedisServer';
import { realTime, stubTime } from '../../support/stubTime';
import { createObservedLock, TelemetryRecorder } from '../../support/telemetry';
import { waitFor } from '../../support/waitFor';

const FULL_ACCESS = ['reset', 'on', '>secret', '~*', '&*', '+@all'];
const WRONG_PASSWORD = ['resetpass', '>other'];
const USER = { 'credential.username': 'app', 'credential.password': 'secret' };
const REFUSED = /^error trace: The election for "key" was refused, and keeps retrying/;

suite('An election that Redis refuses', () => {
    let redis: RedisServer;
    let recorder: TelemetryRecorder;
    /** The pauses that the candidate has asked for between its attempts. The tests shorten them. */
    let retryDelays: number[];

    setup(async () => {
        redis = await RedisServer.start();
        recorder = new TelemetryRecorder();
        retryDelays = [];
        await restrictUser([]);
        stubTime({
            sleep: (delay, signal) => {
                if (signal !== undefined) retryDelays.push(delay);
                return realTime.sleep(Math.min(delay, 10), signal);
            },
        });
    });

    /** Gives the user every permission, except for those that the ACL rules take away. */
    async function restrictUser(rules: readonly string[], server = redis): Promise<void> {
        await server.client.acl('SETUSER', 'app', ...FULL_ACCESS, ...rules);
    }

    function campaign(settings: Settings = {}): Election {
        const lock = createObservedLock(recorder, { ...redis.settings, ...USER, 'options.ttl': 600, ...settings });
        return lock.campaign('trace', 'key', () => undefined);
    }

    async function waitForRetries(count: number): Promise<void> {
        const expected = retryDelays.length + count;
        await waitFor(() => retryDelays.length >= expected);
    }

    test('elects its leader again after an edit of the ACL has ended the term', async () => {
        const election = campaign();
        await waitFor(() => election.isLeader);
        await restrictUser(['-@scripting']);
        await waitForRetries(2);
        assert.deepEqual([election.isLeader, election.isHealthy], [false, true]);
        assert.strictEqual(recorder.metric('election.active'), 1);
        await restrictUser([]);
        await waitFor(() => election.isLeader);
    });

    test('is won once the application data has been removed from its key', async () => {
        await redis.client.rpush('key', 'item');
        const election = campaign();
        await waitForRetries(2);
        await redis.client.del('key');
        await waitFor(() => election.isLeader);
    });

    for (const [cause, rules, settings] of [
        ['a wrong password', WRONG_PASSWORD, {}],
        ['a denied script', ['-@scripting'], {}],
        ['a denied INFO, which the grace period needs', ['-info'], { 'options.grace_period': 600 }],
    ] as const) {
        test(`outlasts ${cause} while the component opens, and logs one error`, async () => {
            await restrictUser(rules);
            const election = campaign(settings);
            await waitForRetries(3);
            await restrictUser([]);
            await waitFor(() => election.isLeader);
            assert.lengthOf(recorder.linesMatching(REFUSED), 1);
        });
    }

    test('outlasts a Sentinel that rejects its password', async () => {
        const sentinel = await RedisServer.start(
            ['--sentinel'],
            `sentinel monitor locks ${redis.host} ${redis.port} 1`,
        );
        await restrictUser(WRONG_PASSWORD, sentinel);
        const election = campaign({
            ...sentinel.settings,
            'options.topology': 'sentinel',
            'options.sentinel_name': 'locks',
            'sentinel_credential.username': 'app',
            'sentinel_credential.password': 'secret',
        });
        await waitForRetries(2);
        await restrictUser([], sentinel);
        await waitFor(() => election.isLeader);
    });

    test('logs a second cause too', async () => {
        await restrictUser(WRONG_PASSWORD);
        campaign();
        await waitForRetries(2);
        await restrictUser(['-@scripting']);
        await waitForRetries(3);
        const causes = recorder.linesMatching(REFUSED).map((line) => /WRONGPASS|NOPERM/.exec(line)?.[0]);
        assert.deepEqual(causes, ['WRONGPASS', 'NOPERM']);
    });

    test('logs a cause again if it returns after a follower has waited for a long time', async () => {
        let elapsed = 0;
        stubTime({ monotonicNow: () => realTime.monotonicNow() + elapsed });
        await redis.client.rpush('key', 'item');
        const lock = createObservedLock(recorder, redis.settings);
        lock.campaign('trace', 'key', () => undefined);
        await waitForRetries(2);
        await redis.client.set('key', 'another leader');
        await waitForWaiters(lock, 'key', 1);
        elapsed = 60_000;
        await redis.client.multi().del('key').rpush('key', 'item').exec();
        await waitFor(() => recorder.linesMatching(REFUSED).length, 2);
    });

    test('backs off to between half a second and a second', async () => {
        await restrictUser(['-@scripting']);
        campaign();
        await waitFor(() => retryDelays.some((delay) => delay > 500));
        assert.isAtMost(Math.max(...retryDelays), 1000);
    });

    test('ends when the candidate resigns', async () => {
        await restrictUser(WRONG_PASSWORD);
        const election = campaign();
        await waitForRetries(1);
        await election.resign();
        await election.done;
        assert.strictEqual(recorder.metric('election.active'), 0);
    });
});
