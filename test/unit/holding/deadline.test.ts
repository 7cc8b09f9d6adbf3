import { assert } from 'chai';
import { currentInstant, Deadline } from '../../../src/lease/Deadline';
import { stubTime } from '../../support/stubTime';

const TTL_MS = 10_000;
/** The TTL, less 1% for clock drift and 2 ms for the resolution of expiry times in Redis. */
const VALIDITY_MS = 9898;

suite('Deadline', () => {
    let monotonic: number;
    let wallClock: number;
    let deadline: Deadline;

    setup(() => {
        monotonic = 1000;
        wallClock = 1_767_225_600_000;
        stubTime({ monotonicNow: () => monotonic, wallClockNow: () => wallClock });
        deadline = new Deadline();
    });

    function advance(durationMs: number): void {
        monotonic += durationMs;
        wallClock += durationMs;
    }

    test('starts out expired', () => {
        assert.strictEqual(deadline.remaining(), 0);
    });

    test('counts from when the request was sent, and allows for clock drift', () => {
        const sentAt = currentInstant();
        advance(3000);
        deadline.extend(sentAt, TTL_MS);
        assert.strictEqual(deadline.remaining(), VALIDITY_MS - 3000);
    });

    test('is not shortened by a smaller TTL', () => {
        deadline.extend(currentInstant(), TTL_MS);
        deadline.extend(currentInstant(), 100);
        assert.strictEqual(deadline.remaining(), VALIDITY_MS);
    });

    test('is not shortened by a reply that arrives out of order', () => {
        const earlier = currentInstant();
        advance(3000);
        deadline.extend(currentInstant(), TTL_MS);
        deadline.extend(earlier, TTL_MS);
        assert.strictEqual(deadline.remaining(), VALIDITY_MS);
    });

    test('gains no time from a short renewal after the wall clock was set back', () => {
        deadline.extend(currentInstant(), TTL_MS);
        wallClock -= 3_600_000;
        deadline.extend(currentInstant(), 100);
        assert.strictEqual(deadline.remaining(), VALIDITY_MS);
    });

    test('passes while the monotonic clock is suspended', () => {
        deadline.extend(currentInstant(), TTL_MS);
        wallClock += TTL_MS;
        assert.strictEqual(deadline.remaining(), 0);
    });

    test('passes even if the wall clock is set back', () => {
        deadline.extend(currentInstant(), TTL_MS);
        advance(TTL_MS);
        wallClock -= 3_600_000;
        assert.strictEqual(deadline.remaining(), 0);
    });
});
