import type { Settings } from '../../config/settings';
import { serverError } from '../../errors';
import { monotonicNow } from '../../util/time';
import type { StorePolicy } from './StorePolicy';

/** Long enough for auto-renewing holders to reconnect after a restart and learn that their locks are gone. */
const RESTART_HOLD_OFF_MS = 2000;

/** The hold-off can only matter for this long after a reconnect, given that uptime is reported in whole seconds. */
const HOLD_OFF_WINDOW_MS = RESTART_HOLD_OFF_MS + 1000;

/** The trailing script arguments that make a server with too little uptime refuse a grant. */
export type GraceArguments =
    readonly [] | readonly [gracePeriod: number] | readonly [gracePeriod: number, 'best-effort'];

/**
 * Decides how long a restarted server must have been up before this client takes a lock from it.
 *
 * A server that restarted may have lost locks that are still held. `options.grace_period` waits until all of them have
 * expired or been reclaimed. Without it, a client that witnessed the outage still holds off briefly.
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

    /** Whether a connection is down, or has returned so recently that it may lead to a new server process. */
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

    /** The arguments for a script that grants a lock now. */
    grantArguments(): GraceArguments {
        if (this.#settings.grace_period > 0) return [this.#settings.grace_period];
        return this.mayHaveRestarted ? [RESTART_HOLD_OFF_MS, 'best-effort'] : [];
    }

    /** The arguments for a renewal or release, which let holders reclaim their locks during the grace period. */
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
