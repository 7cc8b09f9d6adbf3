import dns from 'node:dns';
import { assert } from 'chai';
import { Redis, SentinelConnector, type RedisOptions } from 'ioredis';
import { Descriptor, References } from 'pip-services4-components-node';
import { CredentialParams } from 'pip-services4-config-node';
import { isTransientError, type RedisLock } from '../../../src';
import { assertRejects } from '../../support/assertRejects';
import { openConnection } from '../../support/connections';
import { afterTest } from '../../support/hooks';
import { connectionSettings, createLock, openLock, type Settings } from '../../support/locks';
import { recordClients } from '../../support/recordClients';
import { RedisServer } from '../../support/RedisServer';
import { realTime, stubTime } from '../../support/stubTime';
import { TcpProxy } from '../../support/TcpProxy';
import { openObservedLock, TelemetryRecorder } from '../../support/telemetry';
import { waitFor } from '../../support/waitFor';

interface Address {
    readonly host: string;
    readonly port: number;
}

const APP_USER = { 'sentinel_credential.username': 'app', 'sentinel_credential.password': 'secret' };
const REQUIRED_PERMISSION = '+sentinel|get-master-addr-by-name';
const OPTIONAL_QUESTIONS = '+sentinel|master +sentinel|sentinels +sentinel|myid';
const SUBSCRIPTION = '+subscribe &+switch-master';
const PATIENT = { 'options.connect_timeout': 60_000 };

/** On a busy machine, a Sentinel of Redis 6.2 can enter TILT mode, and perform no failover for 30 s. */
const FAILOVER_TIMEOUT_MS = 60_000;

async function startSentinel({ host, port }: Address, directives = ''): Promise<RedisServer> {
    const config = `sentinel monitor locks ${host} ${port} 1\nsentinel down-after-milliseconds locks 60000`;
    const sentinel = await RedisServer.start(['--sentinel'], `${config}\n${directives}`);
    await sentinel.client.call('SENTINEL', 'DEBUG', 'tilt-period', '100').catch(String);
    return sentinel;
}

function seededBy(...seeds: Address[]): Settings {
    return { ...connectionSettings(seeds), 'options.topology': 'sentinel', 'options.sentinel_name': 'locks' };
}

function applicationClient({ host, port }: Address, options: Omit<RedisOptions, 'replyMapping'> = {}): Redis {
    return new Redis({ sentinels: [{ host, port }], name: 'locks', lazyConnect: true, ...options });
}

/** Waits until the client takes its locks on this server. */
async function waitUntilLocksOn(server: RedisServer, lock: RedisLock): Promise<void> {
    let attempts = 0;
    await waitFor(async () => {
        const key = `key-${attempts++}`;
        const lease = await lock.tryAcquire(null, key, { autoRenew: false }).catch(() => null);
        return lease !== null && (await server.client.get(key)) === lease.holderId;
    });
}

async function subscriberCount({ client }: RedisServer): Promise<number> {
    return String(await client.client('LIST')).split(' sub=1 ').length - 1;
}

async function dropClients({ client }: RedisServer): Promise<void> {
    for (const type of ['normal', 'pubsub']) await client.call('CLIENT', 'KILL', 'TYPE', type);
}

/** Makes the client replace its connections to the Sentinels every 100 ms instead of every 20 to 30 s. */
function refreshOften(): void {
    stubTime({ randomDelay: () => 100 });
}

function refreshNever(): void {
    stubTime({ randomDelay: () => Infinity });
}

