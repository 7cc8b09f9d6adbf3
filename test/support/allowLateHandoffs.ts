import { assert } from 'chai';
import { defineScript, type Script } from '../../src/connect/Script';
import { RESERVATION_TTL_MS } from '../../src/store/LockStore';
import { ACQUIRE, RELEASE, STANDBY_TTL_MS } from '../../src/store/redis/scripts';
import { afterTest } from './hooks';
import type { RedisServer } from './RedisServer';
import { realTime, stubTime } from './stubTime';

const HOUR_MS = 3_600_000;

/**
 * Lets a lock take any time to pass from one waiter to the next, until the test ends. A test that counts the waiters'
 * scripts needs this, because a stall of the machine otherwise adds polls in three ways:
 *
 * - Redis forgets the standby after {@link STANDBY_TTL_MS}, so that waiter has to claim a reservation.
 * - A reservation expires after {@link RESERVATION_TTL_MS}, so its client's waiters have to join the queue again.
 * - The client confirms a handoff that arrives long after its poll.
 *
 * The server's clock cannot be stopped, so the scripts get longer TTLs instead. The client's clocks stand still.
 */
export async function allowLateHandoffs(redis: RedisServer): Promise<void> {
    const [monotonic, wallClock] = [realTime.monotonicNow(), realTime.wallClockNow()];
    stubTime({ monotonicNow: () => monotonic, wallClockNow: () => wallClock });
    const [acquire, release] = [{ ...ACQUIRE }, { ...RELEASE }];
    afterTest(() => {
        Object.assign(ACQUIRE, acquire);
        Object.assign(RELEASE, release);
    });
    editScript(ACQUIRE, `'px', ${STANDBY_TTL_MS})`, `'px', ${HOUR_MS})`);
    for (const script of [ACQUIRE, RELEASE]) {
        editScript(script, `RESERVATION_TTL_MS = ${RESERVATION_TTL_MS}`, `RESERVATION_TTL_MS = ${HOUR_MS}`);
        await redis.client.script('LOAD', script.text);
    }
}

function editScript(script: Script, original: string, replacement: string): void {
    assert.include(script.text, original);
    Object.assign(script, defineScript(script.text.replace(original, replacement)));
}
