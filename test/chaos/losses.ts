/*
 * Decides when Redis may have lost a lock without breaking a promise. The decision rests on what happened to the
 * servers of that lock, and not on what the nemesis tried: a failover can be refused, or can happen by itself.
 */
import type { Period } from './periods';

/** What has happened to a server that holds data. */
export interface ServerEvent {
    /** Identifies the server. */
    readonly port: number;
    /** An `emptied` server has been stopped, and will restart without its data. A `synchronized` one is a replica. */
    readonly type: 'emptied' | 'promoted' | 'synchronized';
    readonly time: number;
}

/** A period in which Redis can forget a lock, or grant one that it will forget. */
export interface Loss extends Period {
    /** Why docs/guarantees.md promises nothing here. */
    readonly reason: string;
}

export const LOSS_REASONS = {
    restart: 'an empty restart without options.grace_period',
    failover: 'a failover without options.replicas',
    failoverAfterRestart:
        'condition 4: a replica copied a server that had restarted empty, and was promoted within one TTL',
    secondFailover: 'condition 4: a second failover before the replica had been in sync for one TTL',
} as const;

/**
 * Any two faults in quick succession break condition 4 of the guarantee. But only the two combinations that the page
 * lists under "What it does not cover" can lose a lock, so with protection, no others count.
 *
 * @param events those of all servers that can hold one key, in any order
 */
export function findLosses(events: readonly ServerEvent[], isProtected: boolean, ttlMs: number): Loss[] {
    const sorted = events.toSorted((a, b) => a.time - b.time);
    return sorted.flatMap((event) => {
        const { time, type } = event;
        if (type === 'emptied' && !isProtected) {
            return [{ startedAt: time, endedAt: time, reason: LOSS_REASONS.restart }];
        }
        if (type !== 'promoted') return [];
        const reason = isProtected ? findBrokenCondition(event, sorted, ttlMs) : LOSS_REASONS.failover;
        return reason === undefined ? [] : [{ startedAt: time, endedAt: findEndOfFailover(event, sorted), reason }];
    });
}

/** An empty restart of the promoted server itself does not count, because its own grace period makes that safe. */
function findBrokenCondition(
    promotion: ServerEvent,
    events: readonly ServerEvent[],
    ttlMs: number,
): string | undefined {
    const earlier = events.filter(({ time }) => time < promotion.time);
    const ofOthers = earlier.filter(({ port }) => port !== promotion.port);
    const restarts = ofOthers.filter(({ time, type }) => type === 'emptied' && promotion.time - time < ttlMs);
    const copy = earlier.findLast(({ port, type }) => port === promotion.port && type === 'synchronized');
    if (copy !== undefined && restarts.some(({ time }) => time < copy.time)) return LOSS_REASONS.failoverAfterRestart;
    const previous = ofOthers.findLast(({ type }) => type === 'promoted');
    if (previous === undefined) return undefined;
    const inSyncMs = promotion.time - timeOfCatchUp(promotion.port, previous, earlier);
    return inSyncMs < ttlMs ? LOSS_REASONS.secondFailover : undefined;
}

/** The former primary can keep granting locks until it has become a replica. */
function findEndOfFailover(promotion: ServerEvent, events: readonly ServerEvent[]): number {
    const others = events.filter(({ port }) => port !== promotion.port);
    return Math.max(promotion.time, ...others.map(({ port }) => timeOfCatchUp(port, promotion, events)));
}

/** When a server first synchronized after another one's promotion, or took over itself. Infinity if it did neither. */
function timeOfCatchUp(port: number, promotion: ServerEvent, events: readonly ServerEvent[]): number {
    const later = events.filter((event) => event.port === port && event.time >= promotion.time);
    return later.find(({ type }) => type !== 'emptied')?.time ?? Infinity;
}
