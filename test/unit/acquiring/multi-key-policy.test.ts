import { assert } from 'chai';
import { MultiKeyPolicy, NO_LIMITS } from '../../../src/acquire/MultiKeyPolicy';

/**
 * Follows a policy on a virtual clock, beside one worker per key that holds its key again and again. The call is the
 * only waiter, so it gets a key at the end of the current hold, and the worker begins a new hold when the call yields.
 *
 * @param firstReleases for each key, when the hold ends that is in progress at time 0
 * @returns the time at which the call has all keys
 */
function timeUntilServed(holdTime: number, firstReleases: Record<string, number>): number {
    const nextRelease = new Map(Object.entries(firstReleases));
    const policy = new MultiKeyPolicy([...nextRelease.keys()]);
    let now = 0;
    for (;;) {
        const heldKeys: string[] = [];
        for (const key of policy.keysInOrder) {
            let releaseTime = nextRelease.get(key) ?? 0;
            while (releaseTime < now) releaseTime += holdTime;
            const { until } = policy.limitsFor(key, now);
            now = Math.max(now, Math.min(releaseTime, until));
            if (now < releaseTime) {
                policy.onTimeLimit(key);
                break;
            }
            heldKeys.push(key);
        }
        if (heldKeys.length === nextRelease.size) return now;
        for (const key of heldKeys) nextRelease.set(key, now + holdTime);
    }
}

suite('MultiKeyPolicy', () => {
    let policy: MultiKeyPolicy;

    setup(() => {
        policy = new MultiKeyPolicy(['c', 'a', 'b']);
    });

    function patienceFor(key: string): number {
        return policy.limitsFor(key, 0).until;
    }

    test('begins with the keys in sorted order', () => {
        assert.deepEqual(policy.keysInOrder, ['a', 'b', 'c']);
    });

    test('starts over with the key to which it has yielded, and keeps the others sorted', () => {
        policy.yieldTo('c');
        assert.deepEqual(policy.keysInOrder, ['c', 'a', 'b']);
    });

    test('waits for the first key without limits', () => {
        assert.deepEqual(policy.limitsFor('a', 500), NO_LIMITS);
        policy.yieldTo('c');
        assert.deepEqual(policy.limitsFor('c', 500), NO_LIMITS);
    });

    test('at first waits for a further key for 100 ms', () => {
        assert.strictEqual(policy.limitsFor('b', 500).until, 600);
    });

    test('waits behind others for a further key only after it has yielded', () => {
        policy.yieldTo('a');
        assert.isFalse(policy.limitsFor('c', 0).waitsBehindOthers, 'a new attempt with the same first key');
        policy.yieldTo('b');
        assert.isTrue(policy.limitsFor('c', 0).waitsBehindOthers);
    });

    test('never waits through a failure for a further key', () => {
        assert.isFalse(policy.limitsFor('b', 0).waitsThroughFailures);
        policy.onTimeLimit('b');
        assert.isFalse(policy.limitsFor('c', 100).waitsThroughFailures);
    });

    test('does not grow more patient by yielding early', () => {
        policy.yieldTo('b');
        assert.strictEqual(patienceFor('c'), 100);
    });

    test('grows 1.5 to 2 times more patient when the patience runs out, by a factor that differs between calls', () => {
        const patiences = Array.from({ length: 100 }, () => {
            policy = new MultiKeyPolicy(['a', 'b', 'c']);
            policy.onTimeLimit('b');
            return patienceFor('c');
        });
        assert.isAtLeast(Math.min(...patiences), 150);
        assert.isAtMost(Math.max(...patiences), 200);
        assert.isAbove(new Set(patiences).size, 1);
    });

    test('grows three times faster from the third time that the patience runs out', () => {
        policy = new MultiKeyPolicy(['a', 'b', 'c', 'd', 'e', 'f']);
        for (const [key, factor] of Object.entries({ b: 1, c: 1, d: 3, e: 3 })) {
            const before = patienceFor('f');
            policy.onTimeLimit(key);
            assert.closeTo(patienceFor('f') / before, 1.75 * factor, 0.25 * factor, key);
        }
    });

    test('waits for a key out of the sorted order only after the patience has run out twice', () => {
        policy.onTimeLimit('b');
        assert.isBelow(patienceFor('a'), 0);
        policy.onTimeLimit('c');
        assert.isAbove(patienceFor('a'), 0);
    });

    test('does not count a single request out of order as patience that has run out', () => {
        policy.onTimeLimit('b');
        const patience = patienceFor('c');
        policy.onTimeLimit('a');
        assert.strictEqual(patienceFor('c'), patience);
        policy.yieldTo('b');
        assert.isBelow(patienceFor('a'), 0);
    });

    test('obtains two keys within seven holds of 8 s, however they are staggered', () => {
        for (let a = 1; a < 8000; a += 200) {
            for (let b = 2; b < 8000; b += 200) {
                assert.isBelow(timeUntilServed(8000, { a, b }), 7 * 8000, `first releases: ${a}, ${b}`);
            }
        }
    });
});
