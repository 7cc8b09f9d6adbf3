import { assert } from 'chai';
import type { Script } from '../../src/connect/Script';
import { weightOf } from '../../src/store/holderId';
import { scriptKeysFor } from '../../src/store/redis/auxiliaryKeys';
import { ACQUIRE, RELEASE, RENEW, RENEW_ACQUIRED } from '../../src/store/redis/scripts';
import { FakeRedis } from './FakeRedis';
import { runScript, type Call } from './lua';

suite('The scripts, in an order that a simulation rarely produces', () => {
    test('a renewal that arrives after the release does not make a record outlast the retained lock', () => {
        const redis = new FakeRedis(() => Date.UTC(2030, 0) * 1000);
        const keys = scriptKeysFor('key');
        const acquiredKey = keys[4];
        const run = ({ text }: Script, scriptKeys: readonly string[], durationMs: number): unknown =>
            redis.call('eval', text, `${scriptKeys.length}`, ...scriptKeys, 'holder;owner=job', `${durationMs}`);
        run(ACQUIRE, keys, 500);
        run(RELEASE, keys, 100);
        run(RENEW_ACQUIRED, [acquiredKey], 3000);
        assert.strictEqual(redis.call('pttl', acquiredKey), 100);
    });
});

suite('With lua-replicate-commands no', () => {
    // The client ignores a failure of this script, so no simulation would notice one.
    test("a renewal extends the record of a holder's acquisition", () => {
        const redis = new FakeRedis(() => Date.UTC(2030, 0) * 1000);
        redis.call('zadd', 'acquired', '1', 'holder');
        redis.call('eval', RENEW_ACQUIRED.text, '1', 'acquired', 'holder', '3000');
        assert.strictEqual(redis.call('pttl', 'acquired'), 3000);
    });
});

suite('A script that fails halfway', () => {
    const keys = [...scriptKeysFor('key')];
    const holderWith = (weight: number): string => `host:1:1:${weight}+20;weight=${weight};at=0`;

    /** Returns a server with holders of the weights 2 and 3, and an expired holder of the weight 4. */
    function createSemaphore(): FakeRedis {
        let nowMs = Date.UTC(2030, 0);
        const redis = new FakeRedis(() => nowMs * 1000);
        for (const [weight, ttl] of [
            [2, 5000],
            [3, 5000],
            [4, 100],
        ] as const) {
            runScript((...command) => redis.call(...command), ACQUIRE.text, keys, [holderWith(weight), `${ttl}`]);
        }
        assert.strictEqual(redis.call('get', 'key'), '__redis-lock__:shared+6');
        nowMs += 200;
        return redis;
    }

    for (const [description, { text }, args] of [
        ['an acquisition', ACQUIRE, [holderWith(5), '5000']],
        ['a renewal', RENEW, [holderWith(2), '5000']],
        ['a release', RELEASE, [holderWith(2)]],
        ['a release with minHoldTime', RELEASE, [holderWith(2), '100']],
    ] as const) {
        test(`never leaves a total of extra permits that is too low, in ${description}`, () => {
            for (let failingCommand = 1, hasFailed = true; hasFailed; failingCommand += 1) {
                const redis = createSemaphore();
                let commandCount = 0;
                const call: Call = (...command) => {
                    if ((commandCount += 1) === failingCommand) throw new Error('injected failure');
                    return redis.call(...command);
                };
                try {
                    runScript(call, text, keys, [...args]);
                    hasFailed = false;
                } catch (error) {
                    assert.include((error as Error).message, 'injected failure');
                }
                const members = redis.call('zrange', scriptKeysFor('key')[2], '0', '-1') as string[];
                const extraPermits = members.reduce((sum, holderId) => sum + weightOf(holderId) - 1, 0);
                const [, total = 0] = String(redis.call('get', 'key')).split('+');
                assert.isAtLeast(Number(total), extraPermits, `if command ${failingCommand} fails`);
            }
        });
    }
});
