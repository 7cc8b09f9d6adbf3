import { omittedContextHint, type LockContext } from './context';
import { badArgument, formatKeys, formatValue } from './errors';
import { isNonEmpty, type NonEmptyArray } from './util/NonEmptyArray';

/** One lock key, or several that are acquired together: all or none. */
export type LockKeys = string | readonly string[];

/** Part of the name of every Redis key that the package creates for itself. A lock key must not contain it. */
export const RESERVED_MARKER = '__redis-lock__';

/**
 * Keys are limited because they can come from user input. Each script call sends its key several times over the
 * connection that all calls share, and the client remembers the keys of its recent releases. Keys of several megabytes
 * would therefore delay other locks and exhaust the memory.
 */
const MAX_KEY_LENGTH = 65_536;

/** The error text for a string that contains an unpaired surrogate. It follows the name of the argument. */
export const UNPAIRED_SURROGATE =
    'must not contain half of a surrogate pair. This can happen when a string is cut inside an emoji.';

/**
 * Whether a string contains half of a surrogate pair, which UTF-8 cannot encode. Redis would receive a replacement
 * character instead, so two different keys could become the same key.
 */
export function hasUnpairedSurrogate(text: string): boolean {
    return /\p{Surrogate}/u.test(text);
}

/** @throws BadRequestException `BAD_ARGUMENT` */
export function validateKey(context: LockContext, key: string, argumentName = 'key'): void {
    if (typeof key !== 'string' || key === '') {
        const hint = key === '' ? '' : omittedContextHint(context);
        throw badArgument(argumentName, `must be a non-empty string, but is ${formatValue(key)}.${hint}`);
    }
    if (key.length > MAX_KEY_LENGTH) {
        throw badArgument(argumentName, `must have at most ${MAX_KEY_LENGTH} characters, but has ${key.length}.`);
    }
    if (key.includes(RESERVED_MARKER)) {
        throw badArgument(argumentName, `${formatKeys([key])} must not contain the reserved "${RESERVED_MARKER}".`);
    }
    if (hasUnpairedSurrogate(key)) throw badArgument(argumentName, `${formatKeys([key])} ${UNPAIRED_SURROGATE}`);
}

/**
 * Rejects a key such as `order:${order}` or `order:${getId()}`. It would be the same for every order, and would not
 * exclude the callers that build the key correctly.
 *
 * @throws BadRequestException `BAD_ARGUMENT`
 */
export function rejectStringifiedObject(key: string): void {
    if (!/\[object (Object|Promise)\]/.test(key)) return;
    const text = 'was built from an object or a Promise. Build it from an id, and await that id if necessary.';
    throw badArgument('key', `${formatKeys([key])} ${text}`);
}

/**
 * Validates the keys and removes duplicates, preserving their order.
 *
 * @throws BadRequestException `BAD_ARGUMENT`
 */
export function normalizeKeys(context: LockContext, keys: LockKeys): NonEmptyArray<string> {
    const distinct = Array.isArray(keys) ? [...new Set<string>(keys)] : [keys as string];
    if (!isNonEmpty(distinct)) throw badArgument('key', 'must not be an empty array.');
    for (const key of distinct) validateKey(context, key);
    return distinct;
}
