import * as acquisition from '../../src/acquire/Acquisition';
import { afterTest } from './hooks';

const { FINAL_REPLY_TIMEOUT_MS } = acquisition;
const HOUR_MS = 3_600_000;

/**
 * Lets a call whose timeout has passed wait for the reply to its last request, until the test ends. The call still
 * stops waiting for the lock at its timeout, and `options.command_timeout` still applies.
 *
 * Normally, a call gives up {@link FINAL_REPLY_TIMEOUT_MS} after its timeout, and throws `CONNECTION_FAILED` if it has
 * had no reply at all. On an overloaded machine, a healthy Redis can take longer than that.
 */
export function allowLateReplies(): void {
    const acquisitionModule: object = acquisition;
    Object.assign(acquisitionModule, { FINAL_REPLY_TIMEOUT_MS: HOUR_MS });
    afterTest(() => Object.assign(acquisitionModule, { FINAL_REPLY_TIMEOUT_MS }));
}
