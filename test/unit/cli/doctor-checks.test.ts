import { assert } from 'chai';
import { runChecks } from '../../../src/bin/diagnostics/checks';
import { readSettings } from '../../../src/config/settings';
import { toConfig, type Settings } from '../../support/locks';

/** Runs one check on reachable primaries with the given INFO fields. Returns lines of "status: message remedy". */
function judge(name: string, options: Settings, ...infos: readonly Record<string, string>[]): string {
    const primaries = infos.map((info, index) => ({ address: `redis-${index}:6379`, info }));
    const findings = runChecks({
        settings: readSettings(toConfig(options)),
        connections: primaries.map(({ address }) => ({ status: 'connected', address, receivesNotifications: true })),
        sentinels: [],
        primaries,
        locking: { status: 'works', clockSkew: 0 },
    });
    const selected = findings.filter(({ check }) => check === name);
    return selected.map(({ status, message, remedy = '' }) => `${status}: ${message} ${remedy}`).join('\n');
}

const withReplicas = (count: number): Record<string, string> => ({ connected_slaves: String(count) });
const REDLOCK = { 'options.topology': 'redlock' };
const SENTINEL = { 'options.topology': 'sentinel', 'options.sentinel_name': 'locks' };
const CONDITION = /If some work checks no fencing token, and a second holder is worse than a pause/;

suite('Doctor checks', () => {
    test('an eviction policy without a memory limit is only a warning', () => {
        assert.match(judge('eviction', {}, { maxmemory: '0', maxmemory_policy: 'allkeys-lru' }), /^warning/);
    });

    test('the clock check says that it cannot see replicas', () => {
        assert.match(judge('clock', {}, withReplicas(1)), /^ok: .*cannot see the clocks of replicas/);
    });

    suite('restart', () => {
        test('recommends a grace period of at least the TTL', () => {
            assert.match(judge('restart', { 'options.ttl': 5000 }, {}), /^warning: .*options.grace_period .*5000/);
        });

        test('says who needs a grace period', () => {
            assert.match(judge('restart', {}, {}), CONDITION);
        });

        test('is safe with a grace period', () => {
            assert.match(judge('restart', { 'options.grace_period': 30_000 }, {}), /^ok: .*30000 ms/);
        });

        test('is safe with the default grace period of Redlock', () => {
            assert.match(judge('restart', REDLOCK, {}, {}, {}), /^ok/);
        });
    });

    suite('the fix for a slow failover', () => {
        function remedyFor(options: Settings): string | undefined {
            const findings = runChecks({
                settings: readSettings(toConfig({ ...SENTINEL, ...options })),
                connections: [],
                sentinels: [
                    {
                        status: 'answered',
                        address: 'sentinel:26379',
                        primary: 'redis:6379',
                        epoch: 1,
                        downAfterMs: 30_000,
                    },
                ],
                primaries: [],
                locking: { status: 'works', clockSkew: 0 },
            });
            return findings.find(({ check }) => check === 'failover')?.remedy;
        }

        for (const [situation, options] of [
            ['the default options', {}],
            ['a short grace period', { 'options.ttl': 10_000, 'options.grace_period': 10_000 }],
            ['options.replicas', { 'options.replicas': 1, 'options.grace_period': 30_000 }],
        ] as const) {
            test(`is accepted, and ends the warning, with ${situation}`, () => {
                const advice = (remedyFor(options) ?? assert.fail()).matchAll(/(options\.\w+)\D+(\d+)/g);
                const changes = [...advice].map(([, name = '', value = '']) => [name, value] as const);
                assert.isUndefined(remedyFor({ ...options, ...Object.fromEntries(changes) }));
            });
        }
    });

    suite('failover', () => {
        test('is safe when every replica must acknowledge', () => {
            assert.match(judge('failover', { 'options.replicas': 2 }, withReplicas(2)), /^ok: .*survives one failover/);
        });

        test('is safe only without a chain of replicas, which the primary cannot see', () => {
            const report = judge('failover', { 'options.replicas': 1 }, withReplicas(1));
            assert.match(report, /^ok: .*Every replica must also replicate directly from the primary/);
        });

        test('is unsafe when a replica need not acknowledge', () => {
            const report = judge('failover', { 'options.replicas': 1 }, withReplicas(2));
            assert.match(report, /^warning: .*two holders.*set options.replicas to the number of replicas/);
        });

        for (const [situation, options, counts] of [
            ['options.replicas is not set', {}, [1]],
            ['options.replicas equals the connected replicas', { 'options.replicas': 1 }, [1]],
            ['the primaries of a Cluster differ', { 'options.topology': 'cluster' }, [1, 2]],
        ] as const) {
            test(`says that replicas that are down count too if ${situation}`, () => {
                const report = judge('failover', options, ...counts.map(withReplicas));
                assert.include(report, 'every replica, including those that are down');
            });
        }

        for (const [situation, options, infos] of [
            ['a primary has a replica', {}, [withReplicas(1)]],
            ['INFO hides the replicas', {}, [{}]],
            ['the primaries of a Cluster differ', { 'options.topology': 'cluster' }, [1, 2].map(withReplicas)],
            ["a Sentinel's primary has no replica", SENTINEL, [withReplicas(0)]],
        ] as const) {
            test(`says who needs options.replicas, and what it costs, if ${situation}`, () => {
                const report = judge('failover', options, ...infos);
                assert.match(report, CONDITION);
                assert.match(
                    report,
                    /grace period, which no ttl or minHoldTime may exceed.*former primary, all locking stops.*since it last started/,
                );
            });
        }

        test('is unsafe with acknowledgements but no grace period', () => {
            const report = judge('failover', { 'options.replicas': 1, 'options.grace_period': 0 }, withReplicas(1));
            assert.match(report, /^warning: .*options.grace_period/);
        });

        test('is unsafe under Sentinel while the replicas are disconnected', () => {
            assert.match(judge('failover', SENTINEL, withReplicas(0)), /^warning: .*Restore the replicas/);
        });

        test('does not recommend a value that would block a Cluster primary with fewer replicas', () => {
            const report = judge('failover', { 'options.topology': 'cluster' }, withReplicas(1), withReplicas(0));
            assert.match(report, /^warning: .*give every primary the same number of replicas.*$/);
        });

        test('names the Cluster primary that lacks a replica', () => {
            const options = { 'options.topology': 'cluster', 'options.replicas': 1 };
            assert.match(
                judge('failover', options, withReplicas(1), withReplicas(0)),
                /^ok: .*\nwarning: redis-1:6379 has 0/,
            );
        });

        test('says that a promoted former primary needs all its replicas', () => {
            const report = judge('failover', { 'options.replicas': 2 }, withReplicas(1));
            assert.match(
                report,
                /^warning: .*a former primary that is promoted again waits for every replica.*since it last started/,
            );
        });

        test('counts the Redlock nodes that may fail', () => {
            assert.match(judge('failover', REDLOCK, {}, {}, {}, {}), /^ok: .* 1 of its 4 nodes/);
        });

        test('warns of a Redlock node with a replica', () => {
            assert.match(judge('failover', REDLOCK, {}, withReplicas(1), {}), /^warning: Redlock node redis-1:6379/);
        });
    });
});
