/** Checks of clients that have recovered. Each returns its violations. */
import { PATIENCE_MS, type Client } from './Client';
import { connects } from './network';
import { all, becomesTrue, every } from './steps';

/** The least time for which a client keeps a working connection to a Sentinel. */
export const SENTINEL_REFRESH_MS = 20_000;
/** Longer than a connection attempt to a silent Sentinel, together with the longest backoff after it. */
const QUIET_MS = 5500;
/** A client may try a former Sentinel until its next refresh shows that nobody lists that address any more. */
const QUIET_TIMEOUT_MS = 30_000 + 2 * QUIET_MS;
const CLOSE_TIMEOUT_MS = 4000;

/** Checks that the fault has left nothing behind, and closes the clients. */
export async function checkAftermath(
    clients: readonly Client[],
    control: Client,
    { mayLoseLease = false, mayRedial = false } = {},
): Promise<string[]> {
    const violations = [];
    if (!mayRedial) violations.push(...(await checkNoRedials()));
    if (!(await every(clients, (client) => becomesTrue(() => client.isNotifiedBy(control), PATIENCE_MS)))) {
        violations.push('WAITER-NOT-NOTIFIED');
    }
    const hasKeptLeases = await every(clients, (client) => client.releaseLease());
    if (!hasKeptLeases && !mayLoseLease) violations.push('LEASE-LOST');
    await all([...clients, control], (client) => client.close());
    if (!(await becomesTrue(() => connects.every(({ closedAt }) => closedAt !== undefined), CLOSE_TIMEOUT_MS))) {
        violations.push('SOCKET-LEAK');
    }
    return violations;
}

export function checkNoCallFailed(clients: readonly Client[]): string[] {
    const [error] = clients.flatMap(({ errors }) => errors);
    return error === undefined ? [] : [`CALL-FAILED (${error})`];
}

/**
 * Checks that no client has kept dialling a healthy server since `startedAt`. With TLS, a fleet of such clients would keep
 * that server from ending the outage. The limit grows with the time that has passed, so it holds on a machine of any speed.
 *
 * @param intervalMs how often each client may replace a connection to each host, besides opening the first one
 */
export function checkDials(
    clients: readonly Client[],
    healthyHosts: readonly string[],
    startedAt: number,
    intervalMs = Infinity,
): string[] {
    const limit = clients.length * (1 + Math.floor((performance.now() - startedAt) / intervalMs));
    return healthyHosts.flatMap((host) => {
        const count = connects.filter((connect) => connect.host === host && connect.time >= startedAt).length;
        return count > limit ? [`DIALS-HEALTHY-SERVER (${count} connections to ${host}, at most ${limit})`] : [];
    });
}

/**
 * A healthy client replaces its connection to each Sentinel regularly, so a rate cannot tell that refresh from a forgotten
 * retry loop. But the connection of a refresh lasts until the next refresh, whereas a loop keeps ending young connections.
 */
async function checkNoRedials(): Promise<string[]> {
    const startedAt = performance.now();
    const isQuiet = (): boolean => {
        const earlyEnds = connects.flatMap(({ time, closedAt = Infinity }) =>
            closedAt - time < SENTINEL_REFRESH_MS ? [closedAt] : [],
        );
        return performance.now() - Math.max(startedAt, ...earlyEnds) > QUIET_MS;
    };
    return (await becomesTrue(isQuiet, QUIET_TIMEOUT_MS)) ? [] : ['REDIALS'];
}
