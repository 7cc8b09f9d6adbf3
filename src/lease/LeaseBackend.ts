import type { ListEntry } from '../LinkedList';
import type { Telemetry } from '../Telemetry';

/** What leases need from the session in which they were acquired. */
export interface LeaseBackend {
    readonly clientId: string;
    /** `options.grace_period` in ms. */
    readonly gracePeriod: number;
    readonly telemetry: Telemetry;

    /** Resolves to false if the holder has lost the key. */
    renew(key: string, holderId: string, ttl: number): Promise<boolean>;

    /**
     * Releases a key for a caller, even after the session has closed.
     *
     * @returns false only if the store reports that the holder had lost the key. If the store is unavailable, the
     * release is retried in the background until the session closes.
     */
    release(key: string, request: ReleaseRequest): Promise<boolean>;

    /** Releases a key as internal cleanup. Never rejects, and does nothing once the session has closed. */
    releaseQuietly(key: string, request: ReleaseRequest): Promise<void>;

    /** Registers a lock while it is renewed automatically. */
    trackAutoRenewal(grant: AutoRenewedGrant): ListEntry;

    untrackAutoRenewal(entry: ListEntry): void;
}

/** Times are on the monotonic clock, so that they stay correct when the release is retried. */
export interface ReleaseRequest {
    readonly holderId: string;
    /** The key stays locked until then (`minHoldTime`). */
    readonly retainUntil: number;
    readonly retryUntil: number;
}

export interface AutoRenewedGrant {
    /** Brings the next renewal forward, to find out whether the store still has the lock. */
    renewNow(): void;
    onSessionClosing(reason: Error): void;
}
