/** The parts of the protocol that differ between an ordinary Redis deployment and one node of a Redlock. */
export interface StorePolicy {
    /** Whether a release may grant the lock to the first waiter. */
    readonly allowsHandoff: boolean;
    /** Whether a renewal during the grace period may recreate a lock that the server has lost. */
    readonly allowsReclaim: boolean;
    /** Whether a holder that renews may so far have only a reservation, or a position in the wait queue. */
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
