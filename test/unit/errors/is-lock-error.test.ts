import { assert } from 'chai';
import {
    ApplicationExceptionFactory,
    BadRequestException,
    ErrorDescriptionFactory,
    InvalidStateException,
} from 'pip-services4-commons-node';
import { isLockError } from '../../../src';
import type * as errors from '../../../src/errors';
import { assertRejects } from '../../support/assertRejects';
import { createLock } from '../../support/locks';

suite('isLockError', () => {
    let notOpened: unknown;

    setup(async () => {
        notOpened = await assertRejects(createLock({}).acquire(null, 'key'));
    });

    test('recognizes an error thrown by the lock', () => {
        assert.isTrue(isLockError(notOpened));
    });

    test('compares the code if one is given', () => {
        assert.isTrue(isLockError(notOpened, 'NOT_OPENED'));
        assert.isFalse(isLockError(notOpened, 'LOCK_TIMEOUT'));
    });

    test('returns false for other errors', () => {
        assert.isFalse(isLockError(new Error('LOCK_TIMEOUT')));
        assert.isFalse(isLockError(new BadRequestException('trace', 'INVALID_ORDER', 'The order is invalid.')));
        for (const code of ['ECONNRESET', 'toString']) {
            assert.isFalse(isLockError(Object.assign(new Error(), { code })));
        }
    });

    test("returns false for another component's error with one of the codes", () => {
        const error = new InvalidStateException(undefined, 'NOT_OPENED', 'The database is not open.');
        assert.isFalse(isLockError(error));
        assert.isFalse(isLockError(error, 'NOT_OPENED'));
    });

    test('returns false for a lock error of another service', () => {
        assert.isFalse(isLockError(ApplicationExceptionFactory.create(ErrorDescriptionFactory.create(notOpened))));
    });

    test('recognizes the errors of a second copy of the package', () => {
        const path = require.resolve('../../../src/errors');
        const firstCopy = require.cache[path];
        Reflect.deleteProperty(require.cache, path);
        const secondCopy = module.require(path) as typeof errors;
        require.cache[path] = firstCopy;
        assert.notStrictEqual(secondCopy.isLockError, isLockError);
        assert.isTrue(isLockError(secondCopy.closedError(), 'CLOSED'));
    });

    test('returns false for values that are not errors', () => {
        for (const value of [null, undefined, 'LOCK_TIMEOUT', 42, {}]) assert.isFalse(isLockError(value));
    });
});
