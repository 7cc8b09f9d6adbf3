import { weightOf } from '../../src/store/holderId';
import { scriptKeysFor } from '../../src/store/redis/auxiliaryKeys';
import { SHARED_VALUE, SWEEP_INTERVAL_MS } from '../../src/store/redis/scripts';
import type { Snapshot } from '../simulation/FakeRedis';
import type { Mode } from './scenarios';

/** The clock stands still, and time passes by moving every deadline closer. So equal situations have equal data. */
export const NOW_MS = 1_000_000;

export const KEYS = scriptKeysFor('k');
export const [LOCK_KEY, QUEUE_KEY, HOLDERS_KEY, STANDBY_KEY, ACQUIRED_KEY] = KEYS;

/** These two nonces stand for that of a waiter's latest poll, and for those of all its earlier polls. */
export type Nonce = 'latest' | 'earlier';

export interface Standby {
    readonly nonce: string;
    readonly ttl: number;
    readonly holderId: string;
}

/** Everything on which the outcome of a script depends, apart from its arguments. */
export interface ServerData {
    readonly entries: Snapshot;
    /** For how long the server remains in its grace period, in ms. */
    readonly graceLeft: number;
    /** The clients that have crashed, one letter each. */
    readonly deadClients: string;
    /** Whether the lock key has ever been deleted from outside. No script depends on it, but some checks do. */
    readonly wasLockKeyDeleted: boolean;
}

const NO_MEMBERS: ReadonlyMap<string, number> = new Map();

/** The immutable state of a server, decoded for the checks. Durations are in milliseconds. */
export class ServerState {
    /** Tells this state from all others. */
    readonly id: number;
    readonly data: ServerData;
    /** The value of the lock key, without the total of extra permits. */
    readonly lockValue: string | undefined;
    /** The total that the lock key stores, or 0. */
    readonly extraPermits: number;
    /** For how long each holder has its lease, reservation or retention. All values are positive. */
    readonly holders: ReadonlyMap<string, number>;
    /** The queue without the reservations, in order. */
    readonly waiters: readonly string[];
    readonly standby: Standby | undefined;

    constructor(id: number, data: ServerData) {
        this.id = id;
        this.data = data;
        const value = this.#string(LOCK_KEY);
        const total = value?.startsWith(`${SHARED_VALUE}+`) ? value.slice(SHARED_VALUE.length + 1) : undefined;
        this.lockValue = total === undefined ? value : SHARED_VALUE;
        this.extraPermits = Number(total ?? 0);
        const expiries: [string, number][] =
            this.lockValue === SHARED_VALUE
                ? [...this.members(HOLDERS_KEY)].map(([holderId, expiry]) => [holderId, expiry - NOW_MS])
                : [[this.lockValue ?? '', this.ttlOf(LOCK_KEY)]];
        this.holders = new Map(expiries.filter(([, remaining]) => remaining > 0));
        this.waiters = [...this.members(QUEUE_KEY)]
            .filter(([, score]) => score > 0)
            .sort((a, b) => a[1] - b[1] || (a[0] < b[0] ? -1 : 1))
            .map(([holderId]) => holderId);
        const [nonce = '', ttl, holderId] = this.#string(STANDBY_KEY)?.split(' ') ?? [];
        this.standby = holderId === undefined ? undefined : { nonce, ttl: Number(ttl), holderId };
    }

    get isInGracePeriod(): boolean {
        return this.data.graceLeft > 0;
    }

    /** As PTTL, except that a key without an expiry has Infinity. */
    ttlOf(key: string): number {
        return (this.data.entries.get(key)?.expiresAt ?? NOW_MS - 2) - NOW_MS;
    }

    members(key: string): ReadonlyMap<string, number> {
        const value = this.data.entries.get(key)?.value;
        return typeof value === 'object' ? value : NO_MEMBERS;
    }

    /** 0 for a caller that is not a holder. */
    remaining(holderId: string): number {
        return this.holders.get(holderId) ?? 0;
    }

