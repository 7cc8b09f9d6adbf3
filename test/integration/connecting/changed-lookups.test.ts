import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import tls from 'node:tls';
import { assert } from 'chai';
import { Redis } from 'ioredis';
import { Descriptor, References } from 'pip-services4-components-node';
import type { LockError, RedisLock } from '../../../src';
import { ServerDriver } from '../../../src/connect/ioredis/ServerDriver';
import { yieldToEventLoop } from '../../../src/util/time';
import { assertRejects } from '../../support/assertRejects';
import { createCertificate } from '../../support/certificate';
import { clock } from '../../support/clock';
import { Gate } from '../../support/eventLoop';
import { afterTest } from '../../support/hooks';
import { createLock, type Settings } from '../../support/locks';
import { RedisServer } from '../../support/RedisServer';
import { RemoteStore } from '../../support/RemoteStore';
import { realTime, stubTime } from '../../support/stubTime';
import { TcpProxy } from '../../support/TcpProxy';
import { waitFor } from '../../support/waitFor';
import { Wiretap } from './Wiretap';

/** A discovery entry, in which A, B and SOCKET stand for addresses, and the entry of the credential store. */
type Entries = readonly [connection: string | Record<string, string>, credential?: object];

const ALICE = { username: 'alice', password: 'first' };

/** Each change is also tested in reverse, so a value that one direction adds is removed by the other. */
const CHANGES: Record<string, readonly [Entries, Entries]> = {
    'the port': [['redis://A'], ['redis://B']],
    'a Unix socket': [['redis://A'], ['SOCKET']],
    'the value of the database': [['redis://A/3'], ['redis://A/5']],
    'the presence of a database': [['redis://A'], ['redis://A/5']],
    'the port and the database': [['redis://A/3'], ['redis://B/5']],
    'the port and the presence of a database': [['redis://A/3'], ['redis://B']],
    TLS: [['redis://A'], ['rediss://A']],
    'the password in the URI': [['redis://alice:first@A'], ['redis://alice:second@A']],
    'the user in the URI': [['redis://alice:first@A'], ['redis://bob:first@A']],
    'the presence of a user in the URI': [['redis://alice:first@A'], ['redis://:first@A']],
    'the presence of a password in the URI': [['redis://:first@A'], ['redis://A']],
    'TLS, the port and the presence of a password': [['rediss://:first@A'], [{ host: 'B' }]],
    'the stored password': [
        ['redis://A', ALICE],
        ['redis://A', { ...ALICE, password: 'second' }],
    ],
    'the stored user': [
        ['redis://A', ALICE],
        ['redis://A', { ...ALICE, username: 'bob' }],
    ],
    'the presence of a stored user': [
        [{ host: 'A' }, ALICE],
        [{ host: 'A' }, { password: 'first' }],
    ],
    'the presence of a stored password': [
        [{ host: 'A' }, { username: 'guest', password: 'first' }],
        [{ host: 'A' }, { username: 'guest' }],
    ],
    'the presence of stored credentials': [[{ host: 'A' }, ALICE], [{ host: 'A' }]],
    'stored credentials beside those of the URI': [['redis://bob:second@A', ALICE], ['redis://bob:second@A']],
    'the port and the stored credentials': [['redis://A', ALICE], [{ host: 'B' }]],
};

