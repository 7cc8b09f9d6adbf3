/*
 * Adapters for other lock libraries. They are installed as a separate package when the benchmark starts, so their type
 * declarations are not available at compile time. The interfaces below declare the parts that are used.
 */
import { execFileSync } from 'node:child_process';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { ioredisAdapter, TTL_MS } from './adapters';
import type { Connection, Release } from './adapters';

/** How often the peers poll a contended key. This is the shortest of their defaults. */
export const PEER_POLL_INTERVAL_MS = 10;

const PACKAGE_DIRECTORY = join(__dirname, '../../bench');
const requirePeer = createRequire(join(PACKAGE_DIRECTORY, 'package.json'));

/** @returns the version of each peer by package name */
export function installPeers(): Record<string, string> {
    const args = ['ci', '--no-audit', '--no-fund', '--loglevel=error'];
    execFileSync('npm', args, { cwd: PACKAGE_DIRECTORY, stdio: 'inherit' });
    return (requirePeer('./package.json') as { dependencies: Record<string, string> }).dependencies;
}

interface RedisSemaphoreModule {
    readonly Mutex: new (redis: Connection, key: string, options: object) => RedisSemaphoreLock;
    readonly Semaphore: new (redis: Connection, key: string, permits: number, options: object) => RedisSemaphoreLock;
    readonly MultiSemaphore: new (
        redis: Connection,
        key: string,
        permits: number,
        weight: number,
        options: object,
    ) => RedisSemaphoreLock;
}

interface RedisSemaphoreLock {
    acquire(): Promise<void>;
    readonly release: Release;
}

export const redisSemaphore = ioredisAdapter('redis-semaphore', ([redis]) => {
    const { Mutex, Semaphore, MultiSemaphore } = requirePeer('redis-semaphore') as RedisSemaphoreModule;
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

interface RedlockModule {
    readonly default: new (
        connections: readonly Connection[],
        settings: object,
    ) => {
        acquire(keys: readonly string[], ttl: number): Promise<{ release: Release }>;
        on(event: 'error', listener: () => void): void;
    };
}

export const redlock = ioredisAdapter('redlock', (connections) => {
    const { default: Redlock } = requirePeer('redlock') as RedlockModule;
    const settings = { retryCount: -1, retryDelay: PEER_POLL_INTERVAL_MS, retryJitter: PEER_POLL_INTERVAL_MS / 2 };
    const client = new Redlock(connections, settings);
    // It emits an error event for every contended attempt.
    client.on('error', () => undefined);
    const acquireAll = async (keys: readonly string[]): Promise<Release> => {
        const lock = await client.acquire(keys, TTL_MS);
        return () => lock.release();
    };
    return { acquire: (key) => acquireAll([key]), acquireAll };
});
