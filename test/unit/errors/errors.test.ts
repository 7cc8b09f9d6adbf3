import { assert } from 'chai';
import { ConfigException, ConnectionException } from 'pip-services4-commons-node';
import { isLockError } from '../../../src';
import { classifyFailure, noPrimaryError, stallError } from '../../../src/connect/failures';
import { isTransientError, leaseEndedError, noQuorumError, serverError, toCallerError } from '../../../src/errors';

suite('isLockError', () => {
    test('matches any code of the package, or the given one', () => {
        const error = leaseEndedError('LOCK_LOST', ['key'], 'expired');
        assert.isTrue(isLockError(error));
        assert.isTrue(isLockError(error, 'LOCK_LOST'));
        assert.isFalse(isLockError(error, 'LOCK_TIMEOUT'));
    });

    test('rejects other values, even with one of the codes', () => {
        const lookalike = Object.assign(new Error('Closed.'), { code: 'CLOSED' });
        for (const value of [lookalike, new ConfigException(undefined, 'OTHER', 'Other.'), null, 'CLOSED']) {
            assert.isFalse(isLockError(value));
        }
    });
});

suite('toCallerError', () => {
    test('gives each caller its own details', async () => {
        const shared = serverError('CONNECTION_FAILED', 'redis:6379', 'is down.');
        const copies = await Promise.all(['a', 'b'].map((key) => toCallerError(shared, undefined, { key })));
        assert.deepEqual(
            [shared, ...copies].map((error): unknown => isLockError(error) && error.details?.getAsObject()),
            [{ address: 'redis:6379' }, { key: 'a', address: 'redis:6379' }, { key: 'b', address: 'redis:6379' }],
        );
    });

    test('passes other toolkit exceptions through', async () => {
        const error = new ConnectionException(undefined, 'DISCOVERY_DOWN', 'Down.');
        assert.strictEqual(await toCallerError(error, undefined), error);
    });
});

suite('Classification of server replies', () => {
    for (const [reply, code, isTransient] of [
        ['UNBLOCKED force unblock from blocking operation', 'CONNECTION_FAILED', true],
        ['ERR WAIT cannot be used with replica instances', 'CONNECTION_FAILED', true],
        ['LOADING Redis is loading the dataset in memory', 'CONNECTION_FAILED', true],
        ['CLUSTERDOWN The cluster is down', 'CONNECTION_FAILED', true],
        [
            'ERR Script attempted to execute a write command while the cluster is down and readonly',
            'CONNECTION_FAILED',
            true,
        ],
        ['ERR max number of clients reached', 'CONNECTION_FAILED', true],
        ['ERR Connection refused', 'CONNECTION_FAILED', true],
        ["OOM command not allowed when used memory > 'maxmemory'", 'SERVER_REFUSED', true],
        ['WRONGPASS invalid username-password pair', 'SERVER_REFUSED', false],
        ["ERR unknown command 'evalsha'", 'SERVER_REFUSED', false],
    ] as const) {
        test(`"${reply}" is ${code} and ${isTransient ? 'transient' : 'permanent'}, also for a copy`, async () => {
            const error = classifyFailure(Object.assign(new Error(reply), { name: 'ReplyError' }), 'a:1', 'opening');
            assert.strictEqual(error.code, code);
            assert.deepEqual(
                [isTransientError(error), isTransientError(await toCallerError(error, undefined))],
                [isTransient, isTransient],
            );
        });
    }
});

suite('The HTTP status', () => {
    const refusal = (reply: string): Error =>
        classifyFailure(Object.assign(new Error(reply), { name: 'ReplyError' }), 'redis:6379', 'opening');

    for (const [description, error, status] of [
        ['an outage', serverError('CONNECTION_FAILED', 'redis:6379', 'is down.'), 503],
        ['a missing quorum', noQuorumError([]), 503],
        ['a full server', refusal('OOM command not allowed'), 503],
        ['a wrong password', refusal('WRONGPASS invalid username-password pair'), 500],
        ['a bad certificate', classifyFailure(new Error('self-signed certificate'), 'redis:6379', 'opening'), 500],
        ['a lost lock', leaseEndedError('LOCK_LOST', ['key'], 'expired'), 500],
    ] as const) {
        test(`of ${description} is ${status}`, async () => {
            assert.propertyVal(await toCallerError(error, undefined), 'status', status);
        });
    }
});

suite('A connection attempt that times out', () => {
    test('suggests a TLS mismatch when opening, whichever timer fires first', () => {
        for (const cause of [stallError(500, 'connect_timeout'), new Error('connect ETIMEDOUT')]) {
            assert.match(classifyFailure(cause, 'redis:6379', 'opening').message, /options\.connect_timeout.*TLS/);
        }
    });

    test('suggests a TLS mismatch if a Sentinel has stayed silent, or has closed the connection', () => {
        for (const cause of [stallError(1000), new Error('Connection is closed.')]) {
            assert.include(
                classifyFailure(noPrimaryError([cause]), 'sentinel:26379', 'opening').message,
                'expects TLS',
            );
        }
    });

    test('does not suggest it once the configuration has worked', () => {
        assert.notInclude(classifyFailure(new Error('connect ETIMEDOUT'), 'redis:6379', 'open').message, 'TLS');
    });
});
