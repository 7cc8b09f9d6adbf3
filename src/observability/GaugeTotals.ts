import type { GaugeEvent, GaugeName } from './LockEvent';

/** Combines the gauges of the lock clients that report to one place. Otherwise each would overwrite the others' values. */
export class GaugeTotals {
    /** The latest event of each client whose value is not 0. */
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
        // Candidates for the same key need only one leader between them.
        if (name === 'election.active') return new Set(shares.flatMap(({ keys }) => keys)).size;
        return shares.reduce((sum, { value }) => sum + value, 0);
    }
}
