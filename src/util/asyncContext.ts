import { AsyncLocalStorage } from 'node:async_hooks';

/**
 * Runs an action in the async context in which this package was loaded, instead of the caller's.
 *
 * A socket or a timer inherits the async context of the code that creates it, and passes that context on to every
 * callback that it triggers. A lock client creates most of its sockets and timers on demand, while serving one request,
 * and then shares them among all requests. Without this function, the warnings and abort listeners of later requests
 * would run in the context of that first request. For example, they would log its tenant, and add spans to its trace.
 *
 * Use this function to start anything that several calls share. A caller that awaits the result continues in its own
 * context.
 */
export const outsideCallerContext: <T>(action: () => T) => T = AsyncLocalStorage.snapshot();
