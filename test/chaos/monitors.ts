/** Records the delays that are not the lock's fault, so that the checker needs no margin for a slow machine. */
import { setTimeout as sleep } from 'node:timers/promises';
import { clock } from '../support/clock';
import type { HistoryWriter } from './history';

const STALL_CHECK_INTERVAL_MS = 20;
/** Except during a recorded stall, every process runs at least this often. */
export const ROUND_MS = 40;
const HEALTH_CHECK_INTERVAL_MS = 200;

/**
 * Records the stalls of this process until the signal aborts.
 *
 * @param probe a request to another process, whose stalls are then recorded too. These can affect every worker.
 */
export async function recordStalls(
    history: HistoryWriter,
    signal: AbortSignal,
    probe?: () => Promise<unknown>,
): Promise<void> {
    const pid = probe === undefined ? process.pid : undefined;
    for (let since = clock(); !signal.aborted;) {
        await sleep(STALL_CHECK_INTERVAL_MS);
        await probe?.().catch(() => undefined);
        const now = clock();
        if (now - since > ROUND_MS) history.record({ type: 'stall', since, pid }, now);
        since = now;
    }
}

/** Records when the deployment is unhealthy, until the signal aborts. A slow machine can cause a failover by itself. */
export async function recordHealth(
    history: HistoryWriter,
    signal: AbortSignal,
    isHealthy: () => Promise<boolean>,
): Promise<void> {
    for (let since = clock(); !signal.aborted; since = clock()) {
        await sleep(HEALTH_CHECK_INTERVAL_MS);
        if (!(await isHealthy().catch(() => false))) history.record({ type: 'unhealthy', since });
    }
}
