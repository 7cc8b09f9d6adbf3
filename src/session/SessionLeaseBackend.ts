import { isRetryable, toLockError } from '../errors';
import type { AutoRenewedGrant, LeaseBackend, ReleaseRequest } from '../lease/LeaseBackend';
import { LinkedList } from '../LinkedList';
import type { ListEntry } from '../LinkedList';
import type { LockStore } from '../store/LockStore';
import type { Telemetry } from '../Telemetry';
import { monotonicNow, sleep } from '../time';
import type { ActivityTracker } from './ActivityTracker';
import { RecentReleases } from './RecentReleases';
import { closedError } from './sessionErrors';
import type { SessionOptions } from './SessionOptions';

const CLEANUP_RETRY_DELAY_MS = 200;

/** What the backend needs from its session. */
export interface LeaseBackendHost {
    /** Undefined once the session has closed. */
    readonly store: LockStore | undefined;
    readonly activity: ActivityTracker;
    /** Runs an operation after the session has closed, on a connection that exists only for that purpose. */
    withTemporaryStore<T>(operation: (store: LockStore) => Promise<T>): Promise<T>;
}

/**
 * Serves the leases of one session. It sends their renewals and releases, retries a release through an outage, and
 * brings Redis up to date after a reconnect.
 */
export class SessionLeaseBackend implements LeaseBackend {
    readonly clientId: string;
    readonly gracePeriod: number;
    readonly telemetry: Telemetry;
    readonly #host: LeaseBackendHost;
    readonly #autoRenewedGrants = new LinkedList<AutoRenewedGrant>();
    readonly #recentReleases = new RecentReleases();

    constructor(host: LeaseBackendHost, { clientId, settings, telemetry }: SessionOptions) {
        this.clientId = clientId;
        this.gracePeriod = settings.grace_period;
        this.telemetry = telemetry;
        this.#host = host;
    }

    async renew(key: string, holderId: string, ttl: number): Promise<boolean> {
        const { store } = this.#host;
        if (store === undefined) throw closedError();
        try {
            return await store.renew(key, holderId, ttl);
        } catch (error) {
            this.telemetry.count('renew.exec_errors');
            throw toLockError(error, { key });
        }
    }

    async release(key: string, request: ReleaseRequest): Promise<boolean> {
        const { store } = this.#host;
        this.#remember(key, request);
        const send = (target: LockStore): Promise<boolean> => sendRelease(target, key, request);
        this.#host.activity.begin();
        try {
            return await (store === undefined ? this.#host.withTemporaryStore(send) : send(store));
        } catch (error) {
            if (!isRetryable(error)) throw toLockError(error, { key });
            void this.#retry(send, request.retryUntil);
            return true;
        } finally {
            this.#host.activity.end();
        }
    }

    releaseQuietly(key: string, request: ReleaseRequest): Promise<void> {
        this.#remember(key, request);
        return this.cleanUp((store) => sendRelease(store, key, request), request.retryUntil);
    }

    /**
     * Runs an idempotent operation, and retries it in the background after a transient error. Resolves after the first
     * attempt, and never rejects.
     *
     * @param retryUntil a time on the monotonic clock
     */
    async cleanUp(operation: (store: LockStore) => Promise<unknown>, retryUntil: number): Promise<void> {
        const { store } = this.#host;
        if (store === undefined) return;
        this.#host.activity.begin();
        try {
            await operation(store);
        } catch (error) {
            if (isRetryable(error)) void this.#retry(operation, retryUntil);
        } finally {
            this.#host.activity.end();
        }
    }

    trackAutoRenewal(grant: AutoRenewedGrant): ListEntry {
        this.telemetry.adjustGauge('lease.held', 1);
        this.#host.activity.begin();
        return this.#autoRenewedGrants.add(grant);
    }

    untrackAutoRenewal(entry: ListEntry): void {
        entry.remove();
        this.telemetry.adjustGauge('lease.held', -1);
        this.#host.activity.end();
    }

    /** The server may have restarted or been replaced, so holders must reclaim their locks or learn of the loss. */
    renewAll(): void {
        for (const grant of this.#autoRenewedGrants.toArray()) grant.renewNow();
    }

    /** After a failover, the new primary may have received a grant but not its release. */
    repeatRecentReleases(): void {
        for (const { key, holderId } of this.#recentReleases)
            this.#host.store?.release(key, holderId, 0).catch(() => false);
    }

    onSessionClosing(): void {
        const reason = closedError();
        for (const grant of this.#autoRenewedGrants.toArray()) grant.onSessionClosing(reason);
    }

    async #retry(operation: (store: LockStore) => Promise<unknown>, retryUntil: number): Promise<void> {
        if (this.#host.store === undefined || monotonicNow() >= retryUntil) return;
        this.#host.activity.begin();
        await sleep(CLEANUP_RETRY_DELAY_MS);
        this.#host.activity.end();
        await this.cleanUp(operation, retryUntil);
    }

    #remember(key: string, { holderId, retainUntil }: ReleaseRequest): void {
        // A repetition would cut the retention short.
        if (retainUntil === 0 || retainUntil <= monotonicNow()) this.#recentReleases.add({ key, holderId });
    }
}

function sendRelease(store: LockStore, key: string, { holderId, retainUntil }: ReleaseRequest): Promise<boolean> {
    const retainFor = retainUntil === 0 ? 0 : Math.max(0, Math.ceil(retainUntil - monotonicNow()));
    return store.release(key, holderId, retainFor);
}
