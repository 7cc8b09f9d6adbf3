import { AsyncLocalStorage } from 'node:async_hooks';
import { once } from 'node:events';
import { assert } from 'chai';
import { RedisLock, type LockEvent } from '../../../src';
import { MemoryStore } from '../../../src/store/memory/MemoryStore';
import { RetryScheduler } from '../../../src/util/retry';
import { afterTest } from '../../support/hooks';
import { toConfig, type Settings } from '../../support/locks';
import { waitForWaiters } from '../../support/lockState';
import { RedisServer } from '../../support/RedisServer';
import { recordSocketContexts } from '../../support/socketContexts';
import { waitFor } from '../../support/waitFor';

/** Holds the name of the request that is being served. */
const requests = new AsyncLocalStorage<string>();

function createUnopenedLock(settings: Settings): RedisLock {
    const lock = new RedisLock(toConfig(settings));
    afterTest(() => lock.close(null));
    return lock;
}

/** Returns a list that receives the current request whenever the lock client reports a matching event. */
function recordEventContexts(lock: RedisLock, matches: (event: LockEvent) => boolean): unknown[] {
    const contexts: unknown[] = [];
    lock.addListener({ onEvent: (event) => void (matches(event) && contexts.push(requests.getStore())) });
    return contexts;
}

suite('The async context of a request', () => {
    let redis: RedisServer;

    suiteSetup(async () => {
        redis = await RedisServer.startForSuite();
        await redis.client.ping();
    });
    suiteTeardown(async () => {
        requests.disable();
        await redis.stop();
    });

    test('is kept by the callback, the events and the continuation of the call that opens the client', async () => {
        const lock = createUnopenedLock(redis.settings);
        const eventContexts = recordEventContexts(lock, ({ type }) => type === 'start' || type === 'end');
        await requests.run('first', async () => {
            assert.strictEqual(await lock.withLock(null, 'own', () => requests.getStore()), 'first');
            assert.strictEqual(requests.getStore(), 'first');
        });
        assert.deepEqual([...new Set(eventContexts)], ['first']);
    });

    test("is kept by a waiter that another request's release wakes", async () => {
        const lock = createUnopenedLock(redis.settings);
        const lease = await requests.run('holder', () => lock.acquire(null, 'handoff'));
        const waiting = requests.run('waiter', () => lock.withLock(null, 'handoff', () => requests.getStore()));
        await waitForWaiters(lock, 'handoff', 1);
        await requests.run('holder', () => lease.release());
        assert.strictEqual(await waiting, 'waiter');
    });

    test("does not reach the warnings and abort listeners of another request's lease after a reconnect", async () => {
        const lock = createUnopenedLock(redis.settings);
        const warningContexts = recordEventContexts(lock, (event) => event.type === 'log' && event.level === 'warn');
        await requests.run('first', () => lock.withLock(null, 'opener', () => undefined));
        const { signal } = await requests.run('second', () => lock.acquire(null, 'lost'));
        let listenerContext: unknown = 'not called';
        signal.addEventListener('abort', () => (listenerContext = requests.getStore()));

        await redis.client.set('lost', 'another holder');
        await Promise.all([once(signal, 'abort'), redis.client.call('CLIENT', 'KILL', 'TYPE', 'normal')]);
        assert.notInclude(['first', 'not called'], listenerContext);
        assert.isNotEmpty(warningContexts);
        assert.notInclude(warningContexts, 'first');
    });

    test('does not reach the subscriber that the first waiter creates, or its successor', async () => {
        const lock = createUnopenedLock(redis.settings);
        const lease = await lock.acquire(null, 'busy');
        const socketContexts = recordSocketContexts(requests);
        const waiting = requests.run('waiter', () => lock.withLock(null, 'busy', () => undefined));
        await waitForWaiters(lock, 'busy', 1);
        await waitFor(() => redis.client.call('CLIENT', 'KILL', 'TYPE', 'pubsub'));
        await waitFor(() => socketContexts.length >= 2);
        await Promise.all([lease.release(), waiting]);
        assert.notInclude(socketContexts, 'waiter');
    });

    test('does not reach the connection that serves the releases after close', async () => {
        const lock = createUnopenedLock(redis.settings);
        await lock.acquireLock(null, 'late', 30_000);
        await lock.close(null);
        const socketContexts = recordSocketContexts(requests);
        await requests.run('late', () => lock.releaseLock(null, 'late'));
        assert.deepEqual(socketContexts, [undefined]);
    });

    test('does not reach the timer that reports the age of all leases', async () => {
        const lock = new RedisLock(new MemoryStore());
        afterTest(() => lock.close(null));
        const gaugeContexts = recordEventContexts(
            lock,
            (event) => event.type === 'gauge' && event.name === 'lease.oldest_age' && event.value > 0,
        );
        await lock.open(null);
        await requests.run('first', () => lock.acquire(null, 'key'));
        await waitFor(() => gaugeContexts.length > 0);
        assert.isUndefined(gaugeContexts[0]);
    });

    test('does not reach the retries of other requests', async () => {
        const scheduler = new RetryScheduler();
        const retryContexts: unknown[] = [];
        requests.run('first', () => scheduler.add('outage', () => undefined));
        requests.run('second', () => scheduler.add('outage', () => void retryContexts.push(requests.getStore())));
        await waitFor(() => retryContexts.length > 0);
        assert.notInclude(retryContexts, 'first');
    });
});
