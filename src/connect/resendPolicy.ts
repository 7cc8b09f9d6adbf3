/* Decides what happens after a script has failed. It does no I/O and reads no clock: `RedisConnection` does both. */
import { failureKind } from './failures';

/** Enough to replace a stale connection, and few enough to report a real outage within a fraction of a second. */
const MAX_RESENDS_AFTER_DISCONNECT = 3;

/** Of thousands of calls that miss the script cache together, this many upload the script. The others follow them. */
const MAX_CONCURRENT_UPLOADS = 8;

/** Describes one sending of a script, and what the earlier ones of the same call have left behind. */
export interface Attempt {
    /** Whether to send the text of the script instead of its hash. */
    readonly mustUpload: boolean;
    /** How many more broken connections the call survives. */
    readonly resendsLeft: number;
    /** The error to report if the call runs out of time. Undefined as long as it has only missed the script cache. */
    readonly failure: unknown;
}

/** The state of the connection at the moment at which an attempt has failed. */
export interface Circumstances {
    /** False while the connection is opening, when `open` does the retrying, and after it has been closed. */
    readonly isOpen: boolean;
    /** How many uploads have started on this connection since just before the attempt was sent. */
    readonly uploadsSinceSent: number;
}

export type NextStep =
    /** The call fails with the error of this attempt. */
    | { readonly action: 'fail' }
    /** The call makes another attempt, if it has time left. */
    | { readonly action: 'resend-now' | 'resend-after-pause'; readonly attempt: Attempt };

/** The first attempt of a call that may be sent again although a broken connection has left its outcome unknown. */
export const FIRST_ATTEMPT: Attempt = {
    mustUpload: false,
    resendsLeft: MAX_RESENDS_AFTER_DISCONNECT,
    failure: undefined,
};

/** The first attempt of a call that fails when its connection breaks. */
export const FIRST_ATTEMPT_ON_ONE_CONNECTION: Attempt = { ...FIRST_ATTEMPT, resendsLeft: 0 };

/** Returns what a call does after `attempt` has failed with `error`, an error of ioredis. */
export function nextStep(attempt: Attempt, error: unknown, { isOpen, uploadsSinceSent }: Circumstances): NextStep {
    const kind = failureKind(error);
    if (kind === 'script-missing') {
        const mustUpload = uploadsSinceSent < MAX_CONCURRENT_UPLOADS;
        return { action: 'resend-now', attempt: { ...attempt, mustUpload } };
    }
    const resendsLeft = kind === 'disconnected' ? attempt.resendsLeft - 1 : attempt.resendsLeft;
    if (kind === 'final' || resendsLeft < 0 || !isOpen) return { action: 'fail' };
    return { action: 'resend-after-pause', attempt: { mustUpload: false, resendsLeft, failure: error } };
}
