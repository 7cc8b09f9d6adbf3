/* Finds out which primary of a Cluster serves which keys. */
import { Command } from 'ioredis';
import { waitAtMost } from '../../util/time';
import { clusterAddressOf } from './RedisClient';
import type { ClusterClient } from './RedisClient';

/** Identifies the primary of each hash slot. */
type SlotOwners = (string | undefined)[];

type SlotRange = [first: number, last: number, primary: [host: string, port: number, id: string]];

const SLOT_COUNT = 16_384;

/**
 * To find a key in a given hash slot, `KeyFinder` tries the hash tags `{0}`, `{1}` and so on, up to this limit. The
 * first 110,000 tags reach every slot. The limit is higher because a `{` in the key prefix changes the text that Redis
 * hashes, and more tries may then be needed.
 */
const MAX_HASH_TAG = 300_000;

export function hashSlotOf(key: string): number {
    return new Command('get', [key]).getSlot() ?? 0;
}

/**
 * Returns the primary of each slot according to the client's cached slot map. The map can be out of date, because the
 * client learns of a resharding only when one of its requests is redirected.
 */
export function slotOwners(cluster: ClusterClient): SlotOwners {
    return cluster.slots.map((addresses) => addresses?.[0]);
}

/**
 * Whether the slot map names a primary that is missing from `cluster.nodes()`. ioredis removes a node from that list
 * when its connection closes, and adds it again only after a refresh of the slot map or a redirection.
 */
export function hasForgottenPrimary(cluster: ClusterClient): boolean {
    const listed = new Set(cluster.nodes('master').map(clusterAddressOf));
    return slotOwners(cluster).some((owner) => owner !== undefined && !listed.has(owner));
}

/**
 * Asks a node for the current primary of each slot. Falls back on {@link slotOwners} if the node knows no slots, or
 * does not reply within `limit` milliseconds.
 */
export async function readSlotOwners(cluster: ClusterClient, limit: number): Promise<SlotOwners> {
    // Let a connection attempt finish first. Until then, the client may have no cached slot map, which we need as the
    // fallback if CLUSTER SLOTS fails.
    if (cluster.status === 'connecting') await new Promise((resolve) => cluster.delayUntilReady(resolve));
    const ranges = await waitAtMost(cluster.call('cluster', 'slots'), limit).catch(() => undefined);
    if (!Array.isArray(ranges) || ranges.length === 0) return slotOwners(cluster);
    const owners: SlotOwners = Array.from({ length: SLOT_COUNT });
    for (const [first, last, [, , id]] of ranges as SlotRange[]) owners.fill(id, first, last + 1);
    return owners;
}

/**
 * Finds a key for each primary by trying one hash tag after another. The search is slow if a primary has few slots, so
 * the tags are remembered for the next call.
 */
export class KeyFinder {
    #tags: readonly number[] = [];

    /**
     * Returns keys of the form `stem:{number}`, chosen so that each primary in `owners` serves exactly one of them.
     *
     * If some hash slots have no primary, one more key falls into such a slot. If `owners` is empty, as outside a
     * Cluster, the result is a single key.
     */
    find(stem: string, owners: SlotOwners): string[] {
        const keyFor = (tag: number): string => `${stem}:{${tag}}`;
        const missing = new Set(owners.length === 0 ? [undefined] : owners);
        const isNeeded = (tag: number): boolean => missing.delete(owners[hashSlotOf(keyFor(tag))]);
        const tags = this.#tags.filter(isNeeded);
        for (let tag = 0; missing.size > 0 && tag < MAX_HASH_TAG; tag++) if (isNeeded(tag)) tags.push(tag);
        this.#tags = tags;
        return tags.map(keyFor);
    }
}