suite('A standalone client whose lookups change', () => {
    const directory = mkdtempSync(join(tmpdir(), 'redis-lock-lookups-'));
    const socketPath = join(directory, 'redis.sock');
    let secureContext: tls.SecureContext;
    let serverA: RedisServer;
    let serverB: RedisServer;
    let wiretaps: Record<'A' | 'B' | 'SOCKET', Wiretap>;
    let addresses: Record<string, string>;
    let discovery: RemoteStore;
    let credentialStore: RemoteStore;

    suiteSetup(async () => {
        const [cert, key] = createCertificate(directory, 'server').map((file) => readFileSync(file));
        secureContext = tls.createSecureContext({ cert, key });
        // Every former credential stays valid, so only the recordings reveal a client that still uses one.
        const users = ['alice on >first >second', 'bob on >first >second', 'guest on nopass'];
        const config = users.map((user) => `user ${user} ~* &* +@all`).join('\n');
        [serverA, serverB] = [await RedisServer.startForSuite([], config), await RedisServer.startForSuite([], config)];
        // After a disconnect, a client takes no lock from a server that has only just started.
        await waitFor(async () => !/uptime_in_seconds:[0-2]\b/.test(await serverB.client.info('server')));
    });

    suiteTeardown(async () => {
        await Promise.all([serverA.stop(), serverB.stop()]);
        rmSync(directory, { recursive: true });
    });

    setup(async () => {
        afterTest(() => Promise.all([serverA.client.flushall(), serverB.client.flushall()]));
        wiretaps = {
            A: await Wiretap.start(serverA.port, secureContext),
            B: await Wiretap.start(serverB.port, secureContext),
            SOCKET: await Wiretap.start(serverB.port, secureContext, { path: socketPath }),
        };
        addresses = { A: `127.0.0.1:${wiretaps.A.port}`, B: `127.0.0.1:${wiretaps.B.port}`, SOCKET: socketPath };
        [discovery, credentialStore] = [new RemoteStore(), new RemoteStore()];
        await Promise.all([discovery.open(), credentialStore.open()]);

        // `options.tls.ca` would turn TLS on, whatever the entry says.
        const { connect } = tls;
        const connectTrustingly = (options: object) => connect({ ...options, rejectUnauthorized: false });
        Object.assign(tls, { connect: connectTrustingly });
        afterTest(() => Object.assign(tls, { connect }));
        // ioredis warns that the default user needs no password.
        const { warn } = console;
        console.warn = () => undefined;
        afterTest(() => (console.warn = warn));
    });

    function setEntries(...[connection, credential = {}]: Entries): void {
        const parameters = Object.entries(typeof connection === 'string' ? { uri: connection } : connection);
        const fill = (text: string): string => text.replace(/\b(A|B|SOCKET)\b/, (name) => addresses[name] ?? name);
        discovery.entries.set('redis', [Object.fromEntries(parameters.map(([name, text]) => [name, fill(text)]))]);
        credentialStore.entries.set('login', [credential]);
    }

    function create(settings: Settings = {}): RedisLock {
        const lock = createLock({
            'connection.discovery_key': 'redis',
            'credential.store_key': 'login',
            'options.connect_timeout': 60_000,
            'options.command_timeout': 60_000,
            ...settings,
        });
        const references = new References();
        references.put(new Descriptor('test', 'discovery', '*', '*', '1.0'), discovery);
        references.put(new Descriptor('test', 'credential-store', '*', '*', '1.0'), credentialStore);
        lock.setReferences(references);
        return lock;
    }

    async function connectTo(...entries: Entries): Promise<RedisLock> {
        setEntries(...entries);
        const lock = create();
        await lock.open(null);
        return lock;
    }

    /** Describes the connection that carries a request of the client: its address, its TLS, and its AUTH and SELECT. */
    async function connectionOf(lock: RedisLock): Promise<string | undefined> {
        const key = randomUUID();
        await lock.inspect(null, key).catch(() => undefined);
        for (const [name, { recordings }] of Object.entries(wiretaps)) {
            const recording = recordings.find(({ text }) => text.includes(key));
            if (recording) return `${name} ${recording.usesTls ? 'TLS' : 'plain'} ${recording.text.split(/eval/i)[0]}`;
        }
        return undefined;
    }

    /** Breaks the connections to A, and returns a function that lets the resulting lookups end. */
    async function disconnectWithSlowLookup(lock: RedisLock): Promise<() => void> {
        const gate = new Gate();
        afterTest(gate.open);
        discovery.beforeAnswer = () => gate.opened;
        wiretaps.A.disconnect();
        await waitFor(async () => (await connectionOf(lock))?.startsWith('A'));
        return gate.open;
    }

    suite('connects as a new client does after a disconnect', () => {
        for (const [change, [one, other]] of Object.entries(CHANGES)) {
            test(`with a change of ${change}, in both directions`, async () => {
                // If the client reconnected before the lookup had ended, it would keep credentials that are still valid.
                for (const store of [discovery, credentialStore]) store.lag = () => undefined;
                const lock = await connectTo(...one);
                for (const entries of [other, one]) {
                    const expected = await connectionOf(await connectTo(...entries));
                    assert.isString(expected);
                    assert.notStrictEqual(await connectionOf(lock), expected);
                    for (const wiretap of Object.values(wiretaps)) wiretap.disconnect();
                    await waitFor(() => connectionOf(lock), expected);
                }
            });
        }
    });

    test('never sends the former password to the new server', async () => {
        const lock = await connectTo('rediss://:first@A');
        setEntries({ host: 'B' });
        await wiretaps.A.stop();
        await waitFor(() => connectionOf(lock), 'B plain ');
        assert.isEmpty(wiretaps.B.recordings.filter(({ text }) => /^auth/i.test(text)));
    });

    test('is refused like a new client if the new database does not exist', async () => {
        const lock = await connectTo('redis://A/3');
        setEntries('redis://B/99');
        const { code } = await assertRejects(create().open(null));
        await wiretaps.A.stop();
        const isRefused = (error: LockError): boolean => error.code === code && error.message.includes('DB index');
        await waitFor(() => lock.tryAcquire(null, 'key').then(() => assert.fail('The call was answered.'), isRefused));
        assert.notInclude(await serverB.client.info('keyspace'), 'keys=');
    });

    test('moves when a slow lookup ends, although it has reconnected to the former server', async () => {
        const lock = await connectTo('redis://A');
        await (await connectTo('redis://B/5')).acquire(null, 'key');
        const endLookup = await disconnectWithSlowLookup(lock);
        const warnings: string[] = [];
        lock.setLogger({ info() {}, warn: (message) => void warnings.push(message), error() {} });
        const lease = await lock.acquire(null, 'key', { ttl: 600_000 });
        endLookup();
        await waitFor(() => lease.signal.aborted);
        assert.include(warnings.join(), `Lost the connection to Redis at ${addresses['A']}`);
        assert.notInclude(warnings.join(), `Lost the connection to Redis at ${addresses['B']}`);
        assert.isNull(await lock.tryAcquire(null, 'key'));
    });

    test('accepts no grant that the former server sends after the move', async () => {
        const proxy = await TcpProxy.start(wiretaps.A.port);
        const lock = await connectTo(`redis://${proxy.host}:${proxy.port}`);
        await lock.withLock(null, 'key', () => undefined);
        await (await connectTo('redis://B')).acquire(null, 'key');
        const endLookup = await disconnectWithSlowLookup(lock);
        proxy.partitionAfter('key');
        const attempt = lock.tryAcquire(null, 'key');
        await waitFor(() => serverA.client.exists('key'));
        // The move follows the last answer of the credential store, before any further I/O.
        credentialStore.beforeAnswer = () => void setImmediate(() => setImmediate(() => proxy.heal()));
        endLookup();
        assert.isNull(await attempt);
    });

    test('is not driven off a working address by the slow lookups of its earlier failures', async () => {
        const lock = await connectTo('redis://A');
        const gates: Gate[] = [];
        afterTest(() => gates.forEach((gate) => gate.open()));
        // Only the first lookup names B.
        setEntries('redis://B');
        discovery.beforeAnswer = () => {
            setEntries('redis://A');
            gates.push(new Gate());
            return gates.at(-1)?.opened;
        };
        await wiretaps.A.stop();
        await waitFor(() => gates.length >= 2);
        gates[0]?.open();
        await waitFor(() => connectionOf(lock), 'B plain ');
        const lookupCount = credentialStore.lookupCount;
        gates[1]?.open();
        await waitFor(() => credentialStore.lookupCount > lookupCount);
        await yieldToEventLoop();
        assert.strictEqual(await connectionOf(lock), 'B plain ');
    });

    test('returns if the entry is rolled back, and the connection breaks again, during a slow lookup', async () => {
        const lock = await connectTo('redis://A');
        setEntries('redis://B');
        const endFirstLookup = await disconnectWithSlowLookup(lock);
        setEntries('redis://A');
        const endSecondLookup = await disconnectWithSlowLookup(lock);
        endFirstLookup();
        await waitFor(() => connectionOf(lock), 'B plain ');
        endSecondLookup();
        await waitFor(() => connectionOf(lock), 'A plain ');
    });

    test('keeps its leases if the new address leads to the same server', async () => {
        const lock = await connectTo('redis://A');
        const lease = await lock.acquire(null, 'key');
        setEntries(`redis://${serverA.host}:${serverA.port}`);
        await wiretaps.A.stop();
        await waitFor(async () => (await lock.checkHealth(null).catch(() => false)) !== false);
        await lease.renew();
        assert.isTrue(lease.isHeld());
    });

    test('takes its waiters and their subscriber along', async () => {
        const lock = await connectTo('redis://A');
        await serverA.client.set('key', 'another holder');
        const waiting = lock.acquire(null, 'key');
        await waitFor(async () => (await serverA.client.pubsub('CHANNELS')).length, 1);
        const holder = await (await connectTo('redis://B/5')).acquire(null, 'key');
        await serverA.client.client('KILL', 'TYPE', 'NORMAL');
        await waitFor(async () => (await serverB.client.pubsub('CHANNELS')).length, 1);
        await waitFor(async () => (await serverA.client.pubsub('CHANNELS')).length, 0);
        await holder.release();
        const { holderId } = await waiting;
        assert.strictEqual(
            await serverB.client.eval(`redis.call('select', 5) return redis.call('get', 'key')`, 0),
            holderId,
        );
    });

    test('replaces its subscriber too if only TLS changes, although its messages would still arrive', async () => {
        const lock = await connectTo('redis://A');
        const lease = await lock.acquire(null, 'key');
        const waiting = lock.acquire(null, 'key');
        await waitFor(async () => (await serverA.client.pubsub('CHANNELS')).length, 1);
        setEntries('rediss://A');
        await serverA.client.client('KILL', 'TYPE', 'NORMAL');
        await waitFor(() => wiretaps.A.recordings.some(({ usesTls, text }) => usesTls && text.startsWith('subscribe')));
        await lease.release();
        await waiting;
    });

    test('stays where its leases are if only the subscriber is disconnected', async () => {
        const lock = await connectTo('redis://A');
        const lease = await lock.acquire(null, 'key');
        const waiting = lock.acquire(null, 'key');
        await waitFor(async () => (await serverA.client.pubsub('CHANNELS')).length, 1);
        setEntries('redis://B', ALICE);
        const lookupCount = credentialStore.lookupCount;
        await serverA.client.client('KILL', 'TYPE', 'PUBSUB');
        await waitFor(() => credentialStore.lookupCount > lookupCount);
        await waitFor(async () => (await serverA.client.pubsub('CHANNELS')).length, 1);
        await lease.release();
        assert.strictEqual((await waiting).holderId, await serverA.client.get('key'));
        assert.isEmpty(wiretaps.B.recordings);
    });

    test('keeps a process alive whose only work is a leadership', async () => {
        const ports = [wiretaps.A.port, wiretaps.B.port].map(String);
        const child = spawn(process.execPath, [join(__dirname, 'leadAfterMove.js'), ...ports]);
        const exit = once(child, 'close');
        afterTest(() => exit);
        afterTest(() => child.kill());
        await once(child.stdout, 'data');
        await wiretaps.A.stop();
        await waitFor(async () => child.exitCode !== null || (await serverB.client.exists('leader')));
        assert.isNull(child.exitCode);
    });

    test('backs off during an outage, although the entry alternates and calls keep coming', async () => {
        const lock = await connectTo('redis://A');
        await Promise.all([wiretaps.A.stop(), wiretaps.B.stop()]);
        const call = () => assertRejects(lock.inspect(null, 'key'), 'CONNECTION_FAILED');
        await call();
        discovery.beforeAnswer = () => setEntries(discovery.lookupCount % 2 === 0 ? 'redis://A' : 'redis://B');
        const [startedAt, countBefore] = [clock(), discovery.lookupCount];
        while (clock() - startedAt < 2000) await call();
        // Each pause allows two lookups. The fifth and all later pauses last at least 400 ms.
        assert.isBelow(discovery.lookupCount - countBefore, 2 * (6 + (clock() - startedAt) / 400));
    });

    suite('and whose first attempt after a move, which a call has started, fails during the pause', () => {
        let client: Redis;
        let endPause: () => void;
        /** For each lookup, whether it may move the driver. */
        let lookups: boolean[];

        setup(async () => {
            await wiretaps.B.stop();
            const createClient = () =>
                new Redis(`redis://${addresses['B']}`, { lazyConnect: true, retryStrategy: () => 600_000 });
            lookups = [];
            const driver = new ServerDriver(createClient(), 'former', async (mayMove) => void lookups.push(mayMove()));
            afterTest(() => driver.close());
            driver.start(600_000, { onError() {}, onPrimaryLost() {}, onReady() {}, onWarning() {} });
            stubTime({
                startTimer: (_delayMs, callback) => {
                    endPause = () => {
                        realTime.stopTimer(timer);
                        callback();
                    };
                    const timer = realTime.startTimer(600_000, callback);
                    return timer;
                },
            });
            client = createClient();
            driver.moveTo(client, 'successor');
            driver
                .primaryOf()
                .call('ping')
                .catch(() => undefined);
            await waitFor(() => client.status, 'reconnecting');
        });

        test('starts no second loop of reconnects, which close would not end', () => {
            endPause();
            assert.strictEqual(client.status, 'reconnecting');
        });

        test('looks its server up when the pause ends, because the entry may have changed again', () => {
            assert.isEmpty(lookups);
            endPause();
            assert.deepEqual(lookups, [true]);
        });
    });

    suite('and whose own connection asks for TLS', () => {
        const OWN_SETTINGS: Settings[] = [
            { 'connection.tls': true },
            { 'connection.ssl': true },
            { 'connection.protocol': 'rediss' },
            { 'connection.uri': 'rediss://placeholder' },
            { 'connection.uri': 'redis://placeholder?tls=true' },
            // A template with an unset variable has no host.
            { 'connection.uri': 'rediss://:6379' },
        ];
        for (const own of OWN_SETTINGS) {
            test(`keeps TLS whatever the entry overwrites, with ${JSON.stringify(own)}`, async () => {
                for (const entry of [
                    { uri: 'redis://A', protocol: 'tcp' },
                    { uri: '', host: 'A', protocol: '', tls: '', ssl: '' },
                ] as Record<string, string>[]) {
                    setEntries(entry, ALICE);
                    assert.strictEqual(await connectionOf(create(own)), 'A TLS auth alice first ');
                }
            });

            test(`rejects an entry that turns TLS off, with ${JSON.stringify(own)}`, async () => {
                setEntries({ uri: 'redis://A', tls: 'false', ssl: 'false' }, ALICE);
                const { message } = await assertRejects(create(own).open(null), 'BAD_OPTION');
                assert.match(message, new RegExp(`^connection.tls turns TLS off, but .*${Object.keys(own)[0]}`));
                assert.isEmpty(wiretaps.A.recordings);
            });
        }

        test('keeps TLS when it moves', async () => {
            setEntries('rediss://A', ALICE);
            const lock = create({ 'connection.protocol': 'rediss' });
            await lock.open(null);
            setEntries({ host: 'B', protocol: 'tcp' }, ALICE);
            await wiretaps.A.stop();
            await waitFor(() => connectionOf(lock), 'B TLS auth alice first ');
        });
    });
});
