/** Checks of clients that have recovered. Each returns its violations. */
import { PATIENCE_MS } from './Client';
import type { Client } from './Client';
import { connects } from './network';
import { all, becomesTrue, every } from './steps';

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
    if (!(await becomesTrue(() => connects.every(({ isClosed }) => isClosed), CLOSE_TIMEOUT_MS))) {
        violations.push('SOCKET-LEAK');
    }
    return violations;
}

export function checkNoCallFailed(clients: readonly Client[]): string[] {
    const [error] = clients.flatMap(({ errors }) => errors);
    return error === undefined ? [] : [`CALL-FAILED (${error})`];
}

/**
 * A healthy client connects to each Sentinel every 30 s, so a rate cannot tell that refresh from a forgotten retry loop.
 * But the refreshes leave long gaps, whereas even one such loop in one client leaves none.
 */
async function checkNoRedials(): Promise<string[]> {
    const isQuiet = (): boolean => connects.every(({ time }) => performance.now() - time > QUIET_MS);
    return (await becomesTrue(isQuiet, QUIET_TIMEOUT_MS)) ? [] : ['REDIALS'];
}
