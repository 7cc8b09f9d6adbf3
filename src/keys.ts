import { badArgument } from './errors';

/** One lock key, or several that are acquired together: all or none. */
export type LockKeys = string | readonly string[];

/** Appears in the name of every auxiliary Redis key, and therefore in no lock key. */
export const RESERVED_MARKER = '__redis-lock__';

/** @throws BadRequestException `BAD_ARGUMENT` */
export function validateKey(key: string, argumentName = 'key'): void {
    if (typeof key !== 'string' || key === '') {
        throw badArgument(argumentName, 'must be a non-empty string. The context (or null) is the first argument.');
    }
    if (key.includes(RESERVED_MARKER)) {
        throw badArgument(argumentName, `${JSON.stringify(key)} must not contain the reserved "${RESERVED_MARKER}".`);
    }
}

/**
 * Validates the keys and removes duplicates, preserving their order.
 *
 * @throws BadRequestException `BAD_ARGUMENT`
 */
export function normalizeKeys(keys: LockKeys): readonly string[] {
    const distinct = Array.isArray(keys) ? [...new Set<string>(keys)] : [keys as string];
    if (distinct.length === 0) throw badArgument('key', 'must not be an empty array.');
    for (const key of distinct) validateKey(key);
    return distinct;
}
