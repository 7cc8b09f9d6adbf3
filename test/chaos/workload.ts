/** The main module of a worker process. It locks random keys until it is told to stop, and records a history. */
import { randomUUID } from 'node:crypto';
import net from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { RedisLock, type AcquireOptions, type Lease } from '../../src';
import { clock } from '../support/clock';
import { toConfig, type Settings } from '../support/locks';
import { Random } from '../support/Random';
import { HistoryWriter, type CallEvent, type Request } from './history';
import { recordStalls } from './monitors';

export interface WorkerConfig {
    readonly settings: Settings;
    /** The source address of all connections, which identifies the worker in a partition. */
    readonly address: string;
    readonly historyPath: string;
    readonly seed: number;
    /** The longest TTL to request. */
    readonly ttlMs: number;
    readonly shortestTtlMs: number;
    /** The worker holds this key for as long as it can, as a leader would. */
    readonly ownKey: string;
    /** The `ownKey` of another worker. */
    readonly neighbourKey: string;
}

/** Records an event of one call, by default at the current time. */
type Recorder = (event: CallEvent, time?: number) => void;

/** Runs under a lease. It may return a reentrant lease, which is then released in its place. */
type Section = (lease: Lease, record: Recorder) => Promise<Lease | void>;

const LEASE_CHECK_INTERVAL_MS = 20;
const RETRY_DELAY_MS = 100;
const MAX_JOB_QUEUE_MS = 100;
const PERMITS = 6;
const OUTAGE_CODES = new Set(['CONNECTION_FAILED', 'NO_QUORUM']);

class Workload {
    readonly #lock = new RedisLock();
    readonly #random: Random;
    readonly #history: HistoryWriter;
    readonly #ttlMs: number;
    readonly #shortestTtlMs: number;
    /** Redlock supports neither `resume` nor semaphores. */
    readonly #isRedlock: boolean;
    #callCount = 0;
    #isStopping = false;

    constructor({ historyPath, seed, settings, shortestTtlMs, ttlMs }: WorkerConfig) {
        this.#lock.configure(toConfig(settings));
        this.#random = new Random(seed);
        this.#history = new HistoryWriter(historyPath);
        this.#ttlMs = ttlMs;
        this.#shortestTtlMs = shortestTtlMs;
        this.#isRedlock = settings['options.topology'] === 'redlock';
    }

