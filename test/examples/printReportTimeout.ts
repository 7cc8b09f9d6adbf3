/**
 * Preloaded into the observable service. It gives the scheduled job its default interval, skips most of the wait for
 * the first run, and prints the timeout of that run.
 */
import timers from 'node:timers/promises';
import { RedisLock } from '../../src';

delete process.env['REPORT_INTERVAL_MS'];

const sleep = timers.setTimeout;
timers.setTimeout = (_delay, value, options) => sleep(10, value, options);

Object.assign(RedisLock.prototype, {
    tryWithLock: (_context: unknown, _key: unknown, { timeout }: { timeout: number }) =>
        console.log(`The report waits for ${timeout} ms`),
});
