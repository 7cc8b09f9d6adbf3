/** Adapters for other lock libraries. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { MultiSemaphore, Mutex, Semaphore } from 'redis-semaphore';
import Redlock from 'redlock5';
import { ioredisAdapter, TTL_MS, type Release } from './adapters';

/** How often the peers poll a contended key. This is the shortest of their defaults. */
export const PEER_POLL_INTERVAL_MS = 10;

export const PEER_VERSIONS = { 'redis-semaphore': versionOf('redis-semaphore'), redlock: versionOf('redlock5') };

export const redisSemaphore = ioredisAdapter('redis-semaphore', ([redis]) => {
    const options = { lockTimeout: TTL_MS, acquireTimeout: Infinity, retryInterval: PEER_POLL_INTERVAL_MS };
    return {
        acquire: async (key) => {
            const mutex = new Mutex(redis, key, options);
            await mutex.acquire();
            return () => mutex.release();
        },
        acquirePermits: async (key, permits, weight) => {
            // Both classes count their permits in the same Redis key.
            const semaphore =
                weight === 1
                    ? new Semaphore(redis, key, permits, options)
                    : new MultiSemaphore(redis, key, permits, weight, options);
            await semaphore.acquire();
            return () => semaphore.release();
        },
    };
});

export const redlock = ioredisAdapter('redlock', (connections) => {
    const settings = { retryCount: -1, retryDelay: PEER_POLL_INTERVAL_MS, retryJitter: PEER_POLL_INTERVAL_MS / 2 };
    const client = new Redlock(connections, settings);
    // It emits an error event for every contended attempt.
    client.on('error', () => undefined);
    const acquireAll = async (keys: readonly string[]): Promise<Release> => {
        const lock = await client.acquire([...keys], TTL_MS);
        return () => lock.release();
    };
    return { acquire: (key) => acquireAll([key]), acquireAll };
});

function versionOf(dependency: string): string {
    const manifest = readFileSync(join(__dirname, '../../node_modules', dependency, 'package.json'), 'utf8');
    return (JSON.parse(manifest) as { version: string }).version.replace(/^v/, '');
}
