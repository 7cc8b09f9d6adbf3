import { Context } from 'pip-services4-components-node';
import type { ProcessContainer } from 'pip-services4-container-node';

/** Below the 30 s that Kubernetes allows by default between SIGTERM and SIGKILL. */
const SHUTDOWN_TIMEOUT_MS = 25_000;

/**
 * Closes the container on SIGINT or SIGTERM, then exits. A second signal ends the process immediately.
 *
 * Call this after `container.run()`. On its own, the toolkit exits without closing any component, which drops requests
 * in flight and leaves their locks in Redis until they expire.
 */
export function closeOnSignal(container: ProcessContainer): void {
    const shutDown = (): void => {
        process.off('SIGINT', shutDown).off('SIGTERM', shutDown);
        setTimeout(() => {
            console.error('The shutdown timed out. Locks that are still held expire after their TTL.');
            process.exit(1);
        }, SHUTDOWN_TIMEOUT_MS);
        container.close(Context.fromTraceId('shutdown')).then(
            () => process.exit(0),
            // The container has already logged the error.
            () => process.exit(1),
        );
    };
    process.removeAllListeners('SIGINT');
    process.on('SIGINT', shutDown).on('SIGTERM', shutDown);
}
