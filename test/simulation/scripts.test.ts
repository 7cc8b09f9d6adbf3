import { assert } from 'chai';
import type { Script } from '../../src/connect/Script';
import { scriptKeysFor } from '../../src/store/redis/auxiliaryKeys';
import { ACQUIRE, RELEASE, RENEW_ACQUIRED } from '../../src/store/redis/scripts';
import { FakeRedis } from './FakeRedis';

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
