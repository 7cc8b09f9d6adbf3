/** Work during which the process gets SIGTERM. package.test.ts copies this file next to the recipes. */
import { once } from 'node:events';
import { request, type ClientRequest, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { setImmediate } from 'node:timers/promises';
import { RedisLock, RunningWork } from 'pip-services4-redis-lock-node';

interface Closable {
    close(...args: never[]): Promise<void>;
}

let client: ClientRequest | undefined;
let shutdownWaits: Promise<void>;

/** Calls `listener` whenever an instance of a class starts to close. */
function onClose(prototype: Closable, listener: () => void): void {
    const close = Reflect.get(prototype, 'close');
    prototype.close = function (...args) {
        listener();
        return close.apply(this, args);
    };
}

/**
 * From now on, a lock client prints a line when it starts to close. `whileWaiting` runs after the shutdown has begun to
 * wait for the work, and before that work ends.
 */
export function observeShutdown(whileWaiting?: () => Promise<void>): void {
    shutdownWaits = new Promise<void>((resolve) => onClose(RunningWork.prototype, resolve)).then(whileWaiting);
    onClose(RedisLock.prototype, () => console.log('Closing the lock'));
}

/** Starts a server, and sends it a request whose client leaves as soon as the work has begun. */
export async function sendRequest(server: Server, path: string): Promise<void> {
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const { port } = server.address() as AddressInfo;
    client = request({ host: '127.0.0.1', port, path, method: 'POST', agent: false });
    client.on('error', () => undefined).end();
}

/** Replaces the `sleep` that stands in for a recipe's work. It ends only after the shutdown has begun to wait for it. */
export async function sleep(_duration?: number, _value?: undefined, options?: { signal: AbortSignal }): Promise<void> {
    client?.destroy();
    process.kill(process.pid, 'SIGTERM');
    await shutdownWaits;
    // A repeated signal must not end the shutdown.
    process.kill(process.pid, 'SIGTERM');
    await setImmediate();
    options?.signal.throwIfAborted();
    if (process.argv.includes('--fail')) throw new Error('The work failed.');
}
