/* Checks the number and order of arguments. Users of other lock libraries are used to different signatures. */
import { traceIdOf, validateContext, type LockContext } from '../context';
import { badArgument, formatValue, withTraceId } from '../errors';
import { normalizeKeys, type LockKeys } from '../keys';
import type { AcquireOptions } from './AcquireOptions';

/** The arguments after the keys of a method that takes a callback. */
export type CallbackArgs<Callback> = [Callback] | [AcquireOptions | undefined, Callback];

/**
 * Turns the arguments `(callback)` or `(options, callback)` into the pair `[options, callback]`. Omitted options become
 * `{}`.
 *
 * @throws BadRequestException `BAD_ARGUMENT` if the callback is not a function, or is not the last argument
 */
export function parseCallbackArgs<Callback>(
    method: 'withLock' | 'tryWithLock' | 'campaign',
    context: LockContext,
    keys: LockKeys,
    args: CallbackArgs<Callback>,
): [AcquireOptions, Callback] {
    try {
        const [options = {}, callback] = args.length === 1 ? [{}, args[0]] : args;
        if (typeof callback === 'function') {
            rejectSurplusArgument(method, args.at(2));
            return [options, callback];
        }
        // The caller may have omitted the context or the keys, so that the callback has taken their place. Check those
        // arguments first, because their errors say what is missing.
        validateContext(context);
        normalizeKeys(context, keys);
        const name = method === 'campaign' ? 'onElected' : 'callback';
        if (typeof options === 'function') {
            throw badArgument(name, 'must be the last argument. Put the options before it.');
        }
        throw badArgument(name, `must be a function, and the last argument, but is ${formatValue(callback)}.`);
    } catch (error) {
        throw withTraceId(error, traceIdOf(context));
    }
}

/**
 * Rejects an argument that follows the last one of a method. It is typically a timeout, an options object or a callback
 * that the caller relies on. The message does not repeat it, because it can be a secret.
 *
 * @throws BadRequestException `BAD_ARGUMENT`
 */
export function rejectSurplusArgument(method: string, surplus: unknown): void {
    if (surplus === undefined) return;
    const hint = typeof surplus === 'function' ? ' To run a callback under a lock, pass one callback to withLock.' : '';
    throw badArgument(
        method,
        `was called with too many arguments, and would ignore one of type ${typeof surplus}.${hint}`,
    );
}

/**
 * Rejects `open('redis://…')`. The URI would be taken for a trace id, and appear in logs and errors with its password.
 *
 * @throws BadRequestException `BAD_ARGUMENT`
 */
export function rejectUriAsContext(context: LockContext): void {
    if (typeof context !== 'string' || !/^(redis|valkey)s?:\/\//i.test(context)) return;
    throw badArgument('context', 'must not be a URI. Pass the URI to the constructor, and call open(null).');
}
