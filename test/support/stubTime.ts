import * as time from '../../src/util/time';
import { afterTest } from './hooks';

/** The unstubbed clocks and timers. */
export const realTime = { ...time };

/** Replaces clocks or timers that the lock uses, until the test ends. Fake timer libraries cannot reach them. */
export function stubTime(stubs: Partial<typeof time>): void {
    const timeModule: object = time;
    Object.assign(timeModule, stubs);
    afterTest(() => Object.assign(timeModule, realTime));
}
