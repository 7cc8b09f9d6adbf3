import type { GaugeEvent, GaugeName } from './LockEvent';

/**
 * Combines the gauges of several lock clients that report to the same destination. Without it, each client would
 * overwrite the values of the others.
 */
export class GaugeTotals {
    /** For each gauge, the latest event of each client. Clients whose value is 0 are left out. */
    readonly #shares = new Map<GaugeName, Map<symbol, GaugeEvent>>();

    update(event: GaugeEvent): void {
        const shares = this.#shares.get(event.name) ?? new Map<symbol, GaugeEvent>();
        this.#shares.set(event.name, shares);
        if (event.value === 0) shares.delete(event.client);
        else shares.set(event.client, event);
    }

    totalOf(name: GaugeName): number {
        const shares = [...(this.#shares.get(name)?.values() ?? [])];
        if (name === 'lease.oldest_age') return Math.max(0, ...shares.map(({ value }) => value));
        // This gauge counts the keys that should have a leader. If two clients are candidates for the same key, that
        // key must count once, so the clients' values cannot simply be added up.
        if (name === 'election.active') return new Set(shares.flatMap(({ keys }) => keys)).size;
        return shares.reduce((sum, { value }) => sum + value, 0);
    }
}
