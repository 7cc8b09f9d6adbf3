import { traceIdOf } from '../context';
import { abbreviate, badArgument } from '../errors';
import type { LockListener, LogEvent } from './LockEvent';

/** A logger such as `console`, or one of pino or winston. Each method receives one string. */
export interface PlainLogger {
    /**
     * Receives a line each time a lock is acquired or released. If the logger is `console`, this method is not called,
     * because `console` has no log level that could mute it.
     */
    debug?(message: string): unknown;
    info(message: string): unknown;
    warn(message: string): unknown;
    error(message: string): unknown;
}

/**
 * @internal
 * @throws BadRequestException `BAD_ARGUMENT`
 */
export function loggerListener(logger: PlainLogger): LockListener {
    if ((['info', 'warn', 'error'] as const).some((level) => typeof logger?.[level] !== 'function')) {
        throw badArgument('logger', 'must have the methods info, warn and error, as console has.');
    }
    // The methods of a toolkit logger take a context first, and would mistake the message for that context.
    if ('getLevel' in logger && 'fatal' in logger) {
        throw badArgument('logger', 'belongs to the toolkit. Pass it to setReferences instead.');
    }
    return {
        onEvent(event) {
            if (event.type !== 'log' || (event.level === 'debug' && logger === console)) return undefined;
            return logger[event.level]?.(toLine(event));
        },
    };
}

/**
 * Puts everything into one string, because loggers disagree about further arguments. For example, pino takes fields
 * before the message, and winston takes them after it.
 */
function toLine({ message, context, error }: LogEvent): string {
    const traceId = traceIdOf(context);
    const line = traceId === undefined ? message : `[${formatTraceId(traceId)}] ${message}`;
    return error === undefined ? line : `${line}: ${error.stack ?? error.message}`;
}

/** A trace id can come from a request. A line break or an escape sequence in it must not forge a line of the log. */
function formatTraceId(traceId: string): string {
    return abbreviate(traceId).replaceAll(/[\p{Control}\u2028\u2029]/gu, '?');
}
