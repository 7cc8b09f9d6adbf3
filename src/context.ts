import { ContextResolver } from 'pip-services4-components-node';
import type { IContext } from 'pip-services4-components-node';
import { badArgument, formatValue } from './errors';

/**
 * The first argument of every call: a pip-services4 context, a trace id (as in pip-services3), or `null`.
 *
 * It supplies the trace id for logs and errors and identifies the caller to `releaseLock`. Passing a lease as the
 * context makes a call reentrant.
 */
export type LockContext = IContext | string | null | undefined;

/** Whether the context is an object, as opposed to a trace id or nothing. */
export function isContextObject(context: LockContext): context is IContext {
    // A Redis client, which other lock libraries take first, has a `get` method too. Calling it would send commands.
    return typeof context === 'object' && typeof context?.get === 'function' && !('duplicate' in context);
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

/** Ends the message about a later argument. A string as the context may be the key of a call that omits the context. */
export function omittedContextHint(context: LockContext): string {
    return typeof context === 'string' ? ' The context (or null) is the first argument: was it omitted?' : '';
}

export function traceIdOf(context: LockContext): string | undefined {
    const traceId: unknown = isContextObject(context) ? readTraceId(context) : context;
    return typeof traceId === 'string' && traceId !== '' ? traceId : undefined;
}

/** The toolkit converts the value to a string, which throws for an object from a query such as `?trace[toString]=x`. */
function readTraceId(context: IContext): unknown {
    try {
        return ContextResolver.getTraceId(context);
    } catch {
        return undefined;
    }
}

/** Adapts a context for the toolkit's classes, which accept neither strings nor null. */
export function asContext(context: LockContext): IContext {
    if (isContextObject(context)) return context;
    return { get: (key: string) => (key === 'trace_id' ? traceIdOf(context) : undefined) };
}
