import { assert } from 'chai';
import type { Finding } from '../../src/bin/diagnostics/Finding';
import { afterTest } from '../support/hooks';
import { RedisCluster } from '../support/RedisCluster';
import { RedisServer } from '../support/RedisServer';
import { ReplicatedPair } from '../support/ReplicatedPair';
import { TcpProxy } from '../support/TcpProxy';
import { waitFor } from '../support/waitFor';
import { runCli, UNREACHABLE_URI, uriOf, writeConfig, type CliOptions } from './Cli';

/** Runs `doctor --json`, and asserts that it exits with 1 if, and only if, it reports an error. */
async function diagnose(options: CliOptions, ...args: readonly string[]): Promise<Finding[]> {
    const { stdout, stderr, exitCode } = await runCli(['doctor', '--json', ...args], options);
    assert.strictEqual(stderr, '');
    const findings = JSON.parse(stdout) as Finding[];
    assert.strictEqual(exitCode, findings.some(({ status }) => status === 'error') ? 1 : 0);
    return findings;
}

function diagnoseConfig(lock: object): Promise<Finding[]> {
    const file = writeConfig(JSON.stringify([{ descriptor: 'pip-services:lock:redis:default:1.0', ...lock }]));
    return diagnose({}, '--config', file);
}

/** The findings of one check, as "status: message remedy". */
function report(findings: readonly Finding[], name: string): string {
    const selected = findings.filter(({ check }) => check === name);
    return selected.map(({ status, message, remedy = '' }) => `${status}: ${message} ${remedy}`).join('\n');
}

type Address = { readonly host: string; readonly port: number };

const addressOf = ({ host, port }: Address): string => `${host}:${port}`;

const DEAD_SEED: Address = { host: '127.0.0.1', port: 1 };

function addressesReportedOk(findings: readonly Finding[]): string[] {
    const messages = findings.filter(({ status }) => status === 'ok').map(({ message }) => message);
    return [...new Set(messages.join().match(/127\.0\.0\.1:\d+/g))];
}

function startSentinel({ host, port }: Address, epoch = 0): Promise<RedisServer> {
    const config = `sentinel monitor locks ${host} ${port} 2\nsentinel config-epoch locks ${epoch}`;
    return RedisServer.start(['--sentinel'], config);
}

function diagnoseSentinels(...seeds: Address[]): Promise<Finding[]> {
    return diagnoseConfig({
        connections: seeds.map(({ host, port }) => ({ host, port })),
        options: { topology: 'sentinel', sentinel_name: 'locks' },
    });
}

