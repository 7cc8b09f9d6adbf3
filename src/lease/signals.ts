import { setMaxListeners } from 'node:events';

interface AbortDispatcher {
    readonly callbacks: Set<() => void>;
    /** The one listener that is registered on the signal. */
    readonly listener: () => void;
}

const dispatchers = new WeakMap<AbortSignal, AbortDispatcher>();

/**
 * Calls back when the signal aborts. All callbacks for a signal share one listener, because `addEventListener` scans
 * the existing ones, and thousands of calls may share a shutdown signal.
 *
 * @returns a function that cancels the callback. Further calls do nothing.
 */
export function onAbort(signal: AbortSignal, callback: () => void): () => void {
    const { callbacks, listener } = dispatchers.get(signal) ?? createDispatcher(signal);
    callbacks.add(callback);
    return () => {
        if (!callbacks.delete(callback) || callbacks.size > 0) return;
        signal.removeEventListener('abort', listener);
        dispatchers.delete(signal);
    };
}

/** Suppresses Node.js's warning about more than ten listeners, since many calls may legitimately share one signal. */
export function allowManyListeners(signal: AbortSignal): void {
    try {
        setMaxListeners(0, signal);
    } catch {
        // `setMaxListeners` throws for a jsdom signal, which is not a Node.js EventTarget. Such a signal never causes
        // the warning, so the error can be ignored.
    }
}

function createDispatcher(signal: AbortSignal): AbortDispatcher {
    const callbacks = new Set<() => void>();
    const dispatcher = { callbacks, listener: () => callbacks.forEach((callback) => callback()) };
    signal.addEventListener('abort', dispatcher.listener);
    dispatchers.set(signal, dispatcher);
    return dispatcher;
}
