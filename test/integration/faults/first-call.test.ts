import { assert } from 'chai';
import { RedisLock } from '../../../src';
import { assertRejects } from '../../support/assertRejects';
import { afterTest } from '../../support/hooks';
import { waitFor } from '../../support/waitFor';

const CLOSED_PORT = 1;

// job-recipes.test.ts shows that such a call acquires its lock when the outage ends.
suite("An outage at a client's first call", () => {
    let lock: RedisLock;
    let warnings: string[];

    setup(() => {
        lock = new RedisLock({
            connection: { host: '127.0.0.1', port: CLOSED_PORT },
            options: { connect_timeout: 50 },
        });
        afterTest(() => lock.close(null));
        warnings = [];
        lock.addListener({ onEvent: (event) => event.type === 'log' && warnings.push(event.message) });
    });

    const isRetrying = (): boolean => warnings.some((message) => message.startsWith('Still waiting for lock "key"'));

    test('is reported by a call with the default timeout once the client has failed to open', async () => {
        // The default timeout exceeds the TTL, and so the timeout of this test.
        await assertRejects(lock.acquire(null, 'key', { ttl: 3_600_000 }), 'CONNECTION_FAILED');
    });

    test('is reported by a call with its own timeout only when that has nearly elapsed', async () => {
        const startedAt = performance.now();
        await assertRejects(lock.tryAcquire(null, 'key', { timeout: 500 }), 'CONNECTION_FAILED');
        assert.isAbove(performance.now() - startedAt, 390);
    });

    test('does not keep a signal from cancelling the call', async () => {
        const controller = new AbortController();
        const acquiring = lock.acquire(null, 'key', { timeout: Infinity, signal: controller.signal });
        const cancelling = waitFor(isRetrying).then(() => controller.abort());
        await Promise.all([assertRejects(acquiring, 'LOCK_ABORTED'), cancelling]);
    });

    test('does not let the call outlast a close that is followed at once by open', async () => {
        const reopen = async (): Promise<void> => {
            await lock.close(null);
            await lock.open(null).catch(() => undefined);
        };
        // The warning is logged just before the call pauses between two attempts to open.
        const reopening = new Promise<void>((resolve) =>
            lock.addListener({ onEvent: (event) => event.type === 'log' && resolve(reopen()) }),
        );
        await assertRejects(lock.acquire(null, 'key', { timeout: Infinity }), 'CLOSED');
        await reopening;
    });

    test('does not keep close from ending the call', async () => {
        const acquiring = lock.acquire(null, 'key', { timeout: Infinity });
        await Promise.all([assertRejects(acquiring, 'CLOSED'), waitFor(isRetrying).then(() => lock.close(null))]);
    });
});
