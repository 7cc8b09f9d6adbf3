/* Decides what happens after a script has failed. It does no I/O and reads no clock: `RedisConnection` does both. */
import { failureKind } from './failures';

/**
 * How many times a call is resent after its connection has broken. Three resends are enough to get past a connection
 * that had died unnoticed, and few enough to report a real outage within a fraction of a second.
 */
const MAX_RESENDS_AFTER_DISCONNECT = 3;

/**
 * After a restart, thousands of calls can miss the script cache together. Only this many of them upload the script. The
 * others resend its hash, which reaches the server after those uploads.
 */
const MAX_CONCURRENT_UPLOADS = 8;

/** The state of a call that runs a script: how to send the next attempt, and what happened to the earlier ones. */
export interface Attempt {
    /** Whether to send the text of the script instead of its hash. */
    readonly mustUpload: boolean;
    /** How many more times the call may be resent after a broken connection. */
    readonly resendsLeft: number;
    /**
     * The error that caused the latest resend, to be reported if the call runs out of time. A NOSCRIPT reply is not
     * recorded here. Undefined on the first attempt.
     */
    readonly failure: unknown;
}

/** The state of the connection at the moment at which an attempt has failed. */
export interface Circumstances {
    /** False while the connection is opening, because `open` does its own retrying. Also false after `close`. */
    readonly isOpen: boolean;
    /**
     * How many times any call on this connection has sent a script's full text (EVAL) since the failed attempt began.
     * The count includes the attempt itself.
     */
    readonly uploadsSinceSent: number;
}

type ResendDecision =
    /** The call fails with the error of this attempt. */
    | { readonly action: 'fail' }
    /** The call makes another attempt, if it has time left. */
    | { readonly action: 'resend-now' | 'resend-after-pause'; readonly attempt: Attempt };

/** The initial state of a call that is safe to resend after a broken connection, even if its script has already run. */
export const FIRST_ATTEMPT: Attempt = {
    mustUpload: false,
    resendsLeft: MAX_RESENDS_AFTER_DISCONNECT,
    failure: undefined,
};

/** The initial state of a call that must not be resent after a broken connection. */
export const FIRST_ATTEMPT_ON_ONE_CONNECTION: Attempt = { ...FIRST_ATTEMPT, resendsLeft: 0 };

/** Returns what a call does after `attempt` has failed with `error`, an error of ioredis. */
export function decideResend(
    attempt: Attempt,
    error: unknown,
    { isOpen, uploadsSinceSent }: Circumstances,
): ResendDecision {
    const kind = failureKind(error);
    if (kind === 'script-missing') {
        const mustUpload = uploadsSinceSent < MAX_CONCURRENT_UPLOADS;
        return { action: 'resend-now', attempt: { ...attempt, mustUpload } };
    }
    const resendsLeft = kind === 'disconnected' ? attempt.resendsLeft - 1 : attempt.resendsLeft;
    if (kind === 'final' || resendsLeft < 0 || !isOpen) return { action: 'fail' };
    return { action: 'resend-after-pause', attempt: { mustUpload: false, resendsLeft, failure: error } };
}