    /** A worker can start during an outage. Any other error is fatal. */
    async open(): Promise<void> {
        while (!this.#lock.isOpen()) {
            await this.#recordOutage(() => this.#lock.open(null)).catch(async (error: unknown) => {
                if (!OUTAGE_CODES.has(codeOf(error))) throw error;
                await sleep(RETRY_DELAY_MS);
            });
        }
    }

    async run({ neighbourKey, ownKey }: WorkerConfig): Promise<void> {
        const finished = new AbortController();
        const monitor = recordStalls(this.#history, finished.signal);
        await Promise.all([
            // Short holds keep grants, releases and handoffs in flight whenever a fault strikes.
            this.#repeat(6, () => this.#use(this.#pickKeys('short', 10, this.#random.chance(0.1) ? 2 : 1), 20)),
            // A hot key always has a waiter that stands by for a handoff.
            this.#repeat(2, () => this.#use(['hot'], 10)),
            // Long holds span a restart or failover, so a lost lock shows up as an overlap.
            this.#repeat(8, () => this.#use(this.#pickKeys('long', 18), 1.5 * this.#ttlMs)),
            // Each worker keeps renewing one lease, while another worker waits for its key. If that lease outlives its
            // key, any fault that cuts a worker off for longer than the TTL therefore produces an overlap.
            this.#repeat(1, () => this.#holdUntilLost(ownKey)),
            this.#repeat(1, () => this.#use([neighbourKey], 100, { timeout: this.#ttlMs })),
            // These keys are mostly free, so a request that arrives after its rollback is granted.
            this.#repeat(4, () => this.#use(this.#pickKeys('sparse', 50), 100)),
            // These waiters give up at about the time of their turn, which comes with an expiry.
            this.#repeat(3, () => this.#use(['retained'], 0, { minHoldTime: 20, timeout: 150, mode: 'exclusive' })),
            this.#repeat(1, () => this.#nestOrCombine()),
            this.#repeat(this.#isRedlock ? 0 : 2, () => this.#runJob()),
            // One semaphore changes hands all the time, and the holds of the other span a fault.
            this.#repeat(this.#isRedlock ? 0 : 1, () => this.#usePermits('short-pool', 20)),
            this.#repeat(this.#isRedlock ? 0 : 1, () => this.#usePermits('long-pool', this.#ttlMs / 2)),
        ]);
        finished.abort();
        await monitor;
        await this.#lock.close(null);
    }

    stop(): void {
        this.#isStopping = true;
    }

    async #repeat(callers: number, operation: () => Promise<void>): Promise<void> {
        const runCaller = async (): Promise<void> => {
            while (!this.#isStopping) await operation();
        };
        await Promise.all(Array.from({ length: callers }, runCaller));
    }

    #pickKeys(prefix: string, keyCount: number, length = 1): string[] {
        const first = this.#random.between(0, keyCount - length);
        return Array.from({ length }, (_, index) => `${prefix}${first + index}`);
    }

    #pickTtl(): number {
        return this.#random.chance(0.5) ? this.#ttlMs : this.#random.between(this.#shortestTtlMs, this.#ttlMs);
    }

    /** Holds a lock with random options. Sometimes it re-enters the lock, and the inner lease outlives the outer one. */
    #use(keys: readonly string[], maxHoldMs: number, overrides: AcquireOptions = {}): Promise<void> {
        const random = this.#random;
        const options: AcquireOptions = {
            ttl: this.#pickTtl(),
            timeout: random.chance(0.2) ? random.between(0, 500) : Infinity,
            mode: random.chance(0.8) ? 'exclusive' : 'shared',
            autoRenew: random.chance(0.8),
            minHoldTime: random.chance(0.1) ? random.between(0, Math.min(2 * maxHoldMs, this.#ttlMs)) : 0,
            ...overrides,
        };
        return this.#withLock(null, keys, options, async (lease, record) => {
            await this.#hold(lease, record, random.next() * maxHoldMs);
            if (!random.chance(0.1)) return undefined;
            const ttl = this.#pickTtl();
            record({ type: 'ttl', ttlMs: ttl });
            const inner = await this.#reenter(lease, { ...options, ttl });
            if (inner === undefined) return undefined;
            await lease.release();
            await this.#hold(inner, record, (random.next() * maxHoldMs) / 2);
            return inner;
        });
    }

    #holdUntilLost(key: string): Promise<void> {
        const work: Section = (lease, record) => this.#hold(lease, record, Infinity);
        return this.#withLock(null, [key], { timeout: Infinity }, work);
    }

    #usePermits(key: string, maxHoldMs: number): Promise<void> {
        const weight = this.#random.between(1, PERMITS - 1);
        return this.#use([key], maxHoldMs, { mode: undefined, permits: PERMITS, weight });
    }

    /** Returns undefined if the lease has been lost, or could not be extended. */
    async #reenter(
        lease: Lease,
        { autoRenew, mode, permits, ttl, weight }: AcquireOptions,
    ): Promise<Lease | undefined> {
        try {
            const options = { autoRenew, mode, permits, weight, ttl, timeout: 0 };
            return await this.#recordOutage(() => this.#lock.acquire(lease, lease.keys, options));
        } catch (error) {
            if (codeOf(error) === 'LOCK_LOST' ? lease.isHeld() : !OUTAGE_CODES.has(codeOf(error))) throw error;
            return undefined;
        }
    }

    /** Either nests two keys, always in the same order, or passes both to one call, which sorts them the other way. */
    #nestOrCombine(): Promise<void> {
        const options = { timeout: Infinity };
        const work: Section = (lease, record) => this.#hold(lease, record, this.#random.next() * 20);
        if (this.#random.chance(0.5)) return this.#withLock(null, ['order', 'account'], options, work);
        return this.#withLock(null, ['order'], options, async (order, record) => {
            await work(order, record);
            await this.#withLock(order, ['account'], options, work);
            await this.#hold(order, record, 0);
        });
    }

    /** Hands a lock over: one call takes the lock, and a later one resumes it. */
    async #runJob(): Promise<void> {
        const [key = ''] = this.#pickKeys('job', 12);
        const owner = randomUUID();
        const submission = this.#begin({ keys: [key], isExclusive: true, minHoldTime: 0 });
        const startedAt = clock();
        const options = { owner, autoRenew: false, timeout: 300 };
        const accepted = await this.#acquire(null, [key], options, submission);
        if (accepted === undefined) return;
        const job = { startedAt, endedAt: clock() + accepted.remaining() };
        await this.#hold(accepted, submission, this.#random.next() * MAX_JOB_QUEUE_MS);
        submission({ type: 'release' });

        const record = this.#begin({ keys: [key], isExclusive: true, minHoldTime: 0, job });
        try {
            const lease = await this.#resume(key, owner);
            if (lease === null) return record({ type: 'refused' });
            await this.#hold(lease, record, this.#random.next() * 20);
            await this.#release(lease, record, true);
        } catch (error) {
            record(toErrorEvent(error));
        }
    }

    async #resume(key: string, owner: string): Promise<Lease | null> {
        for (;;) {
            try {
                return await this.#recordOutage(() => this.#lock.resume(null, key, owner));
            } catch (error) {
                if (!OUTAGE_CODES.has(codeOf(error))) throw error;
                await sleep(RETRY_DELAY_MS);
            }
        }
    }

    async #withLock(
        context: Lease | null,
        keys: readonly string[],
        options: AcquireOptions,
        section: Section,
    ): Promise<void> {
        const { autoRenew = true, minHoldTime = 0, mode, permits, weight = 1 } = options;
        const semaphore = permits === undefined ? undefined : { permits, weight };
        const isExclusive = mode !== 'shared' && semaphore === undefined;
        const record = this.#begin({ keys, isExclusive, semaphore, minHoldTime });
        const lease = await this.#acquire(context, keys, options, record);
        if (lease === undefined) return;
        if (options.ttl !== undefined) record({ type: 'ttl', ttlMs: options.ttl });
        try {
            await this.#release((await section(lease, record)) ?? lease, record, autoRenew);
        } catch (error) {
            record(toErrorEvent(error));
        }
    }

    #begin(request: Request): Recorder {
        const id = (this.#callCount += 1);
        const record: Recorder = (event, time) => this.#history.record({ pid: process.pid, id, ...event }, time);
        record({ type: 'request', ...request });
        return record;
    }

    /** Records a failure, and then returns undefined. */
    async #acquire(
        context: Lease | null,
        keys: readonly string[],
        options: AcquireOptions,
        record: Recorder,
    ): Promise<Lease | undefined> {
        try {
            return await this.#recordOutage(() => this.#lock.acquire(context, keys, options));
        } catch (error) {
            const code = codeOf(error);
            const isTimeout = options.timeout !== Infinity && (code === 'LOCK_TIMEOUT' || OUTAGE_CODES.has(code));
            record(isTimeout ? { type: 'refused' } : toErrorEvent(error));
            return undefined;
        }
    }

    /** Makes a call, and records it if it reports an outage. */
    async #recordOutage<T>(call: () => Promise<T>): Promise<T> {
        const since = clock();
        try {
            return await call();
        } catch (error) {
            if (OUTAGE_CODES.has(codeOf(error))) this.#history.record({ type: 'outage', since, pid: process.pid });
            throw error;
        }
    }

    /** Records that the lease is valid, for a while or until it ends. */
    async #hold(lease: Lease, record: Recorder, durationMs: number): Promise<void> {
        const endsAt = clock() + durationMs;
        const fencingTokens = lease.keys.map((key) => lease.fencingTokenFor(key));
        // Reading the clock before the check keeps the record true even if the process is paused in between.
        for (let now = clock(); lease.isHeld(); now = clock()) {
            record({ type: 'held', fencingTokens }, now);
            if (now >= endsAt || this.#isStopping) break;
            await sleep(Math.min(Math.ceil(endsAt - now), LEASE_CHECK_INTERVAL_MS));
        }
    }

    async #release(lease: Lease, record: Recorder, isRenewed: boolean): Promise<void> {
        // A lease that is not renewed is expected to expire.
        record({ type: lease.isHeld() || !isRenewed ? 'release' : 'lost' });
        await lease.release();
    }
}

function codeOf(error: unknown): string {
    return (error as { code?: string }).code ?? '';
}

function toErrorEvent(error: unknown): CallEvent {
    return { type: 'error', message: `${codeOf(error)} ${(error as Error).message}` };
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
    await workload.open();
    process.send?.('open');
    await workload.run(config);
    // The process must now exit on its own. If it does not, the closed lock client has leaked a handle.
    process.off('disconnect', onParentExit);
    process.disconnect();
}

void main(JSON.parse(process.argv[2] ?? '') as WorkerConfig);
