import { setTimeout as sleep } from 'node:timers/promises';
import { assert } from 'chai';
import { isLockError, type RedisLock } from '../../src';
import { scriptKeysFor } from '../../src/store/redis/auxiliaryKeys';
import { ACQUIRE } from '../../src/store/redis/scripts';
import { PRIORITY_TICKET } from '../../src/store/redlock/RedlockStore';
import { assertRejects } from '../support/assertRejects';
import { afterTest } from '../support/hooks';
import { LockProcess } from '../support/LockProcess';
import { connectionSettings, openLock, type Settings } from '../support/locks';
import { isLocked, waitForWaiters } from '../support/lockState';
import { holdersKey, queueKey } from '../support/redisKeys';
import { RedisServer } from '../support/RedisServer';
import { TcpProxy } from '../support/TcpProxy';
import { WaiterGroup } from '../support/WaiterGroup';
import { waitFor } from '../support/waitFor';
import { lockContract } from './lockContract';
import { outageContract } from './outageContract';

/** The longest TTL, and therefore the uptime that a node needs before it may vote. */
const MAX_TTL_MS = 3000;

suite('Redlock', () => {
    let nodes: [RedisServer, RedisServer, RedisServer];

    suiteSetup(async () => {
        const start = (): Promise<RedisServer> => RedisServer.startForSuite();
        nodes = await Promise.all([start(), start(), start()]);
    });
    suiteTeardown(() => Promise.all(nodes.map((node) => node.stop())));

    setup(async () => {
        // The previous test may have restarted a node.
        await waitUntilEligible(nodes);
        for (const { client } of nodes) await client.flushall();
    });

    /** Waits until every node may vote. Redis reports its uptime in whole seconds. */
    function waitUntilEligible(servers: readonly RedisServer[]): Promise<void> {
        return waitFor(async () => {
            const infos = await Promise.all(servers.map(({ client }) => client.info('server')));
            return infos.every((info) => Number(/uptime_in_seconds:(\d+)/.exec(info)?.[1]) > MAX_TTL_MS / 1000 + 1);
        });
    }

    function redlockSettings(): Settings {
        return { ...connectionSettings(nodes), 'options.topology': 'redlock', 'options.ttl': MAX_TTL_MS };
    }

    function open(settings: Settings = {}): Promise<RedisLock> {
        return openLock({ ...redlockSettings(), ...settings });
    }

    lockContract(open, { isRedlock: true, maxTtl: MAX_TTL_MS });

    outageContract(open, 'NO_QUORUM', [
        [
            'a majority of the nodes is paused',
            () => nodes.slice(1).forEach((node) => node.pause()),
            () => nodes.forEach((node) => node.resume()),
        ],
    ]);

    test('resume is rejected even if the key is free', async () => {
        await assertRejects((await open()).resume(null, 'key', 'job'), 'BAD_ARGUMENT');
    });

    test('renew is rejected by name, whether or not the key is held', async () => {
        const lock = await open();
        await lock.acquire(null, 'held', { owner: 'job' });
        for (const key of ['held', 'free']) {
            const { message } = await assertRejects(lock.renew(null, key, 'job', 1000), 'BAD_ARGUMENT');
            assert.match(message, /^renew is not supported with the redlock topology/);
        }
    });

    suite('with a slow third node', () => {
        let proxy: TcpProxy;
        let lock: RedisLock;

        setup(async () => {
            proxy = await TcpProxy.start(nodes[2].port);
            lock = await open(connectionSettings([nodes[0], nodes[1], proxy]));
            proxy.delay(50);
        });

        test('a renewal restores the key on it', async () => {
            const lease = await lock.acquire(null, 'key');
            await waitFor(() => nodes[2].client.del('key'));
            await waitFor(() => nodes[2].client.get('key'), lease.holderId);
        });

        test('inspect reports a holder whose majority includes an unreachable node', async () => {
            const lease = await lock.acquire(null, 'key', { autoRenew: false });
            for (const { client } of nodes) await waitFor(() => client.persist('key'));
            await nodes[0].client.del('key');
            await proxy.stop();
            assert.nestedPropertyVal(await lock.inspect(null, 'key'), 'holders.0.holderId', lease.holderId);
        });

        test('forceRelease by holder id clears a leftover key on a minority', async () => {
            const { holderId } = await lock.withLock(null, 'other', (lease) => lease);
            await nodes[0].client.set('key', holderId);
            await lock.forceRelease(null, 'key', { holderId });
            assert.strictEqual(await nodes[0].client.exists('key'), 0);
        });

        test('a loss is detected although another node fails first', async () => {
            const lease = await lock.acquire(null, 'key');
            for (const { client } of nodes) await waitFor(() => client.del('key'));
            await nodes[0].client.rpush('key', 'not a string');
            await assertRejects(lease.renew(), 'LOCK_LOST');
        });
    });

    for (const [fault, injectFault] of [
        ['is paused', (node: RedisServer) => node.pause()],
        ['restarts without its data', (node: RedisServer) => node.restart()],
        ['is killed', (node: RedisServer) => (afterTest(() => node.restart()), node.kill())],
    ] as const) {
        test(`serves every waiter when the queue coordinator ${fault}`, async () => {
            const settings = { 'options.command_timeout': 500 };
            const [lock, rival, idle] = [await open(settings), await open(settings), await open(settings)];
            const waiters = await WaiterGroup.enqueue([lock, rival], 'key', 20);
            assert.isNull(await idle.tryAcquire(null, 'key'));
            await waiters.drain(() => injectFault(nodes[0]));
            assert.isNotNull(await idle.tryAcquire(null, 'key'));
        });
    }

    test('serves 40 looping callers from 4 processes in nearly FIFO order', async () => {
        const lock = await open();
        const children = await Promise.all([1, 2, 3, 4].map(() => LockProcess.start(redlockSettings())));
        const initialLease = await lock.acquire(null, 'key');
        const callers: Promise<number[]>[] = [];
        for (let round = 0; round < 10; round++) {
            for (const child of children) {
                const caller = child.run(async (state, count) => {
                    const tokens: number[] = [];
                    while (tokens.length < count) {
                        const lease = await state.lock.acquire(null, 'key', { timeout: 60_000 });
                        tokens.push(lease.fencingToken);
                        await lease.release();
                    }
                    return tokens;
                }, 3);
                callers.push(caller);
                await waitForWaiters(lock, 'key', callers.length);
            }
        }
        await initialLease.release();
        const tokensByCaller = await Promise.all(callers);
        const grantOrder = tokensByCaller.flat().toSorted((a, b) => a - b);
        for (const [position, [firstToken = 0]] of tokensByCaller.entries()) {
            assert.closeTo(grantOrder.indexOf(firstToken), position, 5);
        }
    });

    test('grants a free key to exactly one of several simultaneous tries', async () => {
        const locks = await Promise.all([1, 2, 3, 4, 5].map(() => open()));
        for (let round = 0; round < 300; round++) {
            const tries = locks.map((lock) => lock.tryAcquireLock(null, `key:${round}`, MAX_TTL_MS));
            assert.lengthOf((await Promise.all(tries)).filter(Boolean), 1);
        }
    });

    suite('while a rival has the votes of all nodes but the first', () => {
        setup(async () => {
            for (const { client } of nodes.slice(1)) await client.set('key', 'rival');
        });

        test('a try wins if the rival gives them back, however many attempts that takes', async () => {
            const lock = await open({ 'options.command_timeout': 60_000 });
            const scripts = await nodes[1].scriptCalls();
            const trying = lock.tryAcquire(null, 'key');
            await waitFor(async () => (await nodes[1].scriptCalls()) > scripts + 30);
            for (const { client } of nodes.slice(1)) await client.del('key');
            assert.isNotNull(await trying);
        });

        test('a try gives up if the rival keeps them, and leaves no vote behind', async () => {
            const lock = await open({ 'options.command_timeout': 1000 });
            assert.isNull(await lock.tryAcquire(null, 'key'));
            await waitFor(() => nodes[0].client.exists('key'), 0, 1000);
        });

        test('a call that may wait queues instead of repeating its try', async () => {
            const lock = await open({ 'options.command_timeout': 60_000 });
            const waiter = lock.acquire(null, 'key');
            await waitFor(() => nodes[1].client.zcard(queueKey('key')), 1);
            for (const { client } of nodes.slice(1)) await client.del('key');
            await waiter;
        });
    });

    test('a try returns to the first node after its recovery, so that it agrees with the tries of others', async () => {
        const proxy = await TcpProxy.start(nodes[0].port);
        const lock = await open({
            ...connectionSettings([proxy, nodes[1], nodes[2]]),
            'options.command_timeout': 60_000,
        });
        await nodes[0].client.config('SET', 'maxmemory', '1');
        await lock.tryAcquire(null, 'another key', { autoRenew: false });
        await nodes[0].client.config('SET', 'maxmemory', '0');
        // The votes of a rival that the first node is about to refuse.
        for (const { client } of nodes.slice(1)) await client.set('key', 'rival');
        proxy.delay(50);
        const trying = lock.tryAcquire(null, 'key');
        await waitFor(() => nodes[0].client.exists('key'));
        for (const { client } of nodes.slice(1)) await client.del('key');
        assert.isNotNull(await trying);
    });

    test('keeps a candidate waiting while the first node denies its scripts', async () => {
        const [leader, standby] = [await open(), await open()];
        const lease = await leader.acquire(null, 'key');
        const election = standby.campaign(null, 'key', () => undefined);
        await waitForWaiters(leader, 'key', 1);
        await nodes[0].client.acl('SETUSER', 'default', '-evalsha');
        try {
            await Promise.race([election.done, waitFor(() => nodes[1].client.zcard(queueKey('key')), 1)]);
            await lease.release();
            await waitFor(() => election.isLeader);
        } finally {
            await nodes[0].client.acl('SETUSER', 'default', '+evalsha');
        }
    });

    test('ends a wait with a permanent error that all nodes have', async () => {
        const lock = await open();
        await lock.acquire(null, 'key');
        const waiter = lock.acquire(null, 'key', { timeout: Infinity });
        await waitForWaiters(lock, 'key', 1);
        for (const { client } of nodes) await client.multi().del('key').lpush('key', 'application data').exec();
        assert.include((await assertRejects(waiter, 'SERVER_REFUSED')).message, 'WRONGTYPE');
    });

    test('never reports an unused key as taken while the first node is paused', async () => {
        const lock = await open();
        nodes[0].pause();
        const outcome = await lock.tryAcquire(null, 'key', { ttl: 2000 }).catch((error: unknown) => error);
        assert.isNotNull(outcome);
        if (outcome instanceof Error) assert.isTrue(isLockError(outcome), outcome.stack);
    });

    test('returns to full speed after a node was briefly slow', async () => {
        const lock = await open();
        nodes[0].pause();
        const slowCall = lock.withLock(null, 'key', () => undefined);
        await sleep(900);
        nodes[0].resume();
        await slowCall;
        const startedAt = performance.now();
        for (let round = 0; round < 5; round++) await lock.withLock(null, 'key', () => undefined);
        assert.isBelow(performance.now() - startedAt, 3000);
    });

    test('waits for an unresponsive minority only once', async () => {
        const fiveNodes = [...nodes, ...(await Promise.all([1, 2].map(() => RedisServer.start())))];
        await waitUntilEligible(fiveNodes);
        const lock = await open({ ...connectionSettings(fiveNodes), 'options.command_timeout': 1500 });
        for (const node of fiveNodes.slice(0, 2)) node.pause();
        await lock.withLock(null, 'key', () => undefined);
        const startedAt = performance.now();
        for (let round = 0; round < 10; round++) await lock.withLock(null, 'key', () => undefined);
        assert.isBelow(performance.now() - startedAt, 7000);
    });

    test('retries a release on a node that temporarily rejected it', async () => {
        const lock = await open();
        const node = nodes[2];
        const lease = await lock.acquire(null, 'key');
        await waitFor(() => node.client.exists('key'));
        // Without an expiry, only a release can remove the key.
        await node.client.persist('key');
        afterTest(() => node.client.replicaof('NO', 'ONE'));
        await node.client.replicaof(node.host, 1);
        await node.client.config('RESETSTAT');
        assert.isTrue(await lease.release());
        await waitFor(() => node.scriptCalls());
        await node.client.replicaof('NO', 'ONE');
        await waitFor(() => node.client.exists('key'), 0);
    });

    test('restores the key on a node that lost it, so the lease survives the next failure', async () => {
        const lock = await open({ 'options.grace_period': 0, 'options.ttl': 600_000 });
        // Each connection must reconnect to its own node.
        for (const { client } of nodes) await client.call('CLIENT', 'KILL', 'TYPE', 'normal');
        const lease = await lock.acquire(null, 'key');
        for (const { client } of nodes) {
            await waitFor(() => lease.renew().then(() => client.get('key')), lease.holderId);
        }
        for (const { client } of nodes) {
            await client.del('key');
            await lease.renew();
            await waitFor(() => client.get('key'), lease.holderId);
        }
        assert.isTrue(await lease.release());
    });

    for (const mode of ['exclusive', 'shared'] as const) {
        test(`waiters give the first node back to the ${mode} holder of a majority, and keep their order`, async () => {
            const [lock, rival] = [await open({ 'options.grace_period': 0, 'options.ttl': 600_000 }), await open()];
            const lease = await lock.acquire(null, 'key', { mode, autoRenew: false });
            const order: number[] = [];
            const waiters: Promise<unknown>[] = [];
            for (const index of [0, 1, 2]) {
                waiters.push(rival.withLock(null, 'key', { timeout: 60_000 }, () => order.push(index)));
                await waitForWaiters(lock, 'key', index + 1);
            }
            const firstNodeHolder = async (): Promise<string | undefined> =>
                mode === 'shared'
                    ? (await nodes[0].client.zrange(holdersKey('key'), '0', '0'))[0]
                    : ((await nodes[0].client.get('key')) ?? undefined);
            // As after a restart, the first node has forgotten the holder, and a waiter gets there first.
            await nodes[0].client.del('key', holdersKey('key'));
            await waitFor(() => nodes[0].client.exists('key'));
            await waitFor(() => lease.renew().then(firstNodeHolder), lease.holderId);
            await waitForWaiters(lock, 'key', 3);

            nodes[1].pause();
            await lease.renew();
            nodes[1].resume();
            await lease.release();
            await Promise.all(waiters);
            assert.deepEqual(order, [0, 1, 2]);
        });
    }

    test('a new reader does not revive a reader whose string key was deleted on all nodes', async () => {
        const lock = await open();
        const formerReader = await lock.acquire(null, 'key', { mode: 'shared', autoRenew: false });
        for (const { client } of nodes) await waitFor(() => client.del('key'));
        await lock.acquire(null, 'key', { mode: 'shared' });
        assert.isFalse(await formerReader.release());
    });

    test('the first waiter keeps its turn while a release is slow to reach the other nodes', async () => {
        const proxies = await Promise.all(nodes.slice(1).map(({ port }) => TcpProxy.start(port)));
        const options = { 'options.grace_period': 0, 'options.ttl': 600_000, 'options.command_timeout': 60_000 };
        const slow = await open({ ...connectionSettings([nodes[0], ...proxies]), ...options });
        const lease = await slow.acquire(null, 'key');
        for (const { client } of nodes) await waitFor(() => client.exists('key'));
        const rival = await open();
        const waiter = rival.acquire(null, 'key');
        await waitForWaiters(rival, 'key', 1);
        const [waiterId] = await nodes[0].client.zrange(queueKey('key'), '0', '0');
        for (const proxy of proxies) proxy.partition();
        const scripts = await nodes[1].scriptCalls();
        const released = lease.release();
        await waitFor(async () => (await nodes[1].scriptCalls()) > scripts + 6);
        for (const proxy of proxies) proxy.heal();
        await released;
        assert.strictEqual((await waiter).holderId, waiterId);
    });

    test('a late request for a vote cannot shorten what a renewal has confirmed on a reservation', async () => {
        const lock = await open({ 'options.grace_period': 0 });
        const lease = await lock.acquire(null, 'key', { ttl: 600_000, autoRenew: false });
        const { client } = nodes[2];
        await waitFor(() => client.exists('key'));
        await client.zadd(queueKey('key'), -(Date.now() + 600_000), lease.holderId);
        await lease.renew(1_200_000);
        await waitFor(async () => (await client.pttl('key')) > 600_000);
        const keys = scriptKeysFor('key');
        await client.eval(ACQUIRE.text, keys.length, ...keys, lease.holderId, 1000, PRIORITY_TICKET);
        assert.isAbove(await client.pttl('key'), 600_000);
    });

    test('inspect ignores a value that blocks nobody, on a minority without the first node', async () => {
        await nodes[2].client.set('key', 'another client');
        assert.isFalse(await isLocked(await open(), 'key'));
    });

    test('inspect, list and forceRelease see a leftover key on the first node, which blocks the lock', async () => {
        const lock = await open();
        const { holderId } = await lock.withLock(null, 'other', { owner: 'job' }, (lease) => lease);
        await nodes[0].client.set('key', holderId, 'PX', 600_000);
        assert.isNull(await lock.tryAcquire(null, 'key'));
        assert.nestedPropertyVal(await lock.list(null, 'key'), '0.holders.0.holderId', holderId);
        assert.isTrue(await lock.forceRelease(null, 'key', { owner: 'job' }));
        assert.isNotNull(await lock.tryAcquire(null, 'key'));
    });

    test('grants nothing while restarted nodes may have lost a live lock', async () => {
        const [lock, rival] = [await open(), await open()];
        // Makes the rival cache the uptimes, which the restart must invalidate.
        await rival.withLock(null, 'another', () => undefined);
        // A server that starts late in a second overstates its uptime the most.
        await waitFor(() => Math.floor(Date.now() / 100) % 10, 6);
        const lease = await lock.acquire(null, 'key', { ttl: MAX_TTL_MS, autoRenew: false });
        await Promise.all(nodes.slice(0, 2).map((node) => node.restart()));
        while (lease.isHeld()) {
            // The rule must also bind a new client, which never saw the restart.
            for (const client of [rival, await open()]) {
                const granted = await client.tryAcquire(null, 'key').catch(() => null);
                assert.isNull(granted);
            }
        }
        assert.isAbove((await rival.acquire(null, 'key', { timeout: 20_000 })).fencingToken, lease.fencingToken);
    });

    test('a holder does not reclaim its lock on restarted nodes, which would give it their votes', async () => {
        const endpoints = await Promise.all(nodes.map(({ port }) => TcpProxy.start(port)));
        const { signal } = await (await open(connectionSettings(endpoints))).acquire(null, 'key');
        const restarted = await Promise.all(endpoints.map(() => RedisServer.start()));
        for (const [index, { port }] of restarted.entries()) {
            endpoints[index]?.redirect(port);
            endpoints[index]?.disconnect();
        }
        const countKeys = (): Promise<number[]> => Promise.all(restarted.map(({ client }) => client.exists('key')));
        await waitFor(async () => signal.aborted || (await countKeys()).includes(1));
        assert.deepEqual(await countKeys(), [0, 0, 0]);
    });

    test('no waiter stands by for a handoff, which would come from a single node', async () => {
        const lock = await open({ 'options.grace_period': 0, 'options.ttl': 600_000 });
        await lock.acquire(null, 'key');
        await nodes[0].client.config('RESETSTAT');
        lock.acquire(null, 'key').catch(() => undefined);
        await waitForWaiters(lock, 'key', 1);
        assert.notInclude(await nodes[0].client.info('commandstats'), 'cmdstat_set:');
    });

    suite('rejects with BAD_ARGUMENT', () => {
        test('a ttl above options.ttl', async () => {
            const call = (await open()).tryAcquireLock(null, 'key', MAX_TTL_MS + 1);
            assert.include((await assertRejects(call, 'BAD_ARGUMENT')).message, 'options.ttl');
        });

        test('a minHoldTime above options.ttl', async () => {
            const call = (await open()).acquire(null, 'key', { ttl: 500, minHoldTime: MAX_TTL_MS + 1 });
            assert.include((await assertRejects(call, 'BAD_ARGUMENT')).message, 'options.ttl');
        });

        test('a renewal above options.ttl, and keeps the lease', async () => {
            const lease = await (await open()).acquire(null, 'key');
            await assertRejects(lease.renew(MAX_TTL_MS + 1), 'BAD_ARGUMENT');
            assert.isTrue(lease.isHeld());
        });

        test('resume', async () => {
            const lock = await open();
            const lease = await lock.acquire(null, 'key', { owner: 'job-1' });
            assert.match((await assertRejects(lock.resume(null, 'key', 'job-1'), 'BAD_ARGUMENT')).message, /redlock/i);
            assert.isTrue(await lease.release());
        });

        test('a semaphore, even if the call takes all permits', async () => {
            const lock = await open();
            for (const options of [{ permits: 3 }, { permits: 3, weight: 3 }]) {
                const call = lock.acquire(null, 'key', options);
                assert.match((await assertRejects(call, 'BAD_ARGUMENT')).message, /redlock/i);
            }
        });
    });

    test('open reports a rejected password even if only one node rejects it', async () => {
        for (const { client } of nodes) {
            await client.config('SET', 'requirepass', 'secret');
            afterTest(() => client.config('SET', 'requirepass', ''));
            assert.include((await assertRejects(open())).message, 'credential.password');
            await client.config('SET', 'requirepass', '');
        }
    });

    test('open rejects an even number of nodes', async () => {
        const settings = connectionSettings([...nodes, await RedisServer.start()]);
        assert.match((await assertRejects(open(settings), 'BAD_OPTION')).message, /odd/);
    });
});
