import { AsyncLocalStorage } from 'node:async_hooks';

/**
 * Runs an action in the async context in which this package was loaded, instead of the caller's.
 *
 * A socket or a timer inherits the async context of the code that creates it, and passes it on to everything that it
 * triggers. A lock client creates most of them on demand, during some request, and then shares them among all requests.
 * If they kept that context, the warnings and abort listeners of other requests would run as the first one: with its
 * tenant in the log, and with their spans in its finished trace.
 *
 * Use it to start anything that several calls share. A caller that awaits the result continues in its own context.
 */
export const outsideCallerContext: <T>(action: () => T) => T = AsyncLocalStorage.snapshot();
