import * as time from '../../src/util/time';
import { afterTest } from './hooks';
import { isInCurrentTest } from './testScope';

/** The unstubbed clocks and timers. */
export const realTime = { ...time };

/**
 * Replaces clocks or timers that the lock uses, until the test ends. Fake timer libraries cannot reach them. Code that
 * the current test has not started keeps the real ones.
 */
export function stubTime(stubs: Partial<typeof time>): void {
    const timeModule: object = time;
    for (const name of Object.keys(stubs) as (keyof typeof time)[]) {
        Object.defineProperty(timeModule, name, { get: () => (isInCurrentTest() ? stubs : realTime)[name] });
    }
    afterTest(() => Object.defineProperties(timeModule, Object.getOwnPropertyDescriptors(realTime)));
}
