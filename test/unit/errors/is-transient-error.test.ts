import { assert } from 'chai';
import {
    ApplicationExceptionFactory,
    ConfigException,
    ConnectionException,
    ErrorDescriptionFactory,
} from 'pip-services4-commons-node';
import { Descriptor, References } from 'pip-services4-components-node';
import { isLockError, isTransientError } from '../../../src';
import { MemoryStore } from '../../../src/store/memory/MemoryStore';
import { assertRejects } from '../../support/assertRejects';
import { createLock, openLock } from '../../support/locks';
import { outageError } from '../../support/outageError';

suite('isTransientError', () => {
    function openWithFailingDiscovery(error: Error): Promise<void> {
        const lock = createLock({ 'connection.discovery_key': 'redis' });
        const discovery = { resolveAll: () => Promise.reject(error), resolveOne: () => Promise.reject(error) };
        lock.setReferences(References.fromTuples(new Descriptor('test', 'discovery', '*', '*', '1.0'), discovery));
        return lock.open(null);
    }

    test('is true for an outage of the store', async () => {
        const store = new MemoryStore();
        store.acquire = () => Promise.reject(outageError());
        const lock = await openLock({}, store);
        assert.isTrue(isTransientError(await assertRejects(lock.tryAcquire(null, 'key'))));
    });

    test('is true for an outage of the discovery service, however that reports it', async () => {
        for (const cause of [new Error('Down.'), new ConnectionException(undefined, 'DISCOVERY_DOWN', 'Down.')]) {
            const error = await assertRejects(openWithFailingDiscovery(cause), 'CONNECTION_FAILED');
            assert.isTrue(isTransientError(error));
            assert.include(error.message, 'Down.');
        }
    });

    test('is false for any other error of the discovery service', async () => {
        const cause = new ConfigException(undefined, 'BAD_TOKEN', 'The token is invalid.');
        assert.isFalse(isTransientError(await assertRejects(openWithFailingDiscovery(cause), 'BAD_TOKEN')));
    });

    test('is false for contention, a lost lease, a cancelled call and a closed client', async () => {
        const lock = await openLock({}, new MemoryStore());
        const lease = await lock.acquire(null, 'key');
        const errors = [await assertRejects(lock.acquire(null, 'key', { timeout: 0 }), 'LOCK_TIMEOUT')];
        await lock.forceRelease(null, 'key', { holderId: lease.holderId });
        errors.push(await assertRejects(lease.renew(), 'LOCK_LOST'));
        errors.push(await assertRejects(lock.acquire(null, 'key', { signal: AbortSignal.abort() }), 'LOCK_ABORTED'));
        await lock.close(null);
        errors.push(await assertRejects(lock.acquire(null, 'key'), 'CLOSED'));
        assert.isEmpty(errors.filter(isTransientError));
    });

    test("is false for a callback's own connection errors, even with one of our codes", async () => {
        const lock = await openLock({}, new MemoryStore());
        const ofAnotherService = ApplicationExceptionFactory.create(ErrorDescriptionFactory.create(outageError()));
        for (const error of [
            new ConnectionException(undefined, 'CONNECT_FAILED', 'The database is down.'),
            new ConnectionException(undefined, 'CONNECTION_FAILED', 'The database is down.'),
            Object.assign(new Error('The database is down.'), { isTransient: true }),
            ofAnotherService,
        ]) {
            const thrown = await lock.withLock(null, 'key', () => Promise.reject(error)).catch((e: unknown) => e);
            assert.strictEqual(thrown, error);
            assert.isFalse(isTransientError(thrown));
        }
    });

    test('is false for values that are not errors', () => {
        assert.isEmpty([null, undefined, 'CONNECTION_FAILED', { isTransient: true }].filter(isTransientError));
    });

    test('leaves a permanent lock error its type', async () => {
        const error: unknown = await assertRejects(createLock({}).acquire(null, 'key'));
        assert.strictEqual(isLockError(error) && !isTransientError(error) && error.code, 'NOT_OPENED');
    });
});
