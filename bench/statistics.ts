const SIGNIFICANT_DIGITS = 3;

/** A figure, with the lowest and the highest value that it had in a round. */
export interface Estimate {
    readonly value: number;
    readonly low: number;
    readonly high: number;
}

export function estimate(samples: readonly number[]): Estimate {
    return { value: median(samples), low: Math.min(...samples), high: Math.max(...samples) };
}

/**
 * Divides one median by another. The range is that of the ratios within each round, which always contains the result.
 * The samples are first rounded as they are printed, so that a reader who divides the printed figures gets the same.
 */
export function estimateRatio(dividends: readonly number[], divisors: readonly number[]): Estimate {
    const divide = (dividend: number, divisor = NaN): number => roundFigure(dividend) / roundFigure(divisor);
    const ratios = dividends.map((dividend, round) => divide(dividend, divisors[round]));
    return { ...estimate(ratios), value: divide(median(dividends), median(divisors)) };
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

function roundFigure(value: number): number {
    return Number(formatNumber(value).replaceAll(',', ''));
}
