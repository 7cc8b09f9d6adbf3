import type { Access } from './Warehouse';

export interface Update extends Access {
    /** When the customer sent the order that made this access. */
    readonly orderedAt: number;
}

/** Counts the updates that began while another one was in progress. */
export function countOverlaps(updates: readonly Update[]): number {
    return updates.filter(({ from }) => inProgressAt(from, updates).length > 0).length;
}

/**
 * Tests whether updates have overlapped, but each time only after one of the two orders had been running for a whole
 * TTL. That order may have stalled until its lock expired, so such an overlap can occur although the lock works.
 */
export function canStallsExplainOverlaps(updates: readonly Update[], lockTtl: number): boolean {
    const orderAges = updates.flatMap(({ from, orderedAt }) =>
        inProgressAt(from, updates).map((other) => from - Math.min(orderedAt, other.orderedAt)),
    );
    return orderAges.length > 0 && orderAges.every((age) => age >= lockTtl);
}

function inProgressAt(time: number, updates: readonly Update[]): Update[] {
    return updates.filter(({ from, to = Infinity }) => from < time && time < to);
}
