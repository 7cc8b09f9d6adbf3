import { serverError } from '../../src/errors';

/** The error with which a store reports a broken connection. */
export function outageError(address = 'memory'): Error {
    return serverError('CONNECTION_FAILED', address, 'is unavailable: read ECONNRESET');
}