suite('redis-lock doctor', () => {
    test('prints a table for a healthy server, whose only weakness is a restart', async () => {
        const server = await RedisServer.start();
        const { stdout, exitCode } = await runCli(['doctor'], { uri: uriOf(server) });
        const rows = stdout.trimEnd().split('\n');
        assert.deepEqual(
            rows.map((row) => row.trim().split(/ +/, 2).join(' ')),
            [
                'STATUS CHECK',
                'ok connection',
                'ok prefix',
                'ok locking',
                'ok notifications',
                'ok clock',
                'ok eviction',
                'warning restart',
                'Fix: If',
                'ok failover',
            ],
        );
        assert.strictEqual(exitCode, 0);
    });

    for (const [prefix, message] of [
        ['', 'There is no key prefix.'],
        ['shop:', 'The key prefix is "shop:".'],
        ['"shop:"', String.raw`The key prefix is "\"shop:\"".`],
    ] as const) {
        test(`says: ${message}`, async () => {
            const server = await RedisServer.start();
            const { stdout } = await runCli(['doctor'], { uri: uriOf(server), env: { REDIS_LOCK_KEY_PREFIX: prefix } });
            assert.include(stdout, message);
        });
    }

    test('leaves no keys behind', async () => {
        const server = await RedisServer.start();
        await diagnose({ uri: uriOf(server) });
        assert.isAbove(await server.scriptCalls(), 0);
        assert.deepEqual(await server.client.keys('*'), []);
    });

    test('rejects a key as its argument, and locks nothing', async () => {
        const server = await RedisServer.start();
        assert.strictEqual((await runCli(['doctor', 'order:42'], { uri: uriOf(server) })).exitCode, 64);
        assert.strictEqual(await server.scriptCalls(), 0);
    });

    test('rejects a URI in place of a key, without printing its password', async () => {
        for (const flags of [[], ['--probe-key']]) {
            const { stdout, stderr, exitCode } = await runCli(['doctor', ...flags, 'redis://:secret@host']);
            assert.strictEqual(exitCode, 64);
            assert.notInclude(stdout + stderr, 'secret');
        }
    });

    test('reports a server that evicts locks', async () => {
        const server = await RedisServer.start(['--maxmemory', '100mb', '--maxmemory-policy', 'volatile-lru']);
        assert.match(report(await diagnose({ uri: uriOf(server) }), 'eviction'), /^error: .*volatile-lru.*noeviction/);
    });

    for (const [skew, direction] of [
        [600_000, 'ahead of'],
        [-600_000, 'behind'],
    ] as const) {
        test(`warns when the server's clock is ${direction} this host's`, async () => {
            const server = await RedisServer.start();
            const env = { NODE_OPTIONS: `--import=data:text/javascript,const{now}=Date;Date.now=()=>now()-(${skew})` };
            const findings = await diagnose({ uri: uriOf(server), env });
            assert.match(report(findings, 'clock'), new RegExp(`^warning: .* [56]\\d{5} ms ${direction}`));
        });
    }

    test('reports an unresponsive server once, and claims nothing else', async () => {
        const server = await RedisServer.start();
        server.pause();
        const findings = await diagnoseConfig({
            connection: { uri: uriOf(server) },
            options: { connect_timeout: 200 },
        });
        assert.lengthOf(findings, 1);
        assert.match(report(findings, 'connection'), /^error: .* is unavailable/);
    });

    test('prints a fix in full again if another fix has been printed since', async () => {
        const cluster = await RedisCluster.startForSuite();
        afterTest(() => cluster.stop());
        const primary = cluster.servers[1] ?? assert.fail();
        await cluster.replicate(primary);
        await waitFor(async () => (await primary.client.info('replication')).includes('state=online'));
        const options = ['topology=cluster', 'replicas=1', 'grace_period=0'];
        const args = options.flatMap((option) => ['--set', `options.${option}`]);
        const { stdout } = await runCli(['doctor', ...args], { uri: uriOf(primary) });
        // After the warning about a restart, each primary gets one. Only the second primary has its replica.
        const fixes = stdout.match(/grace_period on all clients|Restore the missing replicas|As above/g);
        const pair = ['grace_period on all clients', 'Restore the missing replicas'];
        assert.deepEqual(fixes, [...pair, ...pair], stdout);
    });

    suite('with a Cluster', () => {
        let cluster: RedisCluster;
        let primaries: RedisServer[];

        suiteSetup(async () => {
            cluster = await RedisCluster.startForSuite();
            primaries = cluster.servers.slice(0, 3);
        });
        suiteTeardown(() => cluster.stop());

        test('prints a repeated fix as "As above." in the table, but in full in JSON', async () => {
            for (const { client } of primaries) {
                await client.config('SET', 'maxmemory-policy', 'allkeys-lru');
                afterTest(() => client.config('SET', 'maxmemory-policy', 'noeviction'));
            }
            const args = ['--uri', uriOf(await cluster.primaryOf('key')), '--set', 'options.topology=cluster'];
            const { stdout } = await runCli(['doctor', ...args]);
            assert.lengthOf(stdout.match(/^warning +eviction/gm) ?? [], 3);
            assert.deepEqual(stdout.match(/Fix: \S+ \S+/g), [
                'Fix: Locks need',
                'Fix: As above.',
                'Fix: As above.',
                'Fix: If some',
            ]);
            assert.lengthOf(report(await diagnose({}, ...args), 'eviction').match(/Locks need a server/g) ?? [], 3);
        });

        test('claims a connection only to the primaries that answer, and not to a dead seed', async () => {
            const [silent = assert.fail(), ...answering] = primaries;
            silent.pause();
            const findings = await diagnoseConfig({
                connections: [DEAD_SEED, ...primaries].map(({ host, port }) => ({ host, port })),
                options: { topology: 'cluster' },
            });
            assert.match(report(findings, 'connection'), /^ok: .*\nerror: /);
            assert.sameMembers(addressesReportedOk(findings), answering.map(addressOf));
        });
    });

    suite('with Sentinel', () => {
        test('names a dead seed in no ok line', async () => {
            const primary = await RedisServer.start();
            const seed = await startSentinel(primary);
            const findings = await diagnoseSentinels(DEAD_SEED, seed);
            assert.include(report(findings, 'connection'), `ok: Connected to "locks" (primary ${addressOf(primary)})`);
            assert.sameMembers(addressesReportedOk(findings), [primary, seed].map(addressOf));
        });

        test('lists each Sentinel once, and warns of a dead one that is no seed', async () => {
            const primary = await RedisServer.start();
            const [seed, peer, dead] = await Promise.all([
                startSentinel(primary),
                startSentinel(primary),
                startSentinel(primary),
            ]);
            await waitFor(async () => (await seed.client.info('sentinel')).includes('sentinels=3'));
            await waitFor(async () => (await peer.client.info('sentinel')).includes('sentinels=3'));
            await dead.kill();
            const listedAsDown = new RegExp(`,${dead.port},runid,\\w+,flags,s_down`);
            for (const { client } of [seed, peer]) {
                // Each attempt to reconnect clears the flag `disconnected` for a moment, whereas `s_down` stays.
                await client.call('SENTINEL', 'SET', 'locks', 'down-after-milliseconds', 500);
                await waitFor(async () =>
                    listedAsDown.test(String(await client.call('SENTINEL', 'SENTINELS', 'locks'))),
                );
            }
            const alias = await TcpProxy.start(peer.port);
            const findings = await diagnoseSentinels(seed, alias);
            assert.deepEqual(
                report(findings, 'sentinels')
                    .split('\n')
                    .map((line) => line.trim()),
                [
                    `ok: The Sentinel at ${addressOf(seed)} names the primary ${addressOf(primary)}, at epoch 0.`,
                    `ok: The Sentinel at ${addressOf(alias)} names the primary ${addressOf(primary)}, at epoch 0.`,
                    `warning: The Sentinel at ${addressOf(dead)} names no primary: another Sentinel lists it as down`,
                ],
            );
        });

        test('shows a disagreement and a silent Sentinel, although it cannot connect to a primary', async () => {
            const [first, second] = [
                { host: '127.0.0.1', port: 1 },
                { host: '127.0.0.1', port: 2 },
            ];
            const seeds = await Promise.all([startSentinel(first), startSentinel(second, 7), startSentinel(first)]);
            seeds[2].pause();
            const findings = await diagnoseSentinels(...seeds);
            assert.match(report(findings, 'connection'), /^error: /);
            assert.match(
                report(findings, 'sentinels'),
                /^ok: .*:1, at epoch 0.*\nok: .*:2, at epoch 7.*\nwarning: .*no reply.*\nwarning: .*different primaries/,
            );
        });
    });

    suite('the time to replace a crashed primary', () => {
        const CLUSTER_NODE = ['--cluster-enabled', 'yes', '--cluster-announce-ip', '127.0.0.1'];

        async function startClusterOfOne(): Promise<RedisServer> {
            const node = await RedisServer.start(CLUSTER_NODE);
            await node.client.call('CLUSTER', ['ADDSLOTS', ...Array(16_384).keys()]);
            await waitFor(async () => (await node.client.cluster('INFO')).includes('cluster_state:ok'));
            return node;
        }

        /** Returns the primary. */
        async function startClusterWithReplica(): Promise<RedisServer> {
            const [primary, replica] = await Promise.all([startClusterOfOne(), RedisServer.start(CLUSTER_NODE)]);
            const primaryId = await primary.client.cluster('MYID');
            await replica.client.cluster('MEET', primary.host, primary.port);
            await waitFor(async () => String(await replica.client.cluster('NODES')).includes(primaryId));
            await replica.client.cluster('REPLICATE', primaryId);
            await waitFor(async () => (await primary.client.info('replication')).includes('connected_slaves:1'));
            return primary;
        }

        test('is not judged on a Cluster that cannot fail over', async () => {
            const connection = { uri: uriOf(await startClusterOfOne()) };
            const findings = await diagnoseConfig({ connection, options: { topology: 'cluster' } });
            assert.match(report(findings, 'failover'), /^ok: .*cannot fail over.*$/);
        });

        test('is judged on a Cluster that lacks the replicas of options.replicas', async () => {
            const connection = { uri: uriOf(await startClusterOfOne()) };
            const findings = await diagnoseConfig({ connection, options: { topology: 'cluster', replicas: 1 } });
            assert.include(report(findings, 'failover'), 'cluster-node-timeout');
        });

        for (const { setting, start, options, setCommand, hidingRule, sufficientTtl } of [
            {
                setting: 'down-after-milliseconds',
                start: async () => startSentinel(await RedisServer.start()),
                options: { topology: 'sentinel', sentinel_name: 'locks' },
                setCommand: ['SENTINEL', 'SET', 'locks'],
                hidingRule: '-sentinel +sentinel|get-master-addr-by-name',
                sufficientTtl: 50_000,
            },
            {
                setting: 'cluster-node-timeout',
                start: startClusterWithReplica,
                options: { topology: 'cluster' },
                setCommand: ['CONFIG', 'SET'],
                hidingRule: '-config',
                sufficientTtl: 40_000,
            },
        ] as const) {
            async function warningsOn(server: RedisServer, ttl?: number): Promise<Finding[]> {
                const connection = { uri: uriOf(server) };
                const findings = await diagnoseConfig({ connection, options: { ...options, ttl } });
                assert.isEmpty(findings.filter(({ status }) => status === 'error'));
                return findings.filter(({ message }) => message.includes(setting));
            }

            test(`is a warning with the stock ${setting}, until that is lowered or the TTL is raised`, async () => {
                const server = await start();
                assert.match(report(await warningsOn(server), 'failover'), /^warning: .*TTL of 30000 ms.*$/);
                assert.isEmpty(await warningsOn(server, sufficientTtl));
                await server.client.call(setCommand[0], ...setCommand.slice(1), setting, 5000);
                assert.isEmpty(await warningsOn(server));
            });

            test(`is not mentioned if the server hides ${setting}`, async () => {
                const server = await start();
                await server.client.call('ACL', 'SETUSER', 'default', ...hidingRule.split(' '));
                assert.isEmpty(await warningsOn(server));
            });
        }
    });

    suite('with a restricted ACL user', () => {
        async function startWithUser(...rules: readonly string[]): Promise<CliOptions> {
            const server = await RedisServer.start();
            await server.client.call('acl', 'setuser', 'app', 'on', '>secret', '~app:*', '+@all', ...rules);
            return { uri: `redis://app:secret@${server.host}:${server.port}` };
        }

        test('reports a key that the user may not lock', async () => {
            assert.match(report(await diagnose(await startWithUser()), 'locking'), /^error: .*key.*ACL permissions/);
        });

        test('locks the key that is given with --probe-key', async () => {
            assert.match(report(await diagnose(await startWithUser(), '--probe-key', 'app:doctor'), 'locking'), /^ok/);
        });

        for (const rule of ['resetchannels', '-publish']) {
            test(`warns that waiters poll (${rule})`, async () => {
                const findings = await diagnose(await startWithUser('&*', rule), '--probe-key', 'app:doctor');
                assert.match(report(findings, 'notifications'), /^warning: .*poll.*redis-lock:\*/);
            });
        }

        test('reports once that options.replicas needs WAIT, and claims nothing else', async () => {
            const findings = await diagnose(await startWithUser('-wait'), '--set', 'options.replicas=1');
            assert.lengthOf(findings, 1);
            assert.match(report(findings, 'connection'), /^error: .*WAIT/);
        });

        test('says what it cannot check without INFO', async () => {
            const findings = await diagnose(await startWithUser('-info'), '--probe-key', 'app:doctor');
            assert.match(report(findings, 'eviction'), /^warning: .*INFO/);
            assert.match(report(findings, 'failover'), /^warning: .*INFO/);
        });
    });

    test('recommends options.replicas for a primary with a replica', async () => {
        const { primary } = await ReplicatedPair.start();
        assert.match(
            report(await diagnose({ uri: uriOf(primary) }), 'failover'),
            /^warning: .*set options.replicas to the number of replicas /,
        );
    });

    suite('with replica-read-only no', () => {
        const WRITABLE = 'replica-read-only no';
        const WRITABLE_REPLICA_ERROR = /^error: \S+ is a replica that accepts writes.* replica-read-only yes.*$/;

        async function startPair(config: string): Promise<{ primary: RedisServer; replica: RedisServer }> {
            const primary = await RedisServer.start(['--repl-diskless-sync-delay', '0'], config);
            const replica = await RedisServer.start(['--replicaof', primary.host, String(primary.port)], config);
            await waitFor(async () => (await replica.client.info('replication')).includes('master_link_status:up'));
            await primary.waitForReplica();
            return { primary, replica };
        }

        /** The whole report, in a form that is equal for equal servers. */
        async function reportOn(server: Address): Promise<string> {
            return JSON.stringify(await diagnose({ uri: uriOf(server) })).replaceAll(addressOf(server), 'server');
        }

        const reportOnStockPair = async (): Promise<string> => reportOn((await startPair('')).primary);

        for (const options of [{}, { ttl: 1000, grace_period: 1000 }, { ttl: 1000, replicas: 1 }]) {
            test(`fails on a replica, and approves no restart or failover, with ${JSON.stringify(options)}`, async () => {
                const { replica } = await startPair(WRITABLE);
                const findings = await diagnoseConfig({ connection: { uri: uriOf(replica) }, options });
                assert.match(report(findings, 'failover'), WRITABLE_REPLICA_ERROR);
                assert.notInclude(report(findings, 'restart'), 'ok:');
            });
        }

        async function diagnoseRedlock(...nodes: Address[]): Promise<Finding[]> {
            const connections = nodes.map((node) => ({ uri: uriOf(node) }));
            return diagnoseConfig({ connections, options: { topology: 'redlock', ttl: 1000 } });
        }

        test('fails on a Redlock node that is a replica, and names it', async () => {
            const { replica } = await startPair(WRITABLE);
            const findings = await diagnoseRedlock(await RedisServer.start(), replica, await RedisServer.start());
            assert.match(
                report(findings, 'failover'),
                /^error: .*accepts writes.*an independent server.*stop all clients.*$/,
            );
            assert.include(report(findings, 'failover'), addressOf(replica));
            assert.notInclude(report(findings, 'restart'), 'ok:');
        });

        test('still reports the problems of the other Redlock nodes', async () => {
            const { primary, replica } = await startPair(WRITABLE);
            const findings = await diagnoseRedlock(primary, replica, await RedisServer.start());
            assert.match(report(findings, 'failover'), /^error: .*accepts writes.*\nwarning: .*has a replica/);
        });

        test('warns of a primary that has a replica, until the setting is corrected', async () => {
            const { primary } = await startPair(WRITABLE);
            const findings = await diagnose({ uri: uriOf(primary) });
            assert.match(report(findings, 'failover'), /^warning: .*\nwarning: .*replica-read-only yes.*$/);
            await primary.client.config('SET', 'replica-read-only', 'yes');
            assert.notInclude(await reportOn(primary), 'replica-read-only');
        });

        test('does not warn of a primary behind Sentinel', async () => {
            const { primary } = await startPair(WRITABLE);
            const failover = report(await diagnoseSentinels(await startSentinel(primary)), 'failover');
            assert.include(failover, 'has 1 connected replica');
            assert.notInclude(failover, 'replica-read-only');
        });

        test('reports a lone or promoted server like a stock server', async () => {
            const { replica: promoted } = await startPair(WRITABLE);
            await promoted.client.replicaof('NO', 'ONE');
            const expected = await reportOn(await RedisServer.start());
            assert.strictEqual(await reportOn(await RedisServer.start([], WRITABLE)), expected);
            assert.strictEqual(await reportOn(promoted), expected);
        });

        for (const [state, config] of [
            ['denied', 'user default on nopass ~* &* +@all -config'],
            ['renamed', 'rename-command CONFIG hidden'],
        ]) {
            test(`reports a pair like a stock pair if CONFIG is ${state}`, async () => {
                const { primary } = await startPair(`${WRITABLE}\n${config}`);
                assert.strictEqual(await reportOn(primary), await reportOnStockPair());
            });
        }

        test('reports a pair like a stock pair if CONFIG closes the connection', async () => {
            const { primary } = await startPair(WRITABLE);
            const proxy = await TcpProxy.start(primary.port);
            proxy.resetOnReplyTo('replica-read-only');
            assert.strictEqual(await reportOn(proxy), await reportOnStockPair());
        });
    });

    for (const count of [2, 3]) {
        test(`fails if ${count} of 3 Redlock addresses lead to one server, and names them`, async () => {
            const [server, other] = await Promise.all([RedisServer.start(), RedisServer.start()]);
            const aliases = await Promise.all(Array.from({ length: count }, () => TcpProxy.start(server.port)));
            const findings = await diagnoseConfig({
                connections: [other, ...aliases].slice(-3).map((node) => ({ uri: uriOf(node) })),
                options: { topology: 'redlock', grace_period: 0 },
            });
            const addresses = aliases.map(({ host, port }) => `${host}:${port}`).join(', ');
            assert.include(report(findings, 'failover'), `error: The Redlock nodes ${addresses} have the same run_id`);
            assert.notInclude(report(findings, 'failover'), 'tolerates');
        });
    }

    test('names the Redlock node that is down, although locking still works', async () => {
        const [first, second] = await Promise.all([RedisServer.start(), RedisServer.start()]);
        const findings = await diagnoseConfig({
            connections: [uriOf(first), UNREACHABLE_URI, uriOf(second)].map((uri) => ({ uri })),
            options: { topology: 'redlock', grace_period: 0 },
        });
        assert.match(report(findings, 'connection'), /^ok: .*\nerror: .*ECONNREFUSED 127.0.0.1:1\b.*\nok: /);
        assert.match(report(findings, 'locking'), /^ok/);
    });
});
