import type { Settings } from '../../config/settings';
import { serverError } from '../../errors';
import { monotonicNow } from '../../util/time';
import type { StorePolicy } from './StorePolicy';

/**
 * If `options.grace_period` is not set, this client takes no lock from a restarted server until the server has been up
 * for this long. The restart may have erased locks that are still in use. The pause gives auto-renewing holders time to
 * reconnect and learn that their locks are gone.
 */
const RESTART_HOLD_OFF_MS = 2000;

/**
 * For this long after a reconnect, the client asks the server to check its uptime before it grants a lock. Later checks
 * are unnecessary, because the server has then been up for longer than `RESTART_HOLD_OFF_MS`. The extra second is
 * needed because Redis reports its uptime in whole seconds.
 */
const HOLD_OFF_WINDOW_MS = RESTART_HOLD_OFF_MS + 1000;

/** The trailing script arguments that make a server with too little uptime refuse a grant. */
type GraceArguments = readonly [] | readonly [gracePeriod: number] | readonly [gracePeriod: number, 'best-effort'];

/**
 * Decides how long a restarted server must have been up before this client takes a lock from it.
 *
 * A server that has restarted may have lost locks whose holders are still working. If it granted those keys at once,
 * they would have two holders. There are two levels of protection:
 *
 * - With `options.grace_period`, the server grants nothing until it has been up for that long. By then, each lost lock
 *   has either expired or been **reclaimed**, which means that a renewal by its holder has recreated the key.
 * - Without the option, a client that has seen the connection drop still waits until the server has been up for
 *   {@link RESTART_HOLD_OFF_MS}. This is only a best effort, because other clients may not have seen the outage.
 */
export class GracePeriod {
    readonly #settings: Settings;
    readonly #policy: StorePolicy;
    #outages = 0;
    #holdOffUntil = 0;

    constructor(settings: Settings, policy: StorePolicy) {
        this.#settings = settings;
        this.#policy = policy;
    }

    /** Whether a connection is down, or was restored so recently that the server may have only just started. */
    get mayHaveRestarted(): boolean {
        return this.#outages > 0 || (this.#holdOffUntil > 0 && monotonicNow() < this.#holdOffUntil);
    }

    onConnectionLost(): void {
        this.#outages += 1;
    }

    onConnectionRestored(): void {
        this.#outages -= 1;
        this.#holdOffUntil = monotonicNow() + HOLD_OFF_WINDOW_MS;
    }

    /**
     * Returns the script arguments that say how long the server must have been up before it may grant a lock. The
     * result is empty if the uptime needs no check.
     */
    grantArguments(): GraceArguments {
        if (this.#settings.grace_period > 0) return [this.#settings.grace_period];
        return this.mayHaveRestarted ? [RESTART_HOLD_OFF_MS, 'best-effort'] : [];
    }

    /**
     * Returns the arguments that tell the RENEW and RELEASE scripts how long the grace period after a restart is.
     * During that period, RENEW recreates a lock that the restart has erased. RELEASE passes the lock to no waiter,
     * because another holder may still be about to recreate its lock.
     */
    reclaimArguments(): GraceArguments {
        const { grace_period } = this.#settings;
        return grace_period > 0 && this.#policy.allowsReclaim ? [grace_period] : [];
    }

    /** @param remaining the rest of the grace period in ms */
    error(address: string, remaining: number): Error {
        const { grace_period } = this.#settings;
        const reason = grace_period > 0 ? 'options.grace_period' : 'so that holders can detect lost locks';
        const predicate = `has just started and grants no locks for another ${remaining} ms (${reason}).`;
        return serverError(this.#policy.graceErrorCode, address, predicate);
    }
}
