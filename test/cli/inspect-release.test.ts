import { randomUUID } from 'node:crypto';
import { assert } from 'chai';
import type { RedisLock } from '../../src';
import { scriptKeysFor } from '../../src/store/redis/auxiliaryKeys';
import { connectionSettings, openLock } from '../support/locks';
import { waitForWaiters } from '../support/lockState';
import { RedisServer } from '../support/RedisServer';
import { TcpProxy } from '../support/TcpProxy';
import { waitFor } from '../support/waitFor';
import { Cli, runCli, UNREACHABLE_URI, uriOf, type CliResult } from './Cli';

const APPLICATION_DATA = 'session-secret';

/** The holder id of a process that acquired its lock 26 hours ago. */
function holderIdOf(host: string, traceId: string): string {
    return `${host}:4194303:0123456789abcdef:1;at=${Date.now() - 26.5 * 3_600_000};trace=${traceId}`;
}

function addressOf({ host, port }: RedisServer): string {
    return `${host}:${port}`;
}

/** Parses the aligned table whose first header is given, by the positions of its headers. */
function parseTable(output: string, firstHeader: string): Record<string, string>[] {
    const table = output.split('\n\n').find((block) => block.startsWith(firstHeader)) ?? assert.fail(output);
    const [header = '', ...rows] = table.trimEnd().split('\n');
    const columns = [...header.matchAll(/\S+(?: \S+)*/g)];
    return rows.map((row) =>
        Object.fromEntries(
            columns.map((column, i) => [column[0], row.slice(column.index, columns[i + 1]?.index).trim()]),
        ),
    );
}

