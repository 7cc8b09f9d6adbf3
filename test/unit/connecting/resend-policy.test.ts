import { assert } from 'chai';
import {
    decideResend,
    FIRST_ATTEMPT,
    FIRST_ATTEMPT_ON_ONE_CONNECTION,
    type Attempt,
    type Circumstances,
} from '../../../src/connect/resendPolicy';

const SCRIPT_MISSING = new Error('NOSCRIPT No matching script.');
const DISCONNECTED = new Error('Connection is closed.');
const DEMOTED = new Error("READONLY You can't write against a read only replica.");
const OPEN: Circumstances = { isOpen: true, uploadsSinceSent: 0 };

/** Returns the attempt that follows a series of errors, and fails the test if the call gives up instead. */
function attemptAfter(errors: readonly Error[], first = FIRST_ATTEMPT, circumstances = OPEN): Attempt {
    return errors.reduce((attempt, error) => {
        const step = decideResend(attempt, error, circumstances);
        return step.action === 'fail' ? assert.fail(`The call gave up after "${error.message}"`) : step.attempt;
    }, first);
}

suite('The next step after a script has failed', () => {
    test('a missing script is uploaded at once, even while opening', () => {
        assert.deepEqual(decideResend(FIRST_ATTEMPT, SCRIPT_MISSING, { ...OPEN, isOpen: false }), {
            action: 'resend-now',
            attempt: { ...FIRST_ATTEMPT, mustUpload: true },
        });
    });

    test('a call leaves the upload to eight calls that have started theirs', () => {
        const uploads = (uploadsSinceSent: number): boolean =>
            attemptAfter([SCRIPT_MISSING], FIRST_ATTEMPT, { ...OPEN, uploadsSinceSent }).mustUpload;
        assert.deepEqual([7, 8].map(uploads), [true, false]);
    });

    test('a missing script does not replace the failure that the call reports', () => {
        assert.strictEqual(attemptAfter([DISCONNECTED, SCRIPT_MISSING]).failure, DISCONNECTED);
    });

    test('an upload that was interrupted is followed by the hash again', () => {
        assert.isFalse(attemptAfter([SCRIPT_MISSING, DISCONNECTED]).mustUpload);
    });

    test('a call survives three broken connections, but not four', () => {
        const attempt = attemptAfter([DISCONNECTED, DISCONNECTED, DISCONNECTED]);
        assert.strictEqual(decideResend(attempt, DISCONNECTED, OPEN).action, 'fail');
    });

    test('a call that is limited to one connection fails when that breaks', () => {
        assert.strictEqual(decideResend(FIRST_ATTEMPT_ON_ONE_CONNECTION, DISCONNECTED, OPEN).action, 'fail');
    });

    test('a script that a demoted primary has refused is resent after a pause, any number of times', () => {
        const attempt = attemptAfter(
            Array.from({ length: 10 }, () => DEMOTED),
            FIRST_ATTEMPT_ON_ONE_CONNECTION,
        );
        assert.strictEqual(decideResend(attempt, DEMOTED, OPEN).action, 'resend-after-pause');
    });

    test('a connection that is not open resends after neither a disconnect nor a demotion', () => {
        for (const error of [DISCONNECTED, DEMOTED]) {
            assert.strictEqual(decideResend(FIRST_ATTEMPT, error, { ...OPEN, isOpen: false }).action, 'fail');
        }
    });

    test('any other error ends the call', () => {
        assert.strictEqual(decideResend(FIRST_ATTEMPT, new Error('OOM command not allowed'), OPEN).action, 'fail');
    });
});