    /** 0 for a caller that is not in the queue. */
    queueScore(holderId: string): number {
        return this.members(QUEUE_KEY).get(holderId) ?? 0;
    }

    hasReservation(holderId: string): boolean {
        return -this.queueScore(holderId) > NOW_MS && this.holders.has(holderId);
    }

    /** Whether any key has the holder id as its value or as a member. */
    names(holderId: string): boolean {
        if (this.holders.has(holderId) || this.standby?.holderId === holderId) return true;
        return KEYS.some((key) => this.members(key).has(holderId));
    }

    /**
     * When the lock admits another caller of this mode, if nobody renews or releases it. Negative if it does
     * so now, and 0 during the last millisecond of the lock key.
     *
     * @param expires whether to count on the expiry of a holder
     */
    timeUntilFree({ permits, weight }: Mode, expires: (holderId: string) => boolean = () => true): number {
        // One entry for each permit in use.
        const ends = [...this.holders].flatMap(([holderId, remaining]) =>
            Array<number>(weightOf(holderId)).fill(expires(holderId) ? remaining : Infinity),
        );
        if (ends.length === 0) return this.ttlOf(LOCK_KEY);
        return ends.sort((a, b) => b - a)[this.lockValue === SHARED_VALUE ? permits - weight : 0] ?? -1;
    }

    #string(key: string): string | undefined {
        const value = this.data.entries.get(key)?.value;
        return typeof value === 'string' ? value : undefined;
    }
}

/** Equal exactly for equal data. */
export function fingerprintOf({ entries, graceLeft, deadClients, wasLockKeyDeleted }: ServerData): string {
    const parts: (string | number)[] = [graceLeft, deadClients, Number(wasLockKeyDeleted)];
    for (const key of KEYS) {
        const { expiresAt = '', value = '' } = entries.get(key) ?? {};
        parts.push(
            expiresAt,
            typeof value === 'string'
                ? value
                : Array.from(value, (pair) => pair.join())
                      .sort()
                      .join(),
        );
    }
    return parts.join('|');
}

/**
 * Lets time pass. The queue's own expiry counts whole sweep intervals only, or every pause would make all later states
 * differ. The times of grants stay as they are, because no script depends on them.
 */
export function afterPause(data: ServerData, duration: number): ServerData {
    const shift = (time: number): number => Math.max(time - duration, NOW_MS - 1);
    const entries = new Map(data.entries);
    for (const [key, { expiresAt, value }] of data.entries) {
        const elapsed = key === QUEUE_KEY ? duration - (duration % SWEEP_INTERVAL_MS) : duration;
        const shiftScore = (score: number): number => {
            if (key === HOLDERS_KEY) return shift(score);
            return score < 0 ? -shift(-score) : score;
        };
        if (expiresAt - elapsed < NOW_MS) entries.delete(key);
        else {
            entries.set(key, {
                expiresAt: expiresAt - elapsed,
                value: typeof value === 'string' ? value : new Map([...value].map(([id, at]) => [id, shiftScore(at)])),
            });
        }
    }
    return { ...data, entries, graceLeft: Math.max(data.graceLeft - duration, 0) };
}

/** The auxiliary keys stay as they are. */
export function withoutLockKey(data: ServerData): ServerData {
    const entries = new Map(data.entries);
    entries.delete(LOCK_KEY);
    return { ...data, entries, wasLockKeyDeleted: true };
}

/** A waiter is about to poll again, so the nonce with which it stands by becomes an earlier one. */
export function withEarlierNonce(data: ServerData): ServerData {
    const entry = data.entries.get(STANDBY_KEY);
    if (typeof entry?.value !== 'string') return data;
    const value = entry.value.replace('latest' satisfies Nonce, 'earlier' satisfies Nonce);
    return { ...data, entries: new Map(data.entries).set(STANDBY_KEY, { ...entry, value }) };
}
