/** Checks the server settings that docs/topologies.md advises, on servers that are otherwise stock. */
import assert from 'node:assert';
import { setTimeout as sleep } from 'node:timers/promises';
import { DEFAULTS } from '../../src/config/settings';
import { read } from '../docs/pages';
import type { Client } from './Client';
import { guardKeys } from './keys';
import type { Server } from './Server';
import { all } from './steps';

const RENEWAL_INTERVAL_MS = DEFAULTS.ttl / 3;
/** How long before the first client's renewal the primary crashes. That is about the worst moment for its leases. */
const CRASH_LEAD_MS = 300;

/** Returns the lines of the page's block for a topology. */
export function advisedSettings(topology: 'Sentinel' | 'Cluster'): string[] {
    const sections = read('docs/topologies.md').split('\n### ');
    const section = sections.find((text) => text.startsWith(`Server settings for ${topology}\n`));
    const block = section?.match(/^```conf\n([^]*?)^```/m)?.[1] ?? assert.fail(`There is no block for ${topology}.`);
    return block.split('\n');
}

/** Kills the primary while each client is a holder and a leader there, and returns the violations after one TTL. */
export async function crashUnderLeases(primary: Server, clients: readonly Client[]): Promise<string[]> {
    const [leases] = await Promise.all([
        // The clients start one after another, so that the crash hits each at another time between two renewals.
        all(clients, async (client, index) => {
            await sleep((index * RENEWAL_INTERVAL_MS) / clients.length);
            return client.holdAndLead();
        }),
        sleep(RENEWAL_INTERVAL_MS - CRASH_LEAD_MS),
    ]);
    await primary.kill();
    await sleep(DEFAULTS.ttl);
    return (['holder', 'leader'] as const).flatMap((role) => {
        const lost = leases.filter((ofClient) => !ofClient[role].isHeld());
        return lost.length === 0 ? [] : [`LEASE-LOST (${lost.length} of ${leases.length} ${role}s)`];
    });
}

/** Returns a violation if a promoted replica lacks guard keys, and restores them for the remaining checks. */
export async function checkGuardsSurvived(promoted: Server, tag: string): Promise<string[]> {
    const keys = guardKeys(tag);
    const lostCount = keys.length - (await promoted.client.exists(keys));
    if (lostCount === 0) return [];
    await promoted.holdGuards(tag);
    return [`HELD-KEYS-FREE (${lostCount} of ${keys.length} on the new primary)`];
}
