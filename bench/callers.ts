/* Closed-loop callers: each takes a lock, holds it for a while, releases it and requests it again. */
import { setTimeout as sleep } from 'node:timers/promises';
import { Redis } from 'ioredis';
import { BARE_POLL_INTERVAL_MS, type Release } from './adapters';

/** Callers start at random within this time. If they started together, they would also poll together. */
const START_SPREAD_MS = BARE_POLL_INTERVAL_MS;

/** The time from starting the callers to the beginning of the measured window. */
export const LEAD_IN_MS = 2 * START_SPREAD_MS;

export interface CallerLog {
    /** The number of grants within the window. */
    readonly grants: number;
    /** In ms. Includes the wait in progress when the window ends, or a caller that starves would leave no trace. */
    readonly waits: readonly number[];
}

export async function runCaller(acquire: () => Promise<Release>, workMs: number, windowMs: number): Promise<CallerLog> {
    const beginsAt = performance.now() + LEAD_IN_MS;
    const endsAt = beginsAt + windowMs;
    const waits: number[] = [];
    let grants = 0;
    await sleep(Math.random() * START_SPREAD_MS);
    while (performance.now() < endsAt) {
        const requestedAt = performance.now();
        const release = await acquire();
        const grantedAt = performance.now();
        if (grantedAt >= beginsAt) waits.push(grantedAt - requestedAt);
        if (grantedAt >= beginsAt && grantedAt < endsAt) grants += 1;
        if (workMs > 0) await sleep(workMs);
        await release();
    }
    return { grants, waits };
}

/**
 * Counts the commands that this process sends within the window of the callers that start now. The server's own
 * statistics cannot tell them from the commands that scripts run.
 *
 * @param ignored connections that do not belong to a lock client
 */
export async function countCommands(windowMs: number, ignored: readonly Redis[] = []): Promise<number> {
    await sleep(LEAD_IN_MS);
    // oxlint-disable-next-line typescript/unbound-method -- it is applied to the right receiver below
    const { sendCommand } = Redis.prototype;
    let count = 0;
    Redis.prototype.sendCommand = function (...args) {
        if (!ignored.includes(this)) count += 1;
        return sendCommand.apply(this, args);
    };
    await sleep(windowMs);
    Redis.prototype.sendCommand = sendCommand;
    return count;
}
