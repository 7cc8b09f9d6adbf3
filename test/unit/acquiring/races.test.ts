import { setImmediate as nextIteration, setTimeout as sleep } from 'node:timers/promises';
import { assert } from 'chai';
import type { Lease, RedisLock } from '../../../src';
import { MemoryStore } from '../../../src/store/memory/MemoryStore';
import { assertRejects } from '../../support/assertRejects';
import { Gate, runMicrotasks } from '../../support/eventLoop';
import { openLock } from '../../support/locks';
import { isLocked, waitForWaiters } from '../../support/lockState';
import { outageError } from '../../support/outageError';
import { waitFor } from '../../support/waitFor';

suite('Races and slow replies', () => {
    let store: MemoryStore;
    let lock: RedisLock;

    setup(async () => {
        store = new MemoryStore();
        lock = await openLock({}, store);
    });

    /** Lists what the store receives from now on, such as `acquire a`. */
    function recordRequests(): string[] {
        const [acquire, release] = [store.acquire.bind(store), store.release.bind(store)];
        const requests: string[] = [];
        store.acquire = (key, ...args) => {
            requests.push(`acquire ${key}`);
            return acquire(key, ...args);
        };
        store.release = (terms) => {
            requests.push(`release ${terms.key}`);
            return release(terms);
        };
        return requests;
    }

    test('minHoldTime does not apply to a grant that an aborted caller never received', async () => {
        const outcomes = new Set<boolean>();
        for (let ticks = 0; ticks < 50; ticks++) {
            const key = `key:${ticks}`;
            const controller = new AbortController();
            const call = lock.acquire(null, key, { signal: controller.signal, minHoldTime: 60_000 }).catch(() => null);
            await runMicrotasks(ticks);
            controller.abort();
            const isAcquired = (await call) !== null;
            outcomes.add(isAcquired);
            await waitFor(() => isLocked(lock, key), isAcquired);
        }
        assert.lengthOf(outcomes, 2, 'the abort must both win and lose the race');
    });

    test('a campaign ends and leaves no lock, at whatever moment its signal aborts', async () => {
        for (let ticks = 0; ticks < 50; ticks++) {
            const controller = new AbortController();
            const election = lock.campaign(null, 'key', { signal: controller.signal }, () => undefined);
            await runMicrotasks(ticks);
            controller.abort();
            await election.done;
        }
        await waitFor(() => isLocked(lock, 'key'), false);
    });

    for (const [description, call] of [
        ['tryAcquireLock', () => lock.tryAcquireLock(null, 'slow', 100)],
        ['tryAcquire', () => lock.tryAcquire(null, 'slow', { ttl: 100 })],
        ['tryAcquire with a timeout', () => lock.tryAcquire(null, 'slow', { ttl: 100, timeout: 200 })],
        ['a multi-key tryAcquire', () => lock.tryAcquire(null, ['fast', 'slow'], { ttl: 100 })],
    ] as const) {
        test(`${description} throws, instead of reporting contention, if every grant arrives after its TTL`, async () => {
            const acquire = store.acquire.bind(store);
            store.acquire = async (key, ...args) => {
                const reply = await acquire(key, ...args);
                if (key === 'slow') await sleep(150);
                return reply;
            };
            await assertRejects(call(), 'CONNECTION_FAILED');
        });

        test(`${description} throws, instead of reporting contention, during an outage`, async () => {
            store.acquire = () => Promise.reject(outageError());
            await assertRejects(call(), 'CONNECTION_FAILED');
        });
    }

    test('a multi-key lock requests all its keys concurrently', async () => {
        const acquire = store.acquire.bind(store);
        let inFlight = 0;
        const concurrency: number[] = [];
        store.acquire = async (...args) => {
            concurrency.push((inFlight += 1));
            await sleep(1);
            inFlight -= 1;
            return acquire(...args);
        };
        await lock.acquire(null, ['a', 'b', 'c', 'd']);
        assert.deepEqual(concurrency, [1, 2, 3, 4]);
    });

    test('exactly one of two simultaneous multi-key tries wins, whatever their key order', async () => {
        const acquire = store.acquire.bind(store);
        const seenHolders = new Set<string>();
        // Delays all but the first key of each caller, so that the two calls interleave.
        store.acquire = async (key, holder, ...args) => {
            if (seenHolders.has(holder)) await sleep(20);
            seenHolders.add(holder);
            return acquire(key, holder, ...args);
        };
        const rival = await openLock({}, store);
        const leases = await Promise.all([lock.tryAcquire(null, ['a', 'b']), rival.tryAcquire(null, ['b', 'a'])]);
        assert.lengthOf(leases.filter(Boolean), 1);
    });

    test('a multi-key try does not give up while its own partial grant may be refusing a rival', async () => {
        const acquire = store.acquire.bind(store);
        // A rival takes one key ahead of each of the first attempts, and is refused the other.
        const refusals = ['b', 'a', 'b'];
        store.acquire = async (key, ...args) => {
            if (key !== refusals[0]) return acquire(key, ...args);
            refusals.shift();
            await nextIteration();
            return { status: 'contended', nextStep: 'wait', ticket: 2, retryIn: 0, holderId: undefined };
        };
        assert.isNotNull(await lock.tryAcquire(null, ['a', 'b']));
        assert.isEmpty(refusals);
    });

    test('a multi-key call that has yielded once does not wait out of order, which would stall the next', async () => {
        const rival = await openLock({}, store);
        const b = await rival.acquire(null, 'b');
        const waiter = lock.acquire(null, ['a', 'b']);
        await waitForWaiters(rival, 'b', 1);
        const a = await rival.acquire(null, 'a');
        await waitForWaiters(rival, 'b', 1);
        const requests = recordRequests();
        await b.release();
        await waitFor(() => requests.includes('release a'));
        const attempt = requests.slice(requests.lastIndexOf('acquire b'), requests.lastIndexOf('release b'));
        assert.deepEqual(attempt, ['acquire b', 'acquire a']);
        await a.release();
        await waiter;
    });

    test('a multi-key call gives its earlier keys up at once if others are waiting for the next', async () => {
        const blocker = await lock.acquire(null, 'b');
        const ahead = lock.withLock(null, 'b', () => undefined);
        await waitForWaiters(lock, 'b', 1);
        const requests = recordRequests();
        const waiter = lock.acquire(null, ['a', 'b']);
        await waitFor(() => requests.includes('release a'));
        assert.deepEqual(requests.slice(0, 3), ['acquire a', 'acquire b', 'release a']);
        await blocker.release();
        await Promise.all([ahead, waiter]);
    });

    suite('a multi-key call whose second key is on a server that is down', () => {
        let requests: string[];
        let isDown: boolean;

        setup(() => {
            const acquire = store.acquire.bind(store);
            isDown = true;
            store.acquire = (key, ...args) =>
                key === 'b' && isDown ? Promise.reject(outageError()) : acquire(key, ...args);
            requests = recordRequests();
        });

        /** Returns what the call has requested, once it has polled the second key a few times. */
        async function requestsDuringOutage(): Promise<string[]> {
            await waitFor(() => requests.filter((request) => request === 'acquire b').length > 3);
            isDown = false;
            return [...requests];
        }

        test('leaves its first key alone after the first attempt', async () => {
            const waiter = lock.acquire(null, ['a', 'b']);
            const requestsForA = (await requestsDuringOutage()).filter((request) => request.endsWith(' a'));
            assert.deepEqual(requestsForA, ['acquire a', 'release a']);
            await waiter;
        });

        test('gives up a first key for which it has waited after one failed request', async () => {
            isDown = false;
            const blocker = await lock.acquire(null, 'a');
            const waiter = lock.acquire(null, ['a', 'b']);
            await waitForWaiters(lock, 'a', 1);
            isDown = true;
            await blocker.release();
            await waitFor(() => isLocked(lock, 'a'), false);
            const sent = await requestsDuringOutage();
            assert.deepEqual(sent.slice(sent.lastIndexOf('acquire a')).slice(0, 3), [
                'acquire a',
                'acquire b',
                'release a',
            ]);
            await waiter;
        });
    });

    test('a multi-key call grows patient enough to renew its earlier keys, even without autoRenew', async () => {
        const rival = await openLock({}, store);
        const renew = store.renew.bind(store);
        let hasRenewed = false;
        store.renew = (...args) => {
            hasRenewed = true;
            return renew(...args);
        };
        const unrenewed = { ttl: 3_600_000, autoRenew: false, timeout: Infinity };
        let blocker = await rival.acquire(null, 'b', unrenewed);
        const waiter = lock.acquire(null, ['a', 'b'], { ...unrenewed, ttl: 900 });
        await waitForWaiters(rival, 'b', 1);
        // The rival gets the other key when the call has given it up, and the call then gets the one that was busy.
        for (let round = 0; round < 6; round++) {
            const previous = blocker;
            blocker = await rival.acquire(null, previous.key === 'a' ? 'b' : 'a', unrenewed);
            await waitForWaiters(rival, previous.key, 1);
            await previous.release();
            await waitForWaiters(rival, blocker.key, 1);
            if (hasRenewed) break;
        }
        assert.isTrue(hasRenewed);
        await blocker.release();
        assert.isTrue(await (await waiter).release());
    });

    test('a multi-key call starts over if an earlier key was lost during a long wait for the next', async () => {
        const rival = await openLock({}, store);
        const blocker = await rival.acquire(null, 'a');
        const waiter = lock.acquire(null, ['a', 'b'], { ttl: 3_600_000 });
        await waitForWaiters(rival, 'a', 1);
        const acquire = store.acquire.bind(store);
        let lostId: string | undefined;
        store.acquire = async (key, holderId, ...args) => {
            if (key === 'b' && lostId === undefined) {
                lostId = holderId;
                await rival.forceRelease(null, 'a', { holderId });
                // Longer than a grant may go unconfirmed.
                await sleep(1100);
            }
            return acquire(key, holderId, ...args);
        };
        await blocker.release();
        const lease = await waiter;
        assert.notEqual(lease.holderId, lostId);
        assert.isTrue(await lease.release());
    });

    test('renewals of the earlier keys do not hide that a late key of a multi-key lock has expired', async () => {
        const rival = await openLock({}, store);
        const acquire = store.acquire.bind(store);
        const blocker = await rival.acquire(null, 'a');
        const waiter = lock.acquire(null, ['b', 'a'], { ttl: 600, timeout: Infinity });
        await waitForWaiters(rival, 'a', 1);
        let successor: Lease | undefined;
        // During the grace period after a restart, a renewal recreates any key, even one that had another holder.
        const renew = store.renew.bind(store);
        store.renew = async (...args) => (await renew(...args)) || true;
        store.acquire = async (key, ...args) => {
            const reply = await acquire(key, ...args);
            if (key !== 'b' || reply.status !== 'granted') return reply;
            store.acquire = acquire;
            successor = await rival.acquire(null, 'b');
            return reply;
        };
        let isAcquired = false;
        void waiter.then(() => (isAcquired = true));
        await blocker.release();
        await waitFor(async () => isAcquired || (successor && (await rival.inspect(null, 'b')).waiters === 1));
        assert.isFalse(isAcquired);
        await successor?.release();
        await waiter;
    });

    test('a multi-key call that times out reports the key that was refused, although another has no reply', async () => {
        await lock.acquire(null, 'held');
        const [acquire, reply] = [store.acquire.bind(store), new Gate()];
        store.acquire = (key, ...args) =>
            key === 'slow' ? reply.opened.then(() => acquire(key, ...args)) : acquire(key, ...args);
        try {
            assert.isNull(await lock.tryAcquire(null, ['held', 'slow'], { timeout: 1 }));
        } finally {
            reply.open();
        }
    });

    test('a multi-key try throws if its rollback fails, because the key that it keeps may refuse its rival', async () => {
        await lock.acquire(null, 'held');
        const release = store.release.bind(store);
        store.release = () => {
            store.release = release;
            return Promise.reject(outageError());
        };
        await assertRejects(lock.tryAcquire(null, ['free', 'held']), 'CONNECTION_FAILED');
    });

    test('a multi-key try that is refused again has no second rollback to wait for', async () => {
        await lock.acquire(null, 'held');
        const requests = recordRequests();
        assert.isNull(await lock.tryAcquire(null, ['free', 'held']));
        assert.deepEqual(requests, ['acquire free', 'acquire held', 'release free', 'acquire held']);
    });

    test('after an outage, a multi-key waiter whose other key is slow does not delay other waiters', async () => {
        const [acquire, reply] = [store.acquire.bind(store), new Gate()];
        const failedKeys = new Set<string>();
        store.acquire = async (key, ...args) => {
            if (!failedKeys.has(key)) {
                failedKeys.add(key);
                throw outageError();
            }
            if (key === 'slow') await reply.opened;
            return acquire(key, ...args);
        };
        const multiKey = lock.acquire(null, ['fast', 'slow'], { timeout: Infinity });
        // It is now the first to probe the server.
        await nextIteration();
        let isServed = false;
        void lock.acquire(null, 'other', { timeout: Infinity }).then(() => (isServed = true));
        await waitFor(() => isServed).finally(() => reply.open());
        await multiKey;
    });

    test('an aborted call leaves no lock if its request runs after the rollback, and the reply is lost', async () => {
        const [acquire, request] = [store.acquire.bind(store), new Gate()];
        store.acquire = async (...args) => {
            await request.opened;
            await acquire(...args);
            throw outageError();
        };
        const controller = new AbortController();
        const call = lock.acquire(null, 'key', { signal: controller.signal });
        controller.abort();
        await assertRejects(call, 'LOCK_ABORTED');
        request.open();
        await lock.close(null);
        assert.isEmpty((await store.inspect('key')).holderIds);
    });

    test('a call that is aborted while its request is in flight leaves no lock', async () => {
        const [acquire, reply] = [store.acquire.bind(store), new Gate()];
        store.acquire = (...args) => reply.opened.then(() => acquire(...args));
        const controller = new AbortController();
        const call = lock.acquire(null, 'key', { signal: controller.signal });
        controller.abort();
        await assertRejects(call, 'LOCK_ABORTED');
        reply.open();
        await lock.close(null);
        assert.isEmpty((await store.inspect('key')).holderIds);
    });
});
