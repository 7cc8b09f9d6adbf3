import { inspect } from 'node:util';
import { assert } from 'chai';
import type { ApplicationException } from 'pip-services4-commons-node';

/** Asserts that a promise rejects, optionally with the given error code, and returns the error. */
export async function assertRejects(promise: Promise<unknown>, code?: string): Promise<ApplicationException> {
    const error = await promise.then(
        (value) => assert.fail(`Expected a rejection, but got ${inspect(value)}`),
        (reason: ApplicationException) => reason,
    );
    if (code !== undefined) assert.strictEqual(error.code, code, error.stack);
    return error;
}
