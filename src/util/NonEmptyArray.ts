/** An array that has a first element, such as the keys of a call or of a script. */
export type NonEmptyArray<T> = readonly [T, ...T[]];

export function isNonEmpty<T>(array: readonly T[]): array is NonEmptyArray<T> {
    return array.length > 0;
}
