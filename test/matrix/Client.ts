import { resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type * as Package from '../../src';
import { guardKey } from './keys';
import { PORT } from './network';
import { all, every, until } from './steps';

const { RedisLock } = require(resolve(process.env['UNDER_TEST'] || `${__dirname}/../../src`)) as typeof Package;

export const PATIENCE_MS = 1000 * Number(process.env['PATIENCE'] ?? 12);
export const HANG_MS = 10_000;
const TTL_MS = 5000;
const GUARD_WAIT_MS = 150;
const PAUSE_MS = 300;
const ROUNDS_TO_RECOVER = 3;
/** Well below the 2 s after which a subscribed waiter polls anyway. */
const NOTIFICATION_TIMEOUT_MS = 1000;

export type Activity =
    /** Calls every primary throughout the fault. */
    | 'busy'
    /** Has used every primary before the fault. */
    | 'idle'
    /** Is idle, and has also waited for a lock, so that it has a subscription. */
    | 'subscribed'
    /** Is idle, and holds a lease that is renewed automatically. */
    | 'holder'
    /** Has only been opened. */
    | 'unused'
    /** Is opened after the fault. */
    | 'new';

/** A client gets the first of these verdicts that applies. */
export type Verdict =
    /** It was granted a guard key, and never found its way back. */
    | 'SECOND-HOLDER'
    /** It was granted a guard key, and recovered later. */
    | 'BRIEF-HOLDER'
    /** One of its calls has been pending for more than `HANG_MS`. */
    | 'HANGING'
    /** It did not work within `PATIENCE_MS`. */
    | 'STRANDED'
    /** Several times in a row, on every primary, it got a free key and was refused a guard key. */
    | 'recovered';

export interface ClientOptions {
    readonly password?: string;
    readonly sentinelCredential?: Package.LockConfig['sentinel_credential'];
    /** Replaces default options of the lock. */
    readonly lockOptions?: Package.LockConfig['options'];
}

/** Uses a lock client through its public API, and records what happens to the calls. */
export class Client {
    /** The messages of the calls that have failed since `open`. */
    readonly errors: string[] = [];
    /** The times at which it was granted a guard key. */
    readonly guardGrants: number[] = [];
    slowestCallMs = 0;
    recoveryMs: number | undefined;
    readonly #index: number;
    readonly #tags: readonly string[];
    readonly #lock: Package.RedisLock;
    readonly #pendingCalls = new Set<{ readonly startedAt: number }>();
    #keyCount = 0;
    #lease: Package.Lease | undefined;
    #overlap: { readonly from: number; readonly to: number } | undefined;

    /** @param tags one hash tag for each primary */
    constructor(
        index: number,
        readonly activity: Activity,
        seeds: readonly string[],
        tags: readonly string[],
        options: ClientOptions,
    ) {
        this.#index = index;
        this.#tags = tags;
        this.#lock = new RedisLock({
            connections: seeds.map((host) => ({ host, port: PORT })),
            credential: { password: options.password },
            sentinel_credential: options.sentinelCredential,
            options: options.lockOptions,
        });
    }

    get verdict(): Verdict {
        if (this.guardGrants.some((time) => !this.#isAdmitted(time))) {
            return this.recoveryMs === undefined ? 'SECOND-HOLDER' : 'BRIEF-HOLDER';
        }
        if ([...this.#pendingCalls].some(({ startedAt }) => performance.now() - startedAt > HANG_MS)) return 'HANGING';
        return this.recoveryMs === undefined ? 'STRANDED' : 'recovered';
    }

    /** Keeps the guard keys that are granted in this period from counting against the client. */
    admitOverlap(from: number, durationMs: number): void {
        this.#overlap = { from, to: from + durationMs };
    }

    /** Brings the client into the state that its activity describes. */
    async open(): Promise<void> {
        if (this.activity === 'new') return;
        await this.#lock.open(null);
        if (this.activity === 'unused') return;
        await until('a new client works', () => this.#works(this.activity === 'subscribed' ? GUARD_WAIT_MS : 0));
        if (this.activity === 'holder') this.#lease = await this.#lock.acquire(null, `lease:${this.#index}`);
        this.errors.length = 0;
    }

    async tryToOpen(): Promise<void> {
        await this.#timed(this.#lock.open(null)).catch((error: Error) => this.errors.push(error.message));
    }

    /** Returns false if the client is a holder, and has lost its lease. */
    async releaseLease(): Promise<boolean> {
        return this.#lease === undefined || (this.#lease.isHeld() && (await this.#lease.release()));
    }

    /** Takes a lock and wins an election on the first primary, both with the default options. */
    async holdAndLead(): Promise<{ holder: Package.Lease; leader: Package.Lease }> {
        const [tag = ''] = this.#tags;
        return {
            holder: await this.#lock.acquire(null, this.#newKey(tag)),
            leader: await new Promise((onElected) => void this.#lock.campaign(null, this.#newKey(tag), onElected)),
        };
    }

    close(): Promise<void> {
        return this.#lock.close(null);
    }

    /** Every second busy client waits for its guard keys, so that it has a subscription too. */
    async keepBusy(signal: AbortSignal): Promise<void> {
        await all(this.#tags, async (tag) => {
            while (!signal.aborted) {
                await this.#worksOn(tag, (this.#index % 2) * GUARD_WAIT_MS);
                await sleep((PAUSE_MS * (2 + 2 * Math.random())) / 3);
            }
        });
    }

    /** Sets `recoveryMs` to the time until the first of several successful rounds in a row, if there is one. */
    async recover(patienceMs = PATIENCE_MS): Promise<void> {
        const startedAt = performance.now();
        let successes: number[] = [];
        while (successes.length > 0 || performance.now() - startedAt < patienceMs) {
            if (this.activity === 'new') await this.tryToOpen();
            successes = (await this.#works(0)) ? [...successes, performance.now() - startedAt] : [];
            if (successes.length === ROUNDS_TO_RECOVER) break;
            await sleep(PAUSE_MS);
        }
        this.recoveryMs = successes[0];
    }

    /** Waits for the pending calls, so that one that hangs is noticed although later calls work. */
    async drain(): Promise<void> {
        while (this.#pendingCalls.size > 0) await sleep(PAUSE_MS);
    }

    async locksFreeKey(tag: string): Promise<boolean> {
        return (await this.#attempt(this.#newKey(tag), 0)) === 'granted';
    }

    /** Whether this client promptly gets a lock that another releases. A long `retry_timeout` must prevent polling. */
    isNotifiedBy(holder: Client): Promise<boolean> {
        return every(this.#tags, async (tag) => {
            const key = this.#newKey(tag);
            const lease = await holder.#lock.acquire(null, key);
            const outcome = this.#attempt(key, HANG_MS);
            const errorCount = this.errors.length;
            await until(
                'the call waits or has failed',
                async () => this.errors.length > errorCount || (await holder.#lock.inspect(null, key)).waiters > 0,
            );
            await lease.release();
            return (await Promise.race([outcome, sleep(NOTIFICATION_TIMEOUT_MS)])) === 'granted';
        });
    }

    #isAdmitted(time: number): boolean {
        return this.#overlap !== undefined && time >= this.#overlap.from && time <= this.#overlap.to;
    }

    #works(guardWaitMs: number): Promise<boolean> {
        return every(this.#tags, (tag) => this.#worksOn(tag, guardWaitMs));
    }

    async #worksOn(tag: string, guardWaitMs: number): Promise<boolean> {
        const [guard, hasLockedFreeKey] = await Promise.all([
            this.#attempt(guardKey(tag, this.#index), guardWaitMs, () => this.guardGrants.push(performance.now())),
            this.locksFreeKey(tag),
        ]);
        return guard === 'refused' && hasLockedFreeKey;
    }

    async #attempt(key: string, timeout: number, onGrant?: () => void): Promise<'granted' | 'refused' | 'failed'> {
        try {
            const lease = await this.#timed(this.#lock.tryAcquire(null, key, { ttl: TTL_MS, timeout }));
            if (lease === null) return 'refused';
            onGrant?.();
            await this.#timed(lease.release());
            return 'granted';
        } catch (error) {
            this.errors.push((error as Error).message);
            return 'failed';
        }
    }

    #newKey(tag: string): string {
        return `{${tag}}free:${this.#index}:${this.#keyCount++}`;
    }

    #timed<T>(result: Promise<T>): Promise<T> {
        const call = { startedAt: performance.now() };
        this.#pendingCalls.add(call);
        return result.finally(() => {
            this.#pendingCalls.delete(call);
            this.slowestCallMs = Math.max(this.slowestCallMs, performance.now() - call.startedAt);
        });
    }
}
