import { ContextResolver, type IContext } from 'pip-services4-components-node';
import { badArgument, formatValue } from './errors';
import { isPromise } from './util/isPromise';
import { respondsTo } from './util/respondsTo';

/**
 * The first argument of every call: a pip-services4 context, a trace id (as in pip-services3), or `null`.
 *
 * The context has three purposes:
 *
 * - It supplies the trace id for logs and errors.
 * - It identifies the caller to `releaseLock`.
 * - It allows nested locking. The `Lease` that you get by acquiring a lock is itself a context. If you pass that lease
 *   and ask for its keys again, the call re-enters the lock instead of waiting for it.
 */
export type LockContext = IContext | string | null | undefined;

/** Whether the context is an object, as opposed to a trace id or nothing. */
export function isContextObject(context: LockContext): context is IContext {
    // Other lock libraries take a Redis client as their first argument, so a user may pass one here. A client has a
    // `get` method too, which would send a command. Its `duplicate` method tells it from a context.
    return typeof context === 'object' && context !== null && respondsTo(context, 'get') && !('duplicate' in context);
}

/** @throws BadRequestException `BAD_ARGUMENT` */
export function validateContext(context: LockContext): void {
    if (context == null || typeof context === 'string' || isContextObject(context)) return;
    throw badArgument(
        'context',
        'must be an IContext (an object with a get method, such as Context.fromTraceId(id)), a trace id string, or null, ' +
            `but is ${formatValue(context)}. The context is the first argument, before the key.`,
    );
}

/**
 * Returns a hint for an error message, in case the caller has forgotten the context argument. For example,
 * `withLock('order:42', callback)` takes the key for a trace id and the callback for the key. The error "invalid key"
 * would be puzzling without this hint.
 */
export function omittedContextHint(context: LockContext): string {
    return typeof context === 'string' ? ' The context (or null) is the first argument: was it omitted?' : '';
}

/** Reads a value for the lock's own use. An async `get` is useless here, but its rejection must not end the process. */
export function readContext(context: IContext, key: string): unknown {
    const value: unknown = context.get(key);
    if (isPromise(value)) value.catch(() => undefined);
    return value;
}

export function traceIdOf(context: LockContext): string | undefined {
    const traceId: unknown = isContextObject(context) ? readTraceId(context) : context;
    return typeof traceId === 'string' && traceId !== '' ? traceId : undefined;
}

/**
 * Returns undefined if the trace id cannot be read. The toolkit converts the value to a string, and that throws for an
 * object that was parsed from a query such as `?trace[toString]=x`.
 */
function readTraceId(context: IContext): unknown {
    try {
        return ContextResolver.getTraceId({ get: (key: string) => readContext(context, key) });
    } catch {
        return undefined;
    }
}

/** Adapts a context for the toolkit's classes, which accept neither strings nor null. */
export function asContext(context: LockContext): IContext {
    if (isContextObject(context)) return context;
    return { get: (key: string) => (key === 'trace_id' ? traceIdOf(context) : undefined) };
}
