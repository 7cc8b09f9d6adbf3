/** The parts of the protocol that differ between an ordinary Redis deployment and one node of a Redlock. */
export interface StorePolicy {
    /** Whether a release may grant the lock to the first waiter. */
    readonly allowsHandoff: boolean;
    /** Whether a renewal during the grace period may recreate a lock that the server has lost. */
    readonly allowsReclaim: boolean;
    /**
     * Whether a holder may still be in this server's wait queue when it renews. With Redlock, a caller holds the lock
     * once a majority has granted it, while another node may still list the caller as a waiter or have a reservation
     * for it.
     */
    readonly mayRenewWhileQueued: boolean;
    /** The error code of a request during the grace period. */
    readonly graceErrorCode: 'CONNECTION_FAILED' | 'NO_QUORUM';
}

/** The policy of every topology except Redlock. */
export const DEFAULT_POLICY: StorePolicy = {
    allowsHandoff: true,
    allowsReclaim: true,
    mayRenewWhileQueued: false,
    graceErrorCode: 'CONNECTION_FAILED',
};
