/** The main module of a worker process. It locks random keys until it is told to stop, and records a history. */
import { openSync } from 'node:fs';
import net from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { RedisLock } from '../../src';
import type { AcquireOptions } from '../../src';
import { clock } from '../support/clock';
import { toConfig } from '../support/locks';
import type { Settings } from '../support/locks';
import { Random } from '../support/Random';
import { recordEvent } from './history';
import type { HistoryEvent } from './history';

export interface WorkerConfig {
    readonly settings: Settings;
    /** The source address of all connections, which identifies the worker in a partition. */
    readonly address: string;
    readonly historyPath: string;
    readonly seed: number;
    /** The longest TTL to request. */
    readonly ttlMs: number;
}

interface Profile {
    readonly callers: number;
    readonly keys: readonly string[];
    /** A multi-key waiter blocks its first key, which looks like a stall if the second one is held for long. */
    readonly multiKeyChance: number;
    maxHoldMs(ttlMs: number): number;
}

const PROFILES: readonly Profile[] = [
    // Short holds keep grants, releases and handoffs in flight whenever a fault strikes.
    { callers: 6, keys: keyNames('short', 10), multiKeyChance: 0.1, maxHoldMs: () => 20 },
    // A hot key always has a waiter that stands by for a handoff.
    { callers: 2, keys: keyNames('hot', 1), multiKeyChance: 0, maxHoldMs: () => 10 },
    // Long holds span a restart or failover, so a lost lock shows up as an overlap.
    { callers: 8, keys: keyNames('long', 18), multiKeyChance: 0, maxHoldMs: (ttlMs) => 1.5 * ttlMs },
];

const LEASE_CHECK_INTERVAL_MS = 20;
const OPEN_RETRY_MS = 100;
/** The errors that a call with a finite timeout may end with. */
const TIMEOUT_CODES = new Set(['LOCK_TIMEOUT', 'CONNECTION_FAILED', 'NO_QUORUM']);

class Workload {
    readonly #lock = new RedisLock();
    readonly #random: Random;
    readonly #historyFile: number;
    readonly #ttlMs: number;
    #operationCount = 0;
    #isStopping = false;

    constructor({ historyPath, seed, settings, ttlMs }: WorkerConfig) {
        this.#lock.configure(toConfig(settings));
        this.#random = new Random(seed);
        this.#historyFile = openSync(historyPath, 'a');
        this.#ttlMs = ttlMs;
    }

    async run(): Promise<void> {
        await this.#open();
        const runCaller = async (profile: Profile): Promise<void> => {
            while (!this.#isStopping) await this.#runOperation(profile);
        };
        await Promise.all(
            PROFILES.flatMap((profile) => Array.from({ length: profile.callers }, () => runCaller(profile))),
        );
        await this.#lock.close(null);
    }

    stop(): void {
        this.#isStopping = true;
    }

    /** A worker can start during an outage. Only a configuration error is fatal. */
    async #open(): Promise<void> {
        while (!this.#lock.isOpen()) {
            await this.#lock.open(null).catch(async (error: { code?: string }) => {
                if (error.code === 'BAD_OPTION') throw error as Error;
                await sleep(OPEN_RETRY_MS);
            });
        }
    }

    async #runOperation(profile: Profile): Promise<void> {
        const random = this.#random;
        const id = (this.#operationCount += 1);
        const firstKey = random.between(0, profile.keys.length - 1);
        const keys = profile.keys.slice(firstKey, firstKey + (random.chance(profile.multiKeyChance) ? 2 : 1));
        const options: AcquireOptions = {
            ttl: random.chance(0.5) ? this.#ttlMs : random.between(Math.ceil(this.#ttlMs / 4), this.#ttlMs),
            timeout: random.chance(0.2) ? random.between(0, 500) : Infinity,
            mode: random.chance(0.8) ? 'exclusive' : 'shared',
            autoRenew: random.chance(0.8),
        };
        const record = (event: HistoryEvent): void => {
            for (const key of keys) recordEvent(this.#historyFile, clock(), id, key, event);
        };
        record({ type: 'request', isExclusive: options.mode === 'exclusive' });
        try {
            const lease = await this.#lock.acquire(null, keys, options);
            const releaseAt = clock() + random.next() * profile.maxHoldMs(this.#ttlMs);
            // Reading the clock before the check keeps the record true even if the process is paused in between.
            for (let now = clock(); lease.isHeld(); now = clock()) {
                for (const key of keys) {
                    recordEvent(this.#historyFile, now, id, key, {
                        type: 'held',
                        fencingToken: lease.fencingTokenFor(key),
                    });
                }
                if (now >= releaseAt || this.#isStopping) break;
                await sleep(Math.min(Math.ceil(releaseAt - now), LEASE_CHECK_INTERVAL_MS));
            }
            // A lease that is not renewed is expected to expire.
            record({ type: lease.isHeld() || !options.autoRenew ? 'release' : 'lost' });
            await lease.release();
        } catch (error) {
            const { code = '', message } = error as { code?: string; message: string };
            const isTimeout = options.timeout !== Infinity && TIMEOUT_CODES.has(code);
            record(isTimeout ? { type: 'timeout' } : { type: 'error', message: `${code} ${message}` });
        }
    }
}

function keyNames(prefix: string, count: number): string[] {
    return Array.from({ length: count }, (_, index) => `${prefix}${index}`);
}

async function main(config: WorkerConfig): Promise<void> {
    const { createConnection } = net;
    const connectFromOwnAddress = (options: net.TcpNetConnectOpts): net.Socket =>
        createConnection({ ...options, localAddress: config.address });
    Object.assign(net, { createConnection: connectFromOwnAddress });

    const workload = new Workload(config);
    const onParentExit = (): never => process.exit(1);
    process.once('message', () => workload.stop());
    process.on('disconnect', onParentExit);
    await workload.run();
    // The process must now exit on its own. If it does not, the closed lock client has leaked a handle.
    process.off('disconnect', onParentExit);
    process.disconnect();
}

void main(JSON.parse(process.argv[2] ?? '') as WorkerConfig);
