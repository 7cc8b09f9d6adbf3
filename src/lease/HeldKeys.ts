import type { AcquireReply } from '../store/LockStore';
import { monotonicNow } from '../time';
import { currentInstant, Deadline } from './Deadline';
import type { LeaseBackend, ReleaseRequest } from './LeaseBackend';

/** The parameters of the call that requested the keys. */
export interface LockTerms {
    readonly holderId: string;
    readonly ttl: number;
    readonly owner: string | undefined;
    readonly permits: number;
}

/**
 * The keys that one holder id has in the store, with their fencing tokens and one deadline for all of them. It
 * sends the requests that acquire, renew and release them.
 *
 * It knows nothing about callers. An {@link Attempt} fills it, and a {@link Grant} then shares it among leases.
 */
export class HeldKeys implements LockTerms {
    readonly backend: LeaseBackend;
    readonly holderId: string;
    readonly ttl: number;
    readonly owner: string | undefined;
    readonly permits: number;
    // Every key that may need a release, with its fencing token once it is granted. Most locks have one key, and a Map
    // would be a fifth of their memory.
    #firstKey: string | undefined;
    #firstFencingToken: number | undefined;
    #otherKeys: Map<string, number | undefined> | undefined;
    readonly #deadline = new Deadline();
    /** The end of `minHoldTime` on the monotonic clock, or 0. */
    #minHoldUntil = 0;
    /** Present once the keys have been released. */
    #releaseRequest: ReleaseRequest | undefined;

    constructor(backend: LeaseBackend, terms: LockTerms) {
        this.backend = backend;
        this.holderId = terms.holderId;
        this.ttl = terms.ttl;
        this.owner = terms.owner;
        this.permits = terms.permits;
    }

    get keys(): string[] {
        return this.#firstKey === undefined ? [] : [this.#firstKey, ...(this.#otherKeys?.keys() ?? [])];
    }

    get isMultiKey(): boolean {
        return this.#otherKeys !== undefined;
    }

    /** Returns undefined unless the key has been granted. */
    fencingTokenFor(key: string): number | undefined {
        return key === this.#firstKey ? this.#firstFencingToken : this.#otherKeys?.get(key);
    }

    /** Milliseconds until the deadline, or 0 if it has passed. */
    remaining(): number {
        return this.#deadline.remaining();
    }

    /** Keeps the keys locked for at least this many milliseconds from now, even if they are released earlier. */
    holdForAtLeast(duration: number): void {
        if (duration > 0) this.#minHoldUntil = Math.max(this.#minHoldUntil, monotonicNow() + duration);
    }

    /**
     * Requests one key and records the outcome. The first key must be granted before another is requested.
     *
     * @param send performs the request with the given TTL
     */
    request(key: string, send: (ttl: number) => Promise<AcquireReply>): Promise<AcquireReply> {
        this.#record(key, undefined);
        const sentAt = currentInstant();
        return send(this.#storeTtl(this.ttl)).then((reply) => {
            if (reply.status !== 'granted') return reply;
            this.#record(key, reply.fencingToken);
            // The first key is the first to expire, so it determines the deadline.
            if (key === this.#firstKey) this.#deadline.extend(sentAt, this.ttl);
            return reply;
        });
    }

    /** Removes a key whose request is known to have left nothing in the store, so that it needs no release. */
    forget(key: string): void {
        if (key === this.#firstKey) this.#firstKey = undefined;
        else this.#otherKeys?.delete(key);
    }

    /**
     * Renews all granted keys, and extends the deadline unless it has passed meanwhile.
     *
     * @returns false if the store no longer has one of the keys under this holder id
     */
    async renew(ttl: number): Promise<boolean> {
        const sentAt = currentInstant();
        const storeTtl = this.#storeTtl(ttl);
        const grantedKeys = this.keys.filter((key) => this.fencingTokenFor(key) !== undefined);
        const results = await Promise.allSettled(grantedKeys.map((key) => this.#renewKey(key, storeTtl)));
        // A definite loss of one key outweighs an error for another.
        if (results.some((result) => result.status === 'fulfilled' && !result.value)) return false;
        for (const result of results) if (result.status === 'rejected') throw result.reason;
        // A late reply must not revive the lease: a reclaimed key may have had another holder in between.
        if (this.remaining() > 0) this.#deadline.extend(sentAt, ttl);
        return true;
    }

    /** Releases all keys. Resolves to false if the store no longer had one of them under this holder id. */
    release(): Promise<boolean> {
        const request = this.#beginRelease(this.#minHoldUntil);
        // Most locks have one key, for which Promise.all is a measurable cost.
        if (!this.isMultiKey && this.#firstKey !== undefined) return this.backend.release(this.#firstKey, request);
        const releases = this.keys.map((key) => this.backend.release(key, request));
        return Promise.all(releases).then((results) => !results.includes(false));
    }

    /** Releases keys that no caller has used, so `minHoldTime` does not apply. Never rejects. */
    async rollBack(): Promise<void> {
        const request = this.#beginRelease(0);
        await Promise.all(this.keys.map((key) => this.backend.releaseQuietly(key, request)));
    }

    #record(key: string, fencingToken: number | undefined): void {
        this.#firstKey ??= key;
        if (key === this.#firstKey) this.#firstFencingToken = fencingToken;
        else (this.#otherKeys ??= new Map()).set(key, fencingToken);
    }

    #beginRelease(retainUntil: number): ReleaseRequest {
        // Retrying is pointless once the keys have expired anyway.
        const retryUntil = Math.max(monotonicNow() + this.ttl, this.#deadline.monotonic, this.#minHoldUntil);
        this.#releaseRequest = { holderId: this.holderId, retainUntil, retryUntil };
        return this.#releaseRequest;
    }

    async #renewKey(key: string, ttl: number): Promise<boolean> {
        try {
            return await this.backend.renew(key, this.holderId, ttl);
        } finally {
            // If a release overtook this renewal, the renewal may have reclaimed or extended the key.
            if (this.#releaseRequest !== undefined) void this.backend.releaseQuietly(key, this.#releaseRequest);
        }
    }

    /** The expiry in the store always covers `minHoldTime`, because a holder that crashes sends no release. */
    #storeTtl(ttl: number): number {
        return this.#minHoldUntil === 0 ? ttl : Math.max(ttl, Math.ceil(this.#minHoldUntil - monotonicNow()));
    }
}
