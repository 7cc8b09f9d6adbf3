import { assert } from 'chai';
import { realTime, stubTime } from './stubTime';
import { waitFor } from './waitFor';

const OBSERVED_POLLS = 5;

/**
 * Asserts that a waiter of the current test repeatedly sleeps for exactly `interval` milliseconds. It reads the delays
 * of the lock's timers, because the number of polls in a given time would depend on the machine's speed.
 */
export async function assertPollsEvery(interval: number): Promise<void> {
    const elapsedDelays: number[] = [];
    stubTime({
        startTimer: (delay, action) =>
            realTime.startTimer(delay, () => {
                elapsedDelays.push(delay);
                action();
            }),
    });
    await waitFor(() => elapsedDelays.filter((delay) => delay === interval).length >= OBSERVED_POLLS).catch(() =>
        assert.fail(
            `Expected polls every ${interval} ms, but the delays were ${[...new Set(elapsedDelays)].join(', ')}.`,
        ),
    );
}