suite('Finding the primary through Sentinels', () => {
    let primary: RedisServer;
    let replica: RedisServer;
    let sentinel: RedisServer;

    setup(async () => {
        primary = await RedisServer.start(['--repl-diskless-sync-delay', '0']);
        replica = await RedisServer.start(['--replicaof', primary.host, String(primary.port)]);
        await primary.waitForReplica();
        sentinel = await startSentinel(primary);
    });

    /** The old primary is never demoted, so only the Sentinel can tell a client to leave it. */
    async function failOver(): Promise<void> {
        await primary.client.call('ACL', 'SETUSER', 'default', '-slaveof', '-replicaof', '-client');
        const ask = (question: string): Promise<string> =>
            sentinel.client.call('SENTINEL', question, 'locks').then(String, String);
        await waitFor(() => ask('FAILOVER'), 'OK', FAILOVER_TIMEOUT_MS);
        await waitFor(async () => (await ask('MASTER')).includes(`,port,${replica.port},`), true, FAILOVER_TIMEOUT_MS);
    }

    async function startPeer(): Promise<RedisServer> {
        const peer = await startSentinel(primary);
        for (const { client } of [sentinel, peer]) {
            await waitFor(async () =>
                String(await client.call('SENTINEL', 'SENTINELS', 'locks')).includes('flags,sentinel,link'),
            );
        }
        return peer;
    }

    async function setAppUser(rules: string): Promise<void> {
        await sentinel.client.call('ACL', 'SETUSER', 'app', 'on', ...rules.split(' '));
    }

    for (const [description, permissions, warningCount] of [
        ['the documented permissions', `${OPTIONAL_QUESTIONS} ${SUBSCRIPTION}`, 0],
        ['no permission for the optional questions', SUBSCRIPTION, 0],
        ['no permission to subscribe', OPTIONAL_QUESTIONS, 1],
        ['no permission for the optional questions or the channel', '+subscribe', 1],
    ] as const) {
        test(`follows the planned failover of a single Sentinel with ${description}`, async () => {
            await setAppUser(`>secret resetchannels ${REQUIRED_PERMISSION} ${permissions}`);
            const recorder = new TelemetryRecorder();
            const lock = await openObservedLock(recorder, { ...seededBy(sentinel), ...APP_USER });
            await failOver();
            await waitUntilLocksOn(replica, lock);
            assert.lengthOf(recorder.linesMatching(/^warn .*\+subscribe and &\+switch-master/), warningCount);
        });
    }

    test('polls a Sentinel that denies SUBSCRIBE over its existing connection', async () => {
        refreshNever();
        await setAppUser(`>secret ${REQUIRED_PERMISSION}`);
        const proxy = await TcpProxy.start(sentinel.port);
        await openLock({ ...seededBy(proxy), ...APP_USER, ...PATIENT });
        // The log counts how often each of the optional questions has been denied.
        await waitFor(async () => /count,([4-9]|\d\d)/.test(String(await sentinel.client.call('ACL', 'LOG'))));
        assert.strictEqual(proxy.connectionCount, 1);
    });

    test('asks over its existing connection during an outage, and after a failover', async () => {
        refreshNever();
        const proxy = await TcpProxy.start(sentinel.port);
        const lock = await openLock({ ...seededBy(proxy), ...PATIENT });
        await failOver();
        await waitUntilLocksOn(replica, lock);
        await replica.kill();
        for (let call = 0; call < 2; call++) await assertRejects(lock.tryAcquire(null, 'key'), 'CONNECTION_FAILED');
        assert.strictEqual(proxy.connectionCount, 1);
    });

    test('follows a failover of a Sentinel without RESP3', async () => {
        sentinel = await startSentinel(primary, 'rename-command hello ""');
        const lock = await openLock(seededBy(sentinel));
        await failOver();
        await waitUntilLocksOn(replica, lock);
    });

    test('follows a failover although its connection to the Sentinel is half-open', async () => {
        refreshNever();
        const dropped = await TcpProxy.start(sentinel.port);
        const proxy = await TcpProxy.start(dropped.port);
        const lock = await openLock(seededBy(proxy));
        dropped.partition();
        proxy.redirect(sentinel.port);
        await failOver();
        await primary.kill();
        await waitUntilLocksOn(replica, lock);
    });

    test('opens although its load balancer has first led to a lone Sentinel that names a dead server', async () => {
        refreshNever();
        const lone = await startSentinel({ host: primary.host, port: 1 });
        const proxy = await TcpProxy.start(lone.port);
        const opening = openLock({ ...seededBy(proxy), ...PATIENT });
        await waitFor(() => proxy.connectionCount);
        proxy.redirect(sentinel.port);
        await waitUntilLocksOn(primary, await opening);
    });

    for (const isEpochHidden of [false, true]) {
        const condition = isEpochHidden ? ', although an ACL hides the epoch' : '';
        test(`sends no further script to a primary that disconnects it after its seed has moved${condition}`, async () => {
            refreshNever();
            const rules = `>secret resetchannels ${SUBSCRIPTION} ${isEpochHidden ? REQUIRED_PERMISSION : '+sentinel'}`;
            await setAppUser(rules);
            const proxy = await TcpProxy.start(sentinel.port);
            const lock = await openLock({ ...seededBy(proxy), ...APP_USER, ...PATIENT });
            const successor = await RedisServer.start();
            sentinel = await startSentinel(successor);
            await setAppUser(rules);
            proxy.redirect(sentinel.port);
            await primary.client.pipeline().client('KILL', 'TYPE', 'NORMAL').config('RESETSTAT').exec();
            await waitUntilLocksOn(successor, lock);
            assert.notInclude(await primary.client.info('commandstats'), 'eval');
        });
    }

    test('follows its seed when a primary that has stalled its requests disconnects it', async () => {
        refreshNever();
        const successor = await RedisServer.start();
        const newSentinel = await startSentinel(successor);
        const proxy = await TcpProxy.start(sentinel.port);
        const lock = await openLock({ ...seededBy(proxy), ...PATIENT, 'options.command_timeout': 1000 });
        await primary.client.call('CLIENT', 'PAUSE', 600_000, 'WRITE');
        await assertRejects(lock.tryAcquire(null, 'stalled'), 'CONNECTION_FAILED');
        // The first reconnect repeats the vote.
        await waitFor(() => proxy.connectionCount > 1);
        proxy.redirect(newSentinel.port);
        // A single CLIENT KILL could fall between two connections.
        await waitFor(async () => {
            await primary.client.client('KILL', 'TYPE', 'NORMAL');
            return (await successor.client.info('commandstats')).includes('eval');
        });
    });

    test('dials its seed again before it moves to another server without a failover', async () => {
        refreshNever();
        const proxy = await TcpProxy.start(sentinel.port);
        const lock = await openLock({ ...seededBy(proxy), ...PATIENT });
        const wrong = await RedisServer.start();
        await sentinel.client.call('SENTINEL', 'REMOVE', 'locks');
        await sentinel.client.call('SENTINEL', 'MONITOR', 'locks', wrong.host, wrong.port, 1);
        proxy.redirect((await startSentinel(primary)).port);
        await dropClients(primary);
        await waitUntilLocksOn(primary, lock);
        assert.isEmpty(await wrong.client.keys('key-*'));
    });

    test('follows its seed to a new deployment although the old Sentinel behind it has just gone silent', async () => {
        // On a busy machine, the seed can answer after the vote would have stopped waiting for it.
        stubTime({
            randomDelay: () => Infinity,
            waitAtMost: (promise, limit) => realTime.waitAtMost(promise, Math.max(limit, 3000)),
        });
        const peer = await startPeer();
        const silent = await TcpProxy.start(sentinel.port);
        const proxy = await TcpProxy.start(silent.port);
        const lock = await openLock({ ...seededBy(proxy), 'options.connect_timeout': 600_000 });
        await waitFor(() => subscriberCount(peer), 1);
        const oldPrimary = primary;
        primary = await RedisServer.start();
        sentinel = await startSentinel(primary);
        await startPeer();
        silent.partition();
        proxy.redirect(sentinel.port);
        await dropClients(oldPrimary);
        await waitUntilLocksOn(primary, lock);
    });

    test('does not wait for a silent seed again when it repeats the vote', async () => {
        let expiredWaits = 0;
        let isReconnecting = false;
        stubTime({
            randomDelay: () => Infinity,
            // A vote waits briefly, and then longer if it is inconclusive. Any later wait has no limit in this test.
            async waitAtMost(promise, limit) {
                if (expiredWaits === 2) return promise;
                const result = await realTime.waitAtMost(
                    promise.then((value) => ({ value })),
                    limit,
                );
                if (result === undefined && isReconnecting) expiredWaits += 1;
                return result?.value;
            },
        });
        const proxy = await TcpProxy.start(sentinel.port);
        proxy.partition();
        const { events } = await openConnection({ ...seededBy(sentinel, proxy), 'options.connect_timeout': 600_000 });
        isReconnecting = true;
        await dropClients(primary);
        await waitFor(() => events.join(), 'lost,restored');
    });

    test('dials its seed once in each outage of a primary that still accepts connections', async () => {
        refreshNever();
        // With a peer, the seed does not count as uninformed.
        await startPeer();
        const proxy = await TcpProxy.start(sentinel.port);
        const { events } = await openConnection({
            ...seededBy(proxy),
            ...PATIENT,
            'credential.username': 'default',
            'credential.password': 'secret',
        });
        for (const outage of [1, 2]) {
            await primary.client.call('ACL', 'SETUSER', 'default', 'off');
            await primary.client.call('ACL', 'LOG', 'RESET');
            await dropClients(primary);
            await waitFor(async () => /count,([3-9]|\d\d)/.test(String(await primary.client.call('ACL', 'LOG'))));
            await primary.client.call('ACL', 'SETUSER', 'default', 'on');
            await waitFor(() => events.filter((event) => event === 'restored').length, outage);
            assert.strictEqual(proxy.connectionCount, 1 + outage);
        }
    });

    test('dials its seed once if the primary alternates between refusing it and closing the connection', async () => {
        refreshNever();
        const [proxy, gateway] = [await TcpProxy.start(sentinel.port), await TcpProxy.start(primary.port)];
        const natMap = { [`${primary.host}:${primary.port}`]: { host: gateway.host, port: gateway.port } };
        await openLock(PATIENT, applicationClient(proxy, { natMap }));
        gateway.redirect(replica.port);
        await dropClients(primary);
        for (const port of [replica.port, 1, replica.port]) {
            gateway.redirect(port);
            const { connectionCount } = gateway;
            await waitFor(() => gateway.connectionCount > connectionCount + 1);
        }
        assert.strictEqual(proxy.connectionCount, 2);
    });

    test('redials its load balancer early if a Sentinel without visible peers keeps naming the dead primary', async () => {
        stubTime({ randomDelay: (min) => (min < 20_000 ? min : Infinity) });
        await setAppUser(`>secret resetchannels ${REQUIRED_PERMISSION} ${SUBSCRIPTION}`);
        const proxy = await TcpProxy.start(sentinel.port);
        await openLock({ ...seededBy(proxy), ...APP_USER, ...PATIENT });
        await primary.kill();
        await waitFor(() => proxy.connectionCount > 2);
    });

    test('follows a failover that it has missed while the Sentinel was unreachable', async () => {
        const proxy = await TcpProxy.start(sentinel.port);
        const lock = await openLock(seededBy(proxy));
        proxy.redirect(1);
        proxy.disconnect();
        await failOver();
        proxy.redirect(sentinel.port);
        await waitUntilLocksOn(replica, lock);
    });

    test('leaves a replaced primary although the Sentinel accepts no new connection', async () => {
        refreshOften();
        const proxy = await TcpProxy.start(sentinel.port);
        const lock = await openLock(seededBy(proxy));
        proxy.redirect(1);
        const { connectionCount } = proxy;
        await waitFor(() => proxy.connectionCount > connectionCount);
        await failOver();
        await waitUntilLocksOn(replica, lock);
    });

    test('moves the subscriber to the new primary', async () => {
        const { connection } = await openConnection(seededBy(sentinel));
        await connection.subscribe('channel', () => undefined);
        await failOver();
        await waitFor(async () => (await replica.client.pubsub('CHANNELS')).includes('channel'));
    });

    test('has a replica confirm each lock with options.replicas', async () => {
        const lock = await openLock({ ...seededBy(sentinel), 'options.replicas': 1, 'options.grace_period': 0 });
        const { holderId } = await lock.acquire(null, 'key');
        assert.strictEqual(await replica.client.get('key'), holderId);
        assert.include(await primary.client.info('commandstats'), 'cmdstat_wait:');
    });

    test('outvotes a first seed that belongs to another deployment', async () => {
        const stranger = await startSentinel(await RedisServer.start());
        await waitUntilLocksOn(primary, await openLock(seededBy(stranger, sentinel, await startPeer())));
    });

    test('gets past a first seed that names a dead server, although the vote is tied', async () => {
        const stale = await startSentinel({ host: primary.host, port: 1 });
        await waitUntilLocksOn(primary, await openLock(seededBy(stale, sentinel)));
    });

    test('reconnects through a learned Sentinel after the only seed has died', async () => {
        const peer = await startPeer();
        const lock = await openLock(seededBy(sentinel));
        await waitFor(() => subscriberCount(peer), 1);
        await sentinel.kill();
        await dropClients(primary);
        await waitUntilLocksOn(primary, lock);
    });

    test('forgets a Sentinel that has left the group', async () => {
        refreshOften();
        const [peer, remaining] = await Promise.all([startPeer(), startPeer()]);
        await openLock(seededBy(sentinel));
        await waitFor(() => subscriberCount(peer), 1);
        await peer.client.call('SENTINEL', 'REMOVE', 'locks');
        await peer.client.call('SENTINEL', 'MONITOR', 'locks', primary.host, 1, 1);
        for (const { client } of [sentinel, remaining]) await client.call('SENTINEL', 'RESET', 'locks');
        await waitFor(() => subscriberCount(peer), 0);
    });

    test('looks up a rotated Sentinel password while the primary stays connected', async () => {
        await setAppUser('>first +@all allchannels');
        let password = 'first';
        const store = { lookup: async () => CredentialParams.fromTuples('username', 'app', 'password', password) };
        const lock = createLock({ ...seededBy(sentinel), 'sentinel_credential.store_key': 'sentinel' });
        lock.setReferences(References.fromTuples(new Descriptor('test', 'credential-store', '*', '*', '1.0'), store));
        await lock.open(null);
        password = 'second';
        await setAppUser('resetpass >second');
        await dropClients(sentinel);
        await waitFor(() => subscriberCount(sentinel), 1);
    });

    test('logs the address of each primary that does not answer', async () => {
        const recorder = new TelemetryRecorder();
        await openObservedLock(recorder, { ...seededBy(sentinel), 'options.command_timeout': 500 });
        await primary.kill();
        for (const silent of [await TcpProxy.start(1), await TcpProxy.start(1)]) {
            silent.partition();
            await sentinel.client.call('SENTINEL', 'REMOVE', 'locks');
            await sentinel.client.call('SENTINEL', 'MONITOR', 'locks', silent.host, silent.port, 1);
            const warning = new RegExp(`^warn .*\\(primary ${silent.host}:${silent.port}\\): no reply`);
            await waitFor(() => recorder.linesMatching(warning).length);
        }
    });

    test('does not name the healthy primary in an error while its only Sentinel is frozen', async () => {
        const lock = await openLock({ ...seededBy(sentinel), 'options.connect_timeout': 600_000 });
        sentinel.pause();
        await dropClients(primary);
        await waitFor(async () => {
            const { message } = await assertRejects(lock.acquire(null, 'key', { timeout: 50 }), 'CONNECTION_FAILED');
            assert.include(message, `Sentinel ${sentinel.host}:${sentinel.port}`);
            return !message.includes('(primary');
        });
    });

    test('reports a missing primary as a transient error with the name and the cause', async () => {
        const lock = await openLock(seededBy(sentinel, { host: sentinel.host, port: 1 }));
        await sentinel.client.call('SENTINEL', 'REMOVE', 'locks');
        await dropClients(primary);
        await waitFor(async () => {
            const error = await assertRejects(lock.tryAcquire(null, 'key'), 'CONNECTION_FAILED');
            assert.isTrue(isTransientError(error));
            return /"locks" .*no Sentinel reported a primary: No such master/.test(error.message);
        });
    });

    for (const Connector of [undefined, SentinelConnector as RedisOptions['Connector']]) {
        test(`piles up no listeners while ${Connector ? "an application's Connector finds" : 'there is'} no primary`, async () => {
            const original = applicationClient(sentinel, { Connector });
            const clients = recordClients(original);
            await openLock({}, original);
            const listenerCounts: number[] = [];
            const client = clients[0] ?? assert.fail();
            client.on('error', () => listenerCounts.push(client.stream.listenerCount('error')));
            await sentinel.kill();
            await dropClients(primary);
            await waitFor(() => listenerCounts.length > 4);
            assert.strictEqual(listenerCounts[4], listenerCounts[1]);
        });
    }

    test('open fails transiently if one Sentinel denies access while another is down', async () => {
        const settings = { ...seededBy(sentinel, { host: sentinel.host, port: 1 }), ...APP_USER };
        const error = await assertRejects(openLock(settings), 'CONNECTION_FAILED');
        assert.isTrue(isTransientError(error));
        assert.match(error.message, /some are unavailable.*WRONGPASS.*see sentinel_credential/);
    });

    test('starts no second lookup of a name while the first one hangs', async () => {
        const { lookup } = dns;
        const callbacks: ((error: Error) => void)[] = [];
        const hang = (host: string, options: dns.LookupOptions, callback: () => void): unknown =>
            host === 'slow.test' ? callbacks.push(callback) : lookup(host, options, callback);
        Object.assign(dns, { lookup: hang });
        afterTest(() => {
            Object.assign(dns, { lookup });
            for (const callback of callbacks) callback(new Error('EAI_AGAIN'));
        });
        const settings = seededBy(sentinel, { host: 'slow.test', port: 1 });
        await Promise.all([openLock(settings), openLock(settings)]);
        assert.lengthOf(callbacks, 1);
    });

    test('close ends the connections to all Sentinels', async () => {
        const peer = await startPeer();
        const lock = await openLock(seededBy(sentinel));
        await waitFor(() => subscriberCount(peer), 1);
        await lock.close(null);
        for (const server of [sentinel, peer]) await waitFor(() => subscriberCount(server), 0);
    });

    suite('the warning about unavailable Sentinels', () => {
        let recorder: TelemetryRecorder;
        let seed: TcpProxy;
        let now: number;
        const warnings = (): string[] => recorder.linesMatching(/^warn .*Every Sentinel/);

        /** From here on, the client's clock moves only in `pass`. */
        async function open(...otherSeeds: Address[]): Promise<RedisLock> {
            [recorder, seed, now] = [new TelemetryRecorder(), await TcpProxy.start(sentinel.port), 0];
            stubTime({
                monotonicNow: () => now,
                randomDelay: () => 50,
                startTimer: (delay, action) => realTime.startTimer(delay > 2000 ? delay : 50, action),
            });
            await setAppUser('>secret +@all allchannels');
            const settings = { ...seededBy(seed, ...otherSeeds), ...APP_USER, ...PATIENT };
            return openObservedLock(recorder, { ...settings, 'options.command_timeout': 600_000 });
        }

        /** Lets time pass, and waits until the client has tried the seed both before and afterwards. */
        async function pass(durationMs: number): Promise<void> {
            for (const step of [0, durationMs]) {
                now += step;
                const { connectionCount } = seed;
                await waitFor(() => seed.connectionCount > connectionCount + 2);
            }
        }

        function cutOffSeed(): void {
            seed.redirect(1);
            seed.disconnect();
        }

        for (const isDisconnected of [true, false]) {
            test(`is logged once for each period in which the password is rejected, ${isDisconnected ? 'without' : 'with'} an old connection`, async () => {
                const lock = await open();
                for (const period of [1, 2]) {
                    await setAppUser('resetpass >rotated');
                    if (isDisconnected) seed.disconnect();
                    await pass(20_000);
                    await waitFor(() => warnings().length, period);
                    await pass(20_000);
                    await lock.checkHealth(null);
                    await setAppUser('>secret');
                    await pass(0);
                    assert.lengthOf(warnings(), period);
                }
                assert.match(warnings().join(), /"locks" .*WRONGPASS/);
                assert.notInclude(warnings().join(), 'secret');
            });
        }

        test('is logged if all are unreachable, but not for the few seconds of a restart', async () => {
            await open();
            cutOffSeed();
            await pass(5000);
            assert.isEmpty(warnings());
            await pass(15_000);
            assert.lengthOf(warnings(), 1);
        });

        test('is not logged while one Sentinel answers', async () => {
            await open(sentinel);
            cutOffSeed();
            await pass(60_000);
            assert.isEmpty(warnings());
        });

        test('is not logged in an outage of the primary, which has its own warnings', async () => {
            await open();
            await primary.kill();
            await waitFor(() => recorder.linesMatching(/Lost the connection/).length);
            cutOffSeed();
            await pass(60_000);
            assert.isEmpty(warnings());
        });
    });

    suite("with an application's client", () => {
        test('applies natMap to the primary and to the learned Sentinels', async () => {
            const servers = [primary, await startPeer()];
            const proxies = await Promise.all(servers.map(({ port }) => TcpProxy.start(port)));
            const natMap = Object.fromEntries(
                proxies.map(({ host, port }, index) => [`${host}:${servers[index]?.port}`, { host, port }]),
            );
            await openLock({}, applicationClient(sentinel, { natMap }));
            for (const proxy of proxies) await waitFor(() => proxy.connectionCount > 0);
        });

        test('follows a failover although a natMap function leads every primary to one gateway', async () => {
            const gateway = await TcpProxy.start(primary.port);
            const { host, port } = gateway;
            const lock = await openLock({}, applicationClient(sentinel, { natMap: () => ({ host, port }) }));
            gateway.redirect(replica.port);
            await failOver();
            await waitUntilLocksOn(replica, lock);
            assert.isAbove(gateway.connectionCount, 1);
        });

        test('names the address to which natMap has led in an error', async () => {
            const { host, port } = await RedisServer.start(['--requirepass', 'secret']);
            const opening = openLock({}, applicationClient(sentinel, { natMap: () => ({ host, port }) }));
            assert.include((await assertRejects(opening, 'SERVER_REFUSED')).message, `(primary ${host}:${port})`);
        });

        test('asks only the seeds with updateSentinels: false', async () => {
            const peer = await startPeer();
            await openLock({}, applicationClient(sentinel, { updateSentinels: false }));
            assert.deepEqual([await subscriberCount(sentinel), await subscriberCount(peer)], [1, 0]);
        });

        test('keeps its own Connector, and follows a failover through it', async () => {
            let attempts = 0;
            class CountingConnector extends SentinelConnector {
                override connect(...parameters: Parameters<SentinelConnector['connect']>) {
                    attempts += 1;
                    return super.connect(...parameters);
                }
            }
            const Connector = CountingConnector as RedisOptions['Connector'];
            const lock = await openLock({}, applicationClient(sentinel, { Connector }));
            await waitFor(() => subscriberCount(sentinel), 1);
            await failOver();
            await waitUntilLocksOn(replica, lock);
            assert.isAbove(attempts, 1);
        });
    });
});
