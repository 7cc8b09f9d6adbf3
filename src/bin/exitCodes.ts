import { constants } from 'node:os';
import { isLockError, type LockErrorCode } from '../errors';

/**
 * The codes from 64 up follow sysexits.h, so that a caller of `run` can tell them from a command's usual exit codes.
 */
export const ExitCode = {
    OK: 0,
    FAILURE: 1,
    USAGE: 64,
    UNAVAILABLE: 69,
    INTERNAL: 70,
    LOCK_BUSY: 75,
    LOCK_LOST: 76,
} as const;

/** A lock error that is not listed here is caused by an argument or by the configuration, and exits with `USAGE`. */
const EXIT_CODE_BY_ERROR: Partial<Record<LockErrorCode, number>> = {
    LOCK_TIMEOUT: ExitCode.LOCK_BUSY,
    LOCK_LOST: ExitCode.LOCK_LOST,
    CONNECTION_FAILED: ExitCode.UNAVAILABLE,
    SERVER_REFUSED: ExitCode.UNAVAILABLE,
    NO_QUORUM: ExitCode.UNAVAILABLE,
};

/** The arguments or the configuration file are invalid. */
export class UsageError extends Error {}

export function exitCodeForError(error: unknown): number {
    if (isLockError(error)) return EXIT_CODE_BY_ERROR[error.code] ?? ExitCode.USAGE;
    return error instanceof UsageError ? ExitCode.USAGE : ExitCode.INTERNAL;
}

/** The code that a shell reports for a process that was terminated by this signal. */
export function exitCodeForSignal(signal: NodeJS.Signals): number {
    return 128 + constants.signals[signal];
}
