const SIGNIFICANT_DIGITS = 3;

/** The median of a figure's rounds, with their lower and upper quartile. */
export interface Estimate {
    readonly value: number;
    readonly low: number;
    readonly high: number;
}

export function estimate(samples: readonly number[]): Estimate {
    return { value: median(samples), low: quantile(samples, 0.25), high: quantile(samples, 0.75) };
}

/** Divides within each round, so that a change in the machine's speed between rounds cancels out. */
export function estimateRatio(dividends: readonly number[], divisors: readonly number[]): Estimate {
    return estimate(dividends.map((dividend, round) => dividend / (divisors[round] ?? NaN)));
}

/** The value below which the given fraction of the values lie. */
export function quantile(values: readonly number[], fraction: number): number {
    const index = Math.min(Math.floor(values.length * fraction), values.length - 1);
    return values.toSorted((a, b) => a - b)[index] ?? NaN;
}

export function median(values: readonly number[]): number {
    return quantile(values, 0.5);
}

export function sum(values: readonly number[]): number {
    return values.reduce((total, value) => total + value, 0);
}

/** Formats a number with thousands separators. */
export function formatNumber(value: number, significantDigits = SIGNIFICANT_DIGITS): string {
    return value.toLocaleString('en-US', { maximumSignificantDigits: significantDigits });
}
