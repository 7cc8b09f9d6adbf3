import type { LockErrorCode, LookupService } from '../errors';

/** A problem of a connection that is only logged, and changes no state. `ConnectionObserver` has the messages. */
export type ConnectionWarning = Readonly<
    /**
     * The client cannot receive notifications from this server, although the server is reachable. Reported each time
     * that the server finds a requested key busy while this problem lasts.
     */
    | { kind: 'notifications-missing'; address: string }
    /**
     * A failover has left the new primary with fewer replicas than `options.replicas` asks for. Writes then wait for
     * only `required` replicas. Reported once per connection.
     */
    | { kind: 'fewer-replicas'; address: string; required: number }
    /**
     * Too few replicas have acknowledged a write. Not reported again for the same connection until enough replicas have
     * acknowledged a later write.
     */
    | { kind: 'replicas-missing'; address: string; received: number; required: number }
    /** The Cluster is gone, and the client has followed the seeds at `address` to an unrelated Cluster. */
    | { kind: 'cluster-replaced'; address: string }
    /** The Sentinel at `address` does not let us subscribe to its failovers, so the client polls it. */
    | { kind: 'sentinel-subscribe-denied'; address: string }
    /** The primary works, but every Sentinel keeps failing or rejecting us. Reported once for each such period. */
    | { kind: 'sentinels-unavailable'; address: string; cause: Error }
    /**
     * The JavaScript runtime (Bun, for example) cannot abort a TLS connection with a TCP reset. If the client abandons
     * such a connection, its requests may still reach the server later. Reported when each affected connection opens.
     */
    | { kind: 'reset-unavailable' }
    /** The lookup of the addresses or of the credentials has failed. Reported for each failure. */
    | { kind: 'lookup-failed'; service: LookupService; code: LockErrorCode | 'UNKNOWN' }
>;
