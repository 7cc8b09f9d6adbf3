/**
 * Preloaded into the observable service. It keeps the work of a transfer from starting until SIGTERM has arrived, and
 * then repeats that signal.
 */
import { once } from 'node:events';
import timers from 'node:timers/promises';
import { trace } from '@opentelemetry/api';

/** The duration of the sleep that stands in for the work of a transfer. */
const TRANSFER_MS = 100;

const sleep = timers.setTimeout;

timers.setTimeout = async (duration, value, options) => {
    // The wait for the next report can have the same duration by chance, but it does not run inside a span.
    if (duration === TRANSFER_MS && trace.getActiveSpan() !== undefined) {
        const terminated = once(process, 'SIGTERM');
        console.log('Transferring');
        await terminated;
        // A repeated signal must not end the shutdown.
        await timers.setImmediate();
        process.kill(process.pid, 'SIGTERM');
    }
    return sleep(duration, value, options);
};
