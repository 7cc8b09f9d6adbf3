/** A span of time. Times are those of `clock()`. */
export interface Period {
    readonly startedAt: number;
    readonly endedAt: number;
}

export function intersects(a: Period, b: Period): boolean {
    return a.startedAt < b.endedAt && b.startedAt < a.endedAt;
}

/** Returns the parts of the periods that lie within the bounds. */
export function clip(periods: readonly Period[], bounds: Period): Period[] {
    return periods
        .filter((period) => intersects(period, bounds))
        .map(({ endedAt, startedAt }) => ({
            startedAt: Math.max(startedAt, bounds.startedAt),
            endedAt: Math.min(endedAt, bounds.endedAt),
        }));
}

/** Returns the parts of the bounds that none of the periods covers, in order. */
export function gaps(periods: readonly Period[], bounds: Period): Period[] {
    const result: Period[] = [];
    let coveredUntil = bounds.startedAt;
    for (const { endedAt, startedAt } of clip(periods, bounds).sort((a, b) => a.startedAt - b.startedAt)) {
        if (startedAt > coveredUntil) result.push({ startedAt: coveredUntil, endedAt: startedAt });
        coveredUntil = Math.max(coveredUntil, endedAt);
    }
    if (coveredUntil < bounds.endedAt) result.push({ startedAt: coveredUntil, endedAt: bounds.endedAt });
    return result;
}

/** Overlapping periods each count in full. */
export function totalMs(periods: readonly Period[]): number {
    return periods.reduce((sum, { endedAt, startedAt }) => sum + endedAt - startedAt, 0);
}