suite('redis-lock', () => {
    let server: RedisServer;
    let lock: RedisLock;

    suiteSetup(async () => {
        server = await RedisServer.startForSuite();
    });

    suiteTeardown(() => server.stop());

    setup(async () => {
        await server.client.flushall();
        lock = await openLock({ ...server.settings, 'options.ttl': 600_000 });
    });

    const cli = (...args: readonly string[]): Promise<CliResult> => runCli(args, { uri: uriOf(server) });
    const writeForeignValue = (key: string): Promise<unknown> =>
        server.client.set(key, APPLICATION_DATA, 'PX', 600_000);

    async function enqueue(traceId: string, key: string): Promise<void> {
        const { waiters } = await lock.inspect(null, key);
        lock.acquire(traceId, key).catch(() => undefined);
        await waitForWaiters(lock, key, waiters + 1);
    }

    test('lists and releases a lock whose holder id has an attribute of a later version', async () => {
        await server.client.set('key', `${holderIdOf('web-1', 'request-7')};zone=eu;owner=job`, 'PX', 600_000);
        const [row] = parseTable((await cli('list')).stdout, 'KEY');
        assert.include(row, { KEY: 'key', HOST: 'web-1', 'TRACE ID': 'request-7' });
        await cli('release', 'key', '--holder', 'job');
        assert.strictEqual(await server.client.exists('key'), 0);
    });

    test('list and inspect have a column for the weights, but only if a caller has one', async () => {
        await lock.acquire('light', 'key', { permits: 9 });
        assert.notInclude((await cli('list')).stdout + (await cli('inspect', 'key')).stdout, 'WEIGHT');
        await lock.acquire('heavy', 'key', { permits: 9, weight: 6 });
        lock.acquire('waiter', 'key', { permits: 9, weight: 4 }).catch(() => undefined);
        await waitForWaiters(lock, 'key', 1);
        const [listed, inspected] = [(await cli('list')).stdout, (await cli('inspect', 'key')).stdout];
        for (const rows of [parseTable(listed, 'KEY'), parseTable(inspected, 'HOLDER')]) {
            assert.sameMembers(
                rows.map((row) => `${row['TRACE ID']} ${row['WEIGHT']}`),
                ['light 1', 'heavy 6'],
            );
        }
        assert.include(parseTable(inspected, 'WAITER')[0], { MODE: 'semaphore', WEIGHT: '4' });
    });

    suite('for a key that a service holds in database 3, with the prefix "shop:"', () => {
        const PASSWORD = 's3cret';

        setup(async () => {
            await server.client.acl('SETUSER', 'operator', 'on', `>${PASSWORD}`, '~*', '+@all');
            const service = await openLock({ ...server.settings, 'options.db_num': 3, 'options.key_prefix': 'shop:' });
            await service.acquire(null, 'order:42', { owner: 'job-1', ttl: 600_000 });
        });

        function lookIn(database: number, prefix: string, args: readonly string[]): Promise<CliResult> {
            const uri = `redis://operator:${PASSWORD}@${addressOf(server)}/${database}`;
            return runCli(args, { uri, env: { REDIS_LOCK_KEY_PREFIX: prefix } });
        }

        for (const [args, answer, exitCode] of [
            [['inspect', 'order:42'], /^State: +free$/m, 0],
            [['list'], /^No locks match/, 0],
            [['release', 'order:42'], /is not held\./, 0],
            [['release', 'order:42', '--holder', 'job-1'], /is not held by that holder/, 1],
        ] as const) {
            for (const [database, prefix, description] of [
                [0, '', 'database 0; no key prefix'],
                [3, 'store:', 'database 3; key prefix "store:"'],
            ] as const) {
                test(`${args.join(' ')} says that it has looked in ${description}`, async () => {
                    const result = await lookIn(database, prefix, args);
                    const output = exitCode === 0 ? result.stdout : result.stderr;
                    assert.match(output, answer);
                    assert.include(output, `Configured server: ${addressOf(server)}; ${description}.\n`);
                    assert.notMatch(result.stdout + result.stderr, new RegExp(`operator|${PASSWORD}`));
                    assert.strictEqual(result.exitCode, exitCode);
                });
            }
        }

        test('no command names the target if it finds the holder', async () => {
            for (const args of [['inspect', 'order:42'], ['list'], ['release', 'order:42', '--holder', 'another']]) {
                const { stdout, stderr } = await lookIn(3, 'shop:', args);
                assert.include(stdout + stderr, 'order:42');
                assert.notInclude(stdout + stderr, addressOf(server));
            }
        });

        test('--json prints nothing but its JSON in another database', async () => {
            assert.deepEqual(JSON.parse((await lookIn(0, 'shop:', ['list', '--json'])).stdout), []);
            assert.deepEqual(JSON.parse((await lookIn(0, 'shop:', ['inspect', 'order:42', '--json'])).stdout), {
                key: 'order:42',
                holders: [],
                expiresIn: 0,
                waiters: 0,
                firstWaiters: [],
            });
        });
    });

    suite('for a key that exists, but lists no holder', () => {
        const [lockKey, , holdersKey] = scriptKeysFor('shop:exports');
        const RELEASE_FLAGS = [[], ['--force'], ['--holder', 'job-1']];
        let service: RedisLock;

        setup(async () => {
            service = await openLock({ ...server.settings, 'options.key_prefix': 'shop:', 'options.ttl': 600_000 });
        });

        const onKey = (command: string, ...flags: string[]): Promise<CliResult> =>
            cli(command, 'exports', '--key-prefix', 'shop:', ...flags);

        /** Returns the message of a `release` that must fail, name its target and delete nothing. */
        async function refusalOf(flags: readonly string[]): Promise<string> {
            const keys = await server.client.keys('*');
            const { stdout, stderr, exitCode } = await onKey('release', ...flags);
            assert.deepEqual({ stdout, exitCode }, { stdout: '', exitCode: 1 });
            assert.include(stderr, `${addressOf(server)}; database 0; key prefix "shop:"`);
            assert.sameMembers(await server.client.keys('*'), keys);
            return stderr;
        }

        for (const options of [{ permits: 2 }, { permits: 9, weight: 6 }, { mode: 'shared' }] as const) {
            test(`inspect says when it expires, if the holders of ${JSON.stringify(options)} were evicted`, async () => {
                await service.acquire(null, 'exports', options);
                await server.client.del(holdersKey);
                assert.isNull(await service.tryAcquire(null, 'exports', options));
                const { stdout, exitCode } = await onKey('inspect');
                assert.match(stdout, /^State: +blocked .*\nExpires: +in \d+m \d+s$/m);
                assert.strictEqual(exitCode, 0);
            });
        }

        for (const [command, answer] of [
            ['inspect', /^State: +blocked .*\nExpires: .*\nWaiters: +1$/m],
            ['release', /Lock "exports" is blocked\./],
        ] as const) {
            test(`${command} says that it is blocked if it has a waiter`, async () => {
                await service.acquire(null, 'exports', { permits: 2 });
                await server.client.del(holdersKey);
                service.acquire(null, 'exports', { permits: 2 }).catch(() => undefined);
                await waitForWaiters(service, 'exports', 1);
                const { stdout, stderr } = await onKey(command);
                assert.match(stdout + stderr, answer);
            });
        }

        for (const flags of RELEASE_FLAGS) {
            test(`${['release', ...flags].join(' ')} advises waiting if the key expires`, async () => {
                await service.acquire(null, 'exports', { permits: 2, owner: 'job-1' });
                await server.client.del(holdersKey);
                const message = await refusalOf(flags);
                assert.match(message, /Wait until it expires in \d+m \d+s\./);
                assert.notMatch(message, /\bdel/i);
            });
        }

        for (const command of ['inspect', 'release']) {
            test(`${command} gives the time that the key has left`, async () => {
                await service.acquire(null, 'exports', { permits: 2 });
                await server.client.del(holdersKey);
                const secondsLeft = async (): Promise<number> => Math.round((await server.client.pttl(lockKey)) / 1000);
                const before = await secondsLeft();
                const { stdout, stderr } = await onKey(command);
                const after = await secondsLeft();
                const [, minutes, seconds] = /in (\d+)m (\d+)s/.exec(stdout + stderr) ?? assert.fail(stdout + stderr);
                const printed = Number(minutes) * 60 + Number(seconds);
                assert.isAtMost(printed, before);
                assert.isAtLeast(printed, after);
            });
        }

        test('release gives the whole name of a key that is a URL with an @', async () => {
            const key = 'https://example.com/@alice';
            await service.acquire(null, key, { permits: 2 });
            await server.client
                .multi()
                .persist(`shop:${key}`)
                .del(scriptKeysFor(`shop:${key}`)[2])
                .exec();
            assert.include((await cli('release', key, '--key-prefix', 'shop:')).stderr, `"shop:${key}"`);
        });

        suite('because it was copied without its TTL, and its holder has expired', () => {
            setup(async () => {
                const { holderId } = await service.acquire(null, 'exports', { permits: 2, owner: 'job-1' });
                await server.client.multi().persist(lockKey).persist(holdersKey).zadd(holdersKey, 1, holderId).exec();
            });

            test('inspect says that it never expires, and names the target', async () => {
                const { stdout } = await onKey('inspect');
                assert.match(stdout, /^State: +blocked .*\nExpires: +never$/m);
                assert.include(stdout, `${addressOf(server)}; database 0; key prefix "shop:"`);
            });

            for (const flags of RELEASE_FLAGS) {
                test(`${['release', ...flags].join(' ')} names the Redis key whose deletion frees the lock`, async () => {
                    const message = await refusalOf(flags);
                    assert.notInclude(message, '"exports"');
                    const [, name = ''] = /holders have stopped, delete .*"(.+)" on the primary/.exec(message) ?? [];
                    assert.isNull(await service.tryAcquire(null, 'exports', { permits: 2 }));
                    await server.client.del(name);
                    assert.isNotNull(await service.tryAcquire(null, 'exports', { permits: 2 }));
                });
            }
        });
    });

    suite('on a Redlock with one node down, and different values on the others', () => {
        let other: RedisServer;

        setup(async () => {
            other = await RedisServer.start();
            await other.client.set('key', APPLICATION_DATA, 'PX', 600_000);
        });

        function onRedlock(...args: string[]): Promise<CliResult> {
            const nodes = [uriOf(server), uriOf(other), UNREACHABLE_URI].map((uri, i) => `connections.${i}.uri=${uri}`);
            const parameters = [...nodes, 'options.topology=redlock', 'options.grace_period=0'];
            return runCli([...args, ...parameters.flatMap((parameter) => ['--set', parameter])]);
        }

        test('inspect and release find our holder, and only count the foreign value', async () => {
            await server.client.set('key', holderIdOf('web-1', 'request-7'), 'PX', 600_000);
            for (const command of ['inspect', 'release']) {
                const { stdout } = await onRedlock(command, 'key');
                assert.include(stdout, 'request-7');
                assert.include(stdout, 'did not write: 1.');
                assert.notInclude(stdout, APPLICATION_DATA);
            }
            assert.deepEqual([await server.client.get('key'), await other.client.get('key')], [null, APPLICATION_DATA]);
        });

        test('release --force fails if one of the values stays', async () => {
            await server.client.set('key', 'x'.repeat(9000), 'PX', 600_000);
            assert.include((await onRedlock('release', 'key', '--force')).stderr, 'was not deleted');
        });

        test('release --force deletes every foreign value', async () => {
            await server.client.set('key', 'another value', 'PX', 600_000);
            assert.strictEqual((await onRedlock('release', 'key', '--force')).exitCode, 0);
            assert.deepEqual([await server.client.get('key'), await other.client.get('key')], [null, null]);
        });
    });

    suite('release --force on a Redlock whose nodes have different values', () => {
        /** Writes one value to each node. A name in capitals becomes one of our holder ids. */
        async function startRedlock(names: string): Promise<[RedisLock, () => Promise<CliResult>]> {
            const holderIdSuffix = holderIdOf('', 'request-7');
            const nodes = await Promise.all(
                names.split(', ').map(async (name) => {
                    const node = await RedisServer.start();
                    const value = name + (/[A-Z]/.test(name) ? holderIdSuffix : APPLICATION_DATA);
                    if (name !== 'none') await node.client.set('key', value, 'PX', 600_000);
                    return node;
                }),
            );
            const settings = { ...connectionSettings(nodes), 'options.topology': 'redlock', 'options.grace_period': 0 };
            const flags = Object.entries(settings).flatMap(([name, value]) => ['--set', `${name}=${value}`]);
            return [await openLock(settings), () => runCli(['release', 'key', '--force', ...flags])];
        }

        for (const names of ['a, b, b', 'none, b, c', 'a, b, c', 'none, B, C', 'none, b, b, c, c']) {
            test(`frees the key from ${names}`, async () => {
                const [redlock, release] = await startRedlock(names);
                assert.isNotEmpty((await redlock.inspect(null, 'key')).holders);
                const { stdout, exitCode } = await release();
                assert.strictEqual(exitCode, 0);
                assert.notInclude(stdout, APPLICATION_DATA);
                assert.isNotNull(await redlock.tryAcquire(null, 'key'));
            });
        }

        for (const names of ['none, B, B', 'none, b, b']) {
            test(`succeeds if a waiter that has the first node of ${names} takes over`, async () => {
                const [redlock, release] = await startRedlock(names);
                const successor = redlock.acquire(null, 'key', { timeout: Infinity });
                await waitForWaiters(redlock, 'key', 1);
                assert.include(await release(), { stderr: '', exitCode: 0 });
                assert.isTrue(await (await successor).release());
            });
        }

        for (const names of ['A, b, b', 'a, B, B', 'A, B, B']) {
            test(`fails because a holder of ${names} remains, and frees the key in a second run`, async () => {
                const [redlock, release] = await startRedlock(names);
                const { stderr, exitCode } = await release();
                assert.include(stderr, 'is still held');
                assert.strictEqual(exitCode, 1);
                assert.strictEqual((await release()).exitCode, 0);
                assert.isNotNull(await redlock.tryAcquire(null, 'key'));
            });
        }
    });

    suite('list', () => {
        test('shows who holds a key, for how long and for which request', async () => {
            await server.client.set('order:1', holderIdOf('web-1', 'request-7'), 'PX', 600_000);
            const [row] = parseTable((await cli('list')).stdout, 'KEY');
            assert.include(row, { KEY: 'order:1', WAITERS: '0', HOST: 'web-1', 'TRACE ID': 'request-7' });
            assert.match(String(row?.['HELD']), /^26h \d+m$/);
        });

        test('puts the longest queues first', async () => {
            await lock.acquire(null, ['a', 'b', 'c']);
            for (const key of ['b', 'c', 'c']) await enqueue('waiter', key);
            const rows = parseTable((await cli('list')).stdout, 'KEY');
            assert.deepEqual(
                rows.map((row) => `${row['KEY']} ${row['WAITERS']}`),
                ['c 2', 'b 1', 'a 0'],
            );
        });

        test('prints one aligned row per holder of each matching key, sorted by key', async () => {
            await lock.acquire(null, 'order:long-key', { mode: 'shared' });
            await lock.acquire(null, 'order:long-key', { mode: 'shared' });
            await lock.acquire(null, 'order:1', { permits: 2 });
            await lock.acquire(null, 'user:1');
            const rows = parseTable((await cli('list', 'order:*')).stdout, 'KEY');
            assert.deepEqual(
                rows.map((row) => row['KEY']),
                ['order:1', 'order:long-key', 'order:long-key'],
            );
        });

        test('says that it cannot see the locks of other libraries', async () => {
            await writeForeignValue('old');
            const { stdout } = await cli('list', 'old');
            assert.match(
                stdout,
                /^No locks match "old"\.\n\n.*\n\nLocks of other libraries.* not listed\.\n.*inspect KEY/,
            );
        });

        test('escapes control characters', async () => {
            await lock.acquire(null, 'a\u001B[2J\nb');
            const [row] = parseTable((await cli('list')).stdout, 'KEY');
            assert.include(row, { KEY: 'a\\u001b[2J\\u000ab', WAITERS: '0' });
        });

        test('--json prints the locks as an array', async () => {
            const key = 'order\u009B1';
            await lock.acquire('request-7', key);
            const { holders } = await lock.inspect(null, key);
            const [printed] = JSON.parse((await cli('list', '--json')).stdout) as object[];
            assert.deepInclude(printed, { key, waiters: 0, holders: JSON.parse(JSON.stringify(holders)) as unknown });
        });

        test('ignores a closed output pipe', async () => {
            const listing = new Cli(['list'], { uri: uriOf(server) });
            listing.closeStdout();
            assert.deepEqual(await listing.result(), { stdout: '', stderr: '', exitCode: 0 });
        });
    });

    for (const command of ['list', 'inspect', 'release']) {
        test(`${command} fits 100 columns without shortening the key or a 32-character trace id`, async () => {
            const [key, traceId] = [`order:${randomUUID()}`, 'f'.repeat(32)];
            const holderId = holderIdOf('inventory-service-production-7d9f8b6c5d-x2x9z', traceId);
            await server.client.set(key, holderId, 'PX', 600_000);
            await enqueue('w'.repeat(128), key);
            const { stdout } = await cli(command, key);
            assert.isEmpty(stdout.split('\n').filter((line) => line.length > 100));
            for (const part of [key, traceId, 'x2x9z']) assert.include(stdout, part);
        });
    }

    suite('inspect', () => {
        test("shows a semaphore's limit, and the permits that its holders take", async () => {
            await lock.acquire(null, 'key', { permits: 9 });
            await lock.acquire(null, 'key', { permits: 9, weight: 6 });
            lock.acquire(null, 'key', { permits: 9, weight: 4 }).catch(() => undefined);
            await waitForWaiters(lock, 'key', 1);
            const { stdout } = await cli('inspect', 'key');
            assert.match(stdout, /^Permits: +7 of 9 in use$/m);
            assert.notInclude(stdout, 'PERMITS');
        });

        test('shows who has which limit if the callers of a semaphore disagree', async () => {
            await lock.acquire('generous', 'key', { permits: 20, weight: 12 });
            lock.acquire('strict', 'key', { permits: 9 }).catch(() => undefined);
            await waitForWaiters(lock, 'key', 1);
            const { stdout } = await cli('inspect', 'key');
            assert.match(stdout, /^Permits: +12 in use, but the callers disagree on the limit: 9, 20$/m);
            assert.include(parseTable(stdout, 'HOLDER')[0], { 'TRACE ID': 'generous', PERMITS: '20' });
            assert.include(parseTable(stdout, 'WAITER')[0], { 'TRACE ID': 'strict', PERMITS: '9' });
        });

        test('shows that a shared holder of a semaphore has no limit', async () => {
            await lock.acquire(null, 'key', { permits: 2, weight: 2 });
            await lock.acquire(null, 'key', { mode: 'shared' });
            assert.match((await cli('inspect', 'key')).stdout, /^Permits: +3 in use, .*: 2, unlimited$/m);
        });

        test('does not take an exclusive waiter of a semaphore for a disagreement', async () => {
            await lock.acquire(null, 'key', { permits: 9 });
            await enqueue('maintenance', 'key');
            assert.match((await cli('inspect', 'key')).stdout, /^Permits: +1 of 9 in use$/m);
        });

        test('shows no permits while a semaphore is held exclusively', async () => {
            await lock.acquire(null, 'key');
            lock.acquire(null, 'key', { permits: 9 }).catch(() => undefined);
            await waitForWaiters(lock, 'key', 1);
            const { stdout } = await cli('inspect', 'key');
            assert.include(parseTable(stdout, 'WAITER')[0], { MODE: 'semaphore' });
            assert.notMatch(stdout, /permits/i);
        });

        test('shows no permits for a read-write lock', async () => {
            await lock.acquire(null, 'key', { mode: 'shared' });
            await enqueue('writer', 'key');
            const { stdout } = await cli('inspect', 'key');
            assert.include(stdout, 'writer');
            assert.notMatch(stdout, /permits/i);
        });

        test("shows the holder's process, request and owner, and since when it holds the lock", async () => {
            await lock.acquire('request-7', 'order', { owner: 'job-1' });
            const { stdout } = await cli('inspect', 'order');
            const [row] = parseTable(stdout, 'HOLDER');
            assert.include(row, { MODE: 'exclusive', PID: String(process.pid), 'TRACE ID': 'request-7' });
            assert.include(stdout, `OWNER\n${row?.['HOLDER']}  job-1\n`);
            assert.match(stdout, /^State: +held since \d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ \(.+ ago\)$/m);
        });

        test('qualifies the expiry, because the holder may renew', async () => {
            await lock.acquire(null, 'order');
            assert.match((await cli('inspect', 'order')).stdout, /^Expires: +in \d+m \d+s unless renewed$/m);
        });

        test('shows the waiters in order', async () => {
            await lock.acquire(null, 'order');
            for (const traceId of ['request-b', 'request-a']) await enqueue(traceId, 'order');
            const rows = parseTable((await cli('inspect', 'order')).stdout, 'WAITER');
            assert.deepEqual(
                rows.map((row) => `${row['WAITER']} ${row['TRACE ID']}`),
                ['1 request-b', '2 request-a'],
            );
        });

        test('reports a free key', async () => {
            assert.match((await cli('inspect', 'order')).stdout, /^State: +free$/m);
        });

        test('reports a foreign holder without its value', async () => {
            await writeForeignValue('old');
            const { stdout } = await cli('inspect', 'old');
            assert.match(stdout, /^State: +held by a foreign holder$/m);
            assert.notInclude(stdout, APPLICATION_DATA);
        });

        test('--json reports a foreign holder without its value, and no expiry as null', async () => {
            await server.client.set('old', APPLICATION_DATA);
            const printed: unknown = JSON.parse((await cli('inspect', 'old', '--json')).stdout);
            assert.deepEqual(printed, {
                key: 'old',
                holders: [{ foreign: true }],
                expiresIn: null,
                waiters: 0,
                firstWaiters: [],
            });
        });
    });

    suite('release', () => {
        test('releases every holder and names them', async () => {
            await lock.acquire('request-1', 'order', { mode: 'shared' });
            await lock.acquire('request-2', 'order', { mode: 'shared' });
            const { stdout, exitCode } = await cli('release', 'order');
            const traceIds = parseTable(stdout, 'HOLDER').map((row) => row['TRACE ID']);
            assert.sameMembers(traceIds, ['request-1', 'request-2']);
            assert.strictEqual(exitCode, 0);
            assert.strictEqual(await server.client.exists('order'), 0);
        });

        test('says that the holder may still be running', async () => {
            await lock.acquire(null, 'order', { owner: 'job-1' });
            await writeForeignValue('old');
            assert.include((await cli('release', 'order', '--holder', 'job-1')).stdout, 'may still be running');
            assert.include((await cli('release', 'old', '--force')).stdout, 'may still be running');
        });

        suite('on a terminal', () => {
            async function startUntilQuestion(): Promise<Cli> {
                const release = new Cli(['release', 'order'], { uri: uriOf(server), terminal: true });
                await waitFor(() => release.stdout.includes('[y/N]'));
                return release;
            }

            for (const [description, input, exitCode] of [
                ['releases an unnamed holder after a yes', 'y\n', 0],
                ['keeps the lock after an empty answer', '\n', 1],
                ['keeps the lock after Ctrl-D', '\u0004', 1],
            ] as const) {
                test(description, async () => {
                    await lock.acquire(null, 'order');
                    const release = await startUntilQuestion();
                    release.write(input);
                    assert.strictEqual(await release.exited, exitCode);
                    assert.strictEqual(await server.client.exists('order'), exitCode);
                });
            }

            test('spares a holder that took over while the question was open', async () => {
                const first = await lock.acquire(null, 'order');
                const release = await startUntilQuestion();
                await first.release();
                const second = await lock.acquire(null, 'order');
                release.write('y\n');
                await release.exited;
                assert.strictEqual(await server.client.get('order'), second.holderId);
            });

            test('releases a named holder without asking', async () => {
                await lock.acquire(null, 'order', { owner: 'job-1' });
                await runCli(['release', 'order', '--holder', 'job-1'], { uri: uriOf(server), terminal: true });
                assert.strictEqual(await server.client.exists('order'), 0);
            });
        });

        test('succeeds if a waiter takes over', async () => {
            await lock.acquire(null, 'order');
            await enqueue('next', 'order');
            assert.strictEqual((await cli('release', 'order')).exitCode, 0);
        });

        test('succeeds on a free key', async () => {
            assert.deepEqual(await cli('release', 'order'), {
                stdout: `Lock "order" is not held.\n\nConfigured server: ${addressOf(server)}; database 0; no key prefix.\n`,
                stderr: '',
                exitCode: 0,
            });
        });

        test('--holder releases only that holder', async () => {
            const stuck = await lock.acquire(null, 'order', { mode: 'shared' });
            await lock.acquire(null, 'order', { mode: 'shared', owner: 'healthy' });
            assert.strictEqual((await cli('release', 'order', '--holder', stuck.holderId)).exitCode, 0);
            const { holders } = await lock.inspect(null, 'order');
            assert.deepEqual(
                holders.map((holder) => !holder.foreign && holder.owner),
                ['healthy'],
            );
        });

        test('--holder takes the short id that list prints', async () => {
            for (const traceId of ['stuck', 'healthy']) await lock.acquire(traceId, 'order', { mode: 'shared' });
            const rows = parseTable((await cli('list')).stdout, 'KEY');
            const shortId = String(rows.find((row) => row['TRACE ID'] === 'stuck')?.['HOLDER']);
            assert.match(shortId, /^[0-9a-f]{8}$/);
            await cli('release', 'order', '--holder', shortId);
            const { holders } = await lock.inspect(null, 'order');
            assert.deepEqual(
                holders.map((holder) => !holder.foreign && holder.traceId),
                ['healthy'],
            );
        });

        test('--holder fails if the lock has passed to another holder', async () => {
            await lock.acquire(null, 'order', { owner: 'next' });
            assert.strictEqual((await cli('release', 'order', '--holder', 'previous')).exitCode, 1);
            assert.strictEqual(await server.client.exists('order'), 1);
        });

        test('escapes the control characters of a key in its messages on standard error', async () => {
            const key = 'a\u001B[2J\nb';
            const notHeld = await cli('release', key, '--holder', 'job-1');
            await writeForeignValue(key);
            const foreign = await cli('release', key);
            for (const { stderr } of [notHeld, foreign]) assert.include(stderr, '"a\\u001b[2J\\u000ab"');
        });

        test('neither deletes nor prints a foreign value', async () => {
            await writeForeignValue('session:42');
            const { stdout, stderr, exitCode } = await cli('release', 'session:42');
            assert.include(stderr, '--force');
            assert.notInclude(stdout + stderr, APPLICATION_DATA);
            assert.strictEqual(exitCode, 1);
            assert.strictEqual(await server.client.get('session:42'), APPLICATION_DATA);
        });

        test('--force deletes a foreign value without printing it', async () => {
            await writeForeignValue('old');
            const { stdout, stderr, exitCode } = await cli('release', 'old', '--force');
            assert.notInclude(stdout + stderr, APPLICATION_DATA);
            assert.strictEqual(exitCode, 0);
            assert.strictEqual(await server.client.exists('old'), 0);
        });

        for (const nextValue of ['next-holder', 'stuck-holder']) {
            test(`--force succeeds if a foreign waiter at once replaces stuck-holder by ${nextValue}`, async () => {
                await lock.withLock(null, 'loads-the-scripts', () => undefined);
                await server.client.set('old', 'stuck-holder', 'PX', 600_000);
                const proxy = await TcpProxy.start(server.port);
                // In the request of the release, the value follows the last key.
                proxy.partitionAfter(':acquired\r\n$12\r\nstuck-holder');
                const release = runCli(['release', 'old', '--force'], { uri: `redis://${proxy.host}:${proxy.port}` });
                await waitFor(() => server.client.set('old', nextValue, 'PX', 600_000, 'NX'), 'OK');
                proxy.heal();
                assert.strictEqual((await release).exitCode, 0);
            });
        }

        test('--force does not delete a key that is not a string', async () => {
            await server.client.hset('user:1', 'name', APPLICATION_DATA);
            assert.notStrictEqual((await cli('release', 'user:1', '--force')).exitCode, 0);
            assert.strictEqual(await server.client.exists('user:1'), 1);
        });

        test('--force does not delete a value without an expiry', async () => {
            await server.client.set('settings', APPLICATION_DATA);
            const { stderr, exitCode } = await cli('release', 'settings', '--force');
            assert.include(stderr, 'has no expiry');
            assert.strictEqual(exitCode, 1);
            assert.strictEqual(await server.client.exists('settings'), 1);
        });
    });
});
