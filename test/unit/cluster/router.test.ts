import { setImmediate as nextIteration } from 'node:timers/promises';
import { assert } from 'chai';
import { isTransientError } from '../../../src';
import { classifyFailure } from '../../../src/connect/failures';
import type { Fault } from '../../../src/connect/ioredis/clientEvents';
import { ClusterDriver } from '../../../src/connect/ioredis/cluster/ClusterDriver';
import { Dialer } from '../../../src/connect/ioredis/cluster/Dialer';
import { hashSlotOf } from '../../../src/connect/ioredis/cluster/hashSlots';
import { MIN_ROUND_INTERVAL_MS } from '../../../src/connect/ioredis/cluster/RefreshLoop';
import { afterTest } from '../../support/hooks';
import { realTime, stubTime } from '../../support/stubTime';
import { waitFor } from '../../support/waitFor';
import { FakeNetwork, PORT, replyError, SILENCE, slotsReply, type FakeNode } from './FakeNetwork';

/** Their hash slots belong to the first and to the second of two primaries. */
const [KEY, OTHER_KEY] = ['b', 'a'];
/** A test that waits for this timeout fails. */
const NEVER_MS = 3_600_000;
const SLOTS = 'cluster slots';
const FOREIGN_MAP = slotsReply([{ host: '10.9.9.9', id: 'foreign' }]);

const redirection = (kind: 'MOVED' | 'ASK', { address }: FakeNode): Error =>
    replyError(`${kind} ${hashSlotOf(KEY)} ${address}`);

function reportDown(...nodes: FakeNode[]): void {
    for (const { replies } of nodes) replies['cluster info'] = 'cluster_state:fail';
}

/** Resolves when the client has asked a node for the slot map this many more times. */
function waitForQuestions(node: FakeNode, count: number): Promise<void> {
    const before = node.countOf(SLOTS);
    return waitFor(() => node.countOf(SLOTS) >= before + count);
}

suite('The slot router', () => {
    let network: FakeNetwork;
    let first: FakeNode;
    let second: FakeNode;
    /** A member of the Cluster that the slot map does not name at first. */
    let spare: FakeNode;
    /** The default seed, which leads to the Cluster without being one of its nodes. */
    let service: FakeNode;
    let driver: ClusterDriver;
    let faults: Fault[];
    let losses: { address: string; lastSeenAt: number | undefined }[];
    let replacements: number;

    function announce(...shards: FakeNode[][]): void {
        for (const { replies } of network.nodes) replies[SLOTS] = slotsReply(...shards);
    }

    setup(() => {
        network = new FakeNetwork();
        [first, second, spare, service] = [network.addNode(), network.addNode(), network.addNode(), network.addNode()];
        announce([first], [second]);
        [faults, losses, replacements] = [[], [], 0];
    });

    /** Resolves to the host that has run the script, or to `failed`. */
    const run = (key = KEY): Promise<unknown> => driver.eval({ text: '' }, [key], []).catch(() => 'failed');
    const ownerOfKey = (): string | undefined => driver.primaryOf(KEY)?.hostPort.host;

    /** Connects to the second primary only. */
    async function open(
        seeds: { host: string }[] = [service],
        timeoutMs = NEVER_MS,
        checkHostName?: () => Promise<void>,
    ): Promise<void> {
        const seedNodes = seeds.map(({ host }) => ({ host, port: PORT }));
        driver = new ClusterDriver(new Dialer(seedNodes, timeoutMs, network.createClient, { checkHostName }), 'seeds');
        driver.start(NEVER_MS, {
            onError: (fault) => faults.push(fault),
            onPrimaryLost: ({ address }, { lastSeenAt }) => losses.push({ address, lastSeenAt }),
            onReady: () => undefined,
            onWarning: ({ kind }) => kind === 'cluster-replaced' && (replacements += 1),
        });
        afterTest(() => driver.close());
        await waitFor(() => run(OTHER_KEY), second.host);
    }

    /** Makes the seeds lead to an unrelated Cluster, whose only node is the spare. */
    function pointElsewhere(...seeds: FakeNode[]): void {
        for (const { replies } of [spare, ...seeds]) replies[SLOTS] = slotsReply([spare]);
    }

    suite('on a new connection', () => {
        for (const [server, reply, cause] of [
            ['a node of another Cluster', FOREIGN_MAP, 'does not belong to our Cluster'],
            ['a standalone server', replyError('ERR This instance has cluster support disabled'), 'support disabled'],
            ['an empty node', [], 'announces no address'],
            ['a server whose map is no list', 'OK', 'malformed'],
            ['a server whose map has a broken range', [[0]], 'malformed'],
            ['a server whose map has a broken node', [[0, 1, null]], 'malformed'],
            ['a server whose map has an impossible port', [[0, 1, ['host', 70_000]]], 'malformed'],
        ] as const) {
            test(`sends no script to ${server}, and reports an outage`, async () => {
                await open();
                first.replies[SLOTS] = reply;
                assert.strictEqual(await run(), 'failed');
                assert.notInclude(first.received, 'eval');
                const { error, address } = faults[0] ?? assert.fail();
                const failure = classifyFailure(error, address, 'open');
                assert.match(failure.message, new RegExp(`${first.address} is unavailable: .*${cause}`));
                assert.isTrue(isTransientError(failure));
            });
        }

        test('does not subscribe on a node of another Cluster', async () => {
            await open();
            for (const { replies } of [first, second]) replies[SLOTS] = FOREIGN_MAP;
            await driver.subscribe('channel', () => undefined);
            assert.notInclude([...first.received, ...second.received], 'subscribe');
        });

        test('sends nothing more, and keeps no connection, if it is closed during the verification', async () => {
            await open();
            const deliver = first.withhold(SLOTS);
            const call = run();
            await waitFor(() => first.countOf(SLOTS));
            driver.close();
            deliver();
            assert.strictEqual(await call, 'failed');
            assert.deepEqual(first.received, [SLOTS]);
            await waitFor(() => network.nodes.every(({ connections }) => connections.size === 0));
            assert.isEmpty(losses);
        });

        test('refreshes its map if the node presents a different one', async () => {
            await open();
            announce([spare, first], [second]);
            await driver.confirmRecovery(first.address, run);
            await waitFor(ownerOfKey, spare.host);
        });
    });

    suite('while it refreshes the slot map', () => {
        test('keeps its map if the answers are malformed, or come from a Cluster that is down', async () => {
            await open();
            announce([spare], [second]);
            reportDown(service);
            second.replies[SLOTS] = [null];
            first.kill();
            await run();
            await waitForQuestions(service, 2);
            assert.strictEqual(ownerOfKey(), first.host);
        });

        test('keeps a working primary whose slots have no owner in the new map', async () => {
            await open();
            first.replies[SLOTS] = slotsReply([first], [second]).slice(1);
            second.kill();
            await waitForQuestions(first, 2);
            assert.strictEqual(ownerOfKey(), first.host);
        });

        test('keeps a dead primary whose address the Cluster has lost, until the Cluster forgets it', async () => {
            await open();
            const others = slotsReply([first], [second]).slice(1);
            second.replies[SLOTS] = [[0, 8191, ['', 0, first.id]], ...others];
            first.kill();
            await run();
            await waitForQuestions(second, 2);
            assert.strictEqual(ownerOfKey(), first.host);
            second.replies[SLOTS] = others;
            await waitFor(() => driver.primaries().length, 1);
        });

        test('is not held up by a silent node, and ignores its stale map when it arrives', async () => {
            await open();
            const deliver = second.withhold(SLOTS);
            first.kill();
            await run();
            await waitForQuestions(service, 1);
            service.replies[SLOTS] = slotsReply([spare], [second]);
            await waitFor(ownerOfKey, spare.host);
            deliver();
            await run(OTHER_KEY);
            assert.strictEqual(ownerOfKey(), spare.host);
        });

        test('accepts a slow answer after later rounds have begun', async () => {
            await open();
            announce([spare], [second]);
            const deliver = second.withhold(SLOTS);
            for (const node of [first, service]) node.kill();
            await Promise.all([waitForQuestions(second, 1), run()]);
            second.replies[SLOTS] = SILENCE;
            await waitForQuestions(second, 1);
            deliver();
            await waitFor(ownerOfKey, spare.host);
        });

        test('keeps a MOVED reply that is newer than the map which it is reading', async () => {
            await open();
            await run();
            const deliver = first.withhold(SLOTS);
            service.kill();
            second.kill();
            await waitFor(() => first.countOf(SLOTS) > 1);
            first.replies[SLOTS] = SILENCE;
            first.replies['eval'] = redirection('MOVED', spare);
            assert.strictEqual(await run(), spare.host);
            spare.replies[SLOTS] = SILENCE;
            deliver();
            await waitForQuestions(spare, 1);
            assert.strictEqual(ownerOfKey(), spare.host);
        });

        test('asks a known node over its existing connection, which works at maxclients', async () => {
            await open();
            second.acceptsConnections = false;
            announce([spare], [second]);
            for (const node of [first, service]) node.kill();
            await waitFor(run, spare.host);
        });

        test('asks a seed over a new connection, although it is connected to that address', async () => {
            await open([second]);
            for (const connection of second.connections) connection.isDropped = true;
            announce([spare], [second]);
            first.kill();
            await waitFor(run, spare.host);
        });

        test('does not connect to a seed whose lookup ends after the map has been found', async () => {
            let endLookup: (() => void) | undefined;
            await open([{ host: service.name }], NEVER_MS, () => new Promise((resolve) => (endLookup ??= resolve)));
            service.connectionAttempts = 0;
            announce([spare], [second]);
            const deliver = second.withhold(SLOTS);
            first.kill();
            await Promise.all([waitFor(() => endLookup), run()]);
            deliver();
            await waitFor(ownerOfKey, spare.host);
            endLookup?.();
            await nextIteration();
            assert.strictEqual(service.connectionAttempts, 0);
        });

        test('lets the target of an ASK reply finish its request', async () => {
            await open();
            first.replies['eval'] = redirection('ASK', spare);
            const deliver = spare.withhold('eval');
            const call = run();
            await waitFor(() => spare.received.join(), `${SLOTS},asking,eval`);
            second.kill();
            await waitForQuestions(first, 2);
            deliver();
            assert.strictEqual(await call, spare.host);
        });

        test('gives a request that waits for a connection to a former primary to the successor', async () => {
            await open();
            announce([spare, first], [second]);
            first.replies[SLOTS] = SILENCE;
            const call = run();
            second.breakConnections();
            assert.strictEqual(await call, spare.host);
        });
    });

    suite('while the Cluster is down', () => {
        /** The spare is the replica of the first primary, which dies. */
        async function loseFirstPrimary(redialDelayMs: number, timeoutMs?: number): Promise<void> {
            stubTime({ randomDelay: () => redialDelayMs });
            announce([first, spare], [second]);
            await open([service], timeoutMs);
            service.connectionAttempts = 0;
            reportDown(...network.nodes);
            first.kill();
            await run();
        }

        test('connects once to each node and seed, and disconnects after the failover', async () => {
            await loseFirstPrimary(NEVER_MS);
            await waitForQuestions(service, 3);
            assert.deepEqual([spare.connectionAttempts, service.connectionAttempts], [1, 1]);
            // The primary to which the client is connected stays down, as it does in a minority.
            announce([spare], [second]);
            spare.replies['cluster info'] = 'cluster_state:ok';
            await waitFor(ownerOfKey, spare.host);
            await waitFor(() => spare.connections.size + service.connections.size, 0);
        });

        test('replaces its connection to a seed after a while, but not that to a node', async () => {
            await loseFirstPrimary(0);
            await waitFor(() => service.connectionAttempts > 2);
            assert.strictEqual(spare.connectionAttempts, 1);
            await waitFor(() => service.connections.size, 1);
        });

        test('replaces a connection that has gone silent', async () => {
            spare.usesTls = true;
            await loseFirstPrimary(NEVER_MS, 200);
            await waitForQuestions(spare, 2);
            for (const connection of spare.connections) connection.isDropped = true;
            await waitForQuestions(spare, 1);
        });

        test('leaves a node alone after its TLS handshake has timed out', async () => {
            spare.usesTls = true;
            const outage = loseFirstPrimary(NEVER_MS, 200);
            spare.replies[SLOTS] = SILENCE;
            await outage;
            await waitForQuestions(service, 4);
            assert.strictEqual(spare.connectionAttempts, 1);
        });
    });

    suite('in an outage', () => {
        test('keeps asking one healthy primary over one connection until the failover', async () => {
            announce([first], [spare], [second]);
            await open();
            second.kill();
            await waitFor(() => first.countOf(SLOTS) + spare.countOf(SLOTS) > 3);
            assert.strictEqual(first.connectionAttempts + spare.connectionAttempts, 1);
        });

        test('knows the successor when a request to a moved primary fails, also after a failed check', async () => {
            const now = realTime.monotonicNow();
            stubTime({ monotonicNow: () => now });
            // Only the head start of a silent node ends, so the test does not depend on the speed of the machine.
            stubTime({ waitAtMost: (promise, limit) => (limit > 200 ? promise : realTime.waitAtMost(promise, limit)) });
            await open();
            // The pause after the first round began earlier, so it ends first.
            await realTime.sleep(MIN_ROUND_INTERVAL_MS);
            announce([spare], [second]);
            second.replies[SLOTS] = SILENCE;
            first.kill();
            await driver.confirmRecovery(first.address, run).catch(String);
            await run();
            assert.strictEqual(ownerOfKey(), spare.host);
        });

        test('fails a request, without an unhandled rejection, if the target of its ASK reply dies', async () => {
            await open();
            first.replies['eval'] = redirection('ASK', spare);
            Object.assign(spare.replies, { asking: SILENCE, eval: SILENCE });
            const call = run();
            await waitFor(() => spare.countOf('asking'));
            spare.kill();
            assert.strictEqual(await call, 'failed');
        });

        test('ends the recovery check of a silent primary when the primary has a successor', async () => {
            await open();
            await run();
            first.replies[SLOTS] = SILENCE;
            first.breakConnections();
            const recovery = driver.confirmRecovery(first.address, run);
            await waitForQuestions(second, 2);
            second.replies[SLOTS] = slotsReply([spare], [second]);
            await recovery;
        });

        test('does not count a reply to a CLUSTER command as a sign of life of a primary', async () => {
            await open();
            await run();
            const ranAt = realTime.monotonicNow();
            await driver.confirmRecovery(first.address, run);
            first.kill();
            assert.isAtMost(losses[0]?.lastSeenAt ?? assert.fail(), ranAt);
        });

        test('is ready only for the keys of the primaries that it can reach', async () => {
            await open();
            first.kill();
            await run();
            assert.deepEqual([driver.isReadyFor(KEY), driver.isReadyFor(OTHER_KEY)], [false, true]);
        });

        test('returns to a primary after a short pause, without waiting for a slot map', async () => {
            // Longer waits never end, so the test does not depend on the speed of the machine.
            stubTime({
                sleep: (delay, signal) => realTime.sleep(delay > 100 ? NEVER_MS : delay, signal),
                waitAtMost: (promise) => promise,
            });
            await open();
            first.kill();
            assert.strictEqual(await run(), 'failed');
            first.acceptsConnections = true;
            assert.strictEqual(await run(), first.host);
        });

        test('keeps the process alive without a socket, until it is closed', async () => {
            const timers: NodeJS.Timeout[] = [];
            const stopped = new Set<unknown>();
            stubTime({
                startTimer: (...args) => timers[timers.push(realTime.startTimer(...args)) - 1] ?? assert.fail(),
                stopTimer: (timer) => void stopped.add(timer?.close()),
            });
            const keepsAlive = (): boolean => timers.some((timer) => timer.hasRef() && !stopped.has(timer));
            await open();
            for (const node of network.nodes) node.kill();
            assert.isTrue(keepsAlive());
            driver.close();
            assert.isFalse(keepsAlive());
        });
    });

    suite('when a seed leads to another Cluster', () => {
        test('follows it once our nodes are gone, and reports that once', async () => {
            await open();
            pointElsewhere(service);
            for (const node of [first, second]) node.kill();
            await waitFor(run, spare.host);
            assert.strictEqual(replacements, 1);
        });

        test('counts all twelve seeds, although a round asks only some', async () => {
            const seeds = Array.from({ length: 12 }, () => network.addNode());
            announce([first], [second]);
            await open(seeds);
            // The first round hears only from the other Cluster, or from nobody.
            pointElsewhere(...seeds.slice(6));
            reportDown(...seeds.slice(0, 6));
            const deliveries = seeds.slice(0, 6).map((seed) => seed.withhold(SLOTS));
            for (const node of [first, second]) node.kill();
            await Promise.all(seeds.map((seed) => waitForQuestions(seed, 1)));
            for (const deliver of deliveries) deliver();
            await run();
            assert.strictEqual(ownerOfKey(), first.host);
        });

        for (const usesName of ['the seed', 'the slot map']) {
            test(`stays with its last node if the seed was a node, which only ${usesName} calls by name`, async () => {
                if (usesName === 'the slot map') {
                    const named = [0, 8191, [first.name, PORT, first.id, ['ip', first.host]]];
                    for (const { replies } of network.nodes) replies[SLOTS] = [named, slotsReply([first], [second])[1]];
                }
                await open([{ host: usesName === 'the seed' ? first.name : first.host }]);
                reportDown(second);
                pointElsewhere(first);
                assert.strictEqual(await run(), 'failed');
                await waitForQuestions(second, 4);
                assert.strictEqual(replacements, 0);
            });
        }

        test('stays with its last node if a seed that it has not reached before resolves to a former node', async () => {
            const replica = network.addNode();
            announce([first, replica], [second]);
            replica.kill();
            await open([service, { host: replica.name }]);
            announce([first], [second]);
            for (const node of [first, service]) node.kill();
            await Promise.all([waitForQuestions(second, 2), run()]);
            reportDown(second);
            pointElsewhere(replica);
            replica.acceptsConnections = true;
            await waitForQuestions(second, 4);
            assert.strictEqual(replacements, 0);
        });

        test('stays if the last of our nodes answers only on a new connection', async () => {
            await open([first], 500);
            for (const connection of second.connections) connection.isDropped = true;
            reportDown(second);
            pointElsewhere(first);
            await run();
            await waitForQuestions(second, 2);
            assert.strictEqual(replacements, 0);
        });

        test('stays if the last of our nodes answers during the pause after a stalled TLS handshake', async () => {
            stubTime({ randomDelay: () => NEVER_MS });
            const replica = network.addNode();
            replica.usesTls = true;
            announce([first, replica], [second]);
            await open([first], 200);
            reportDown(first, replica);
            const deliver = replica.withhold(SLOTS);
            second.kill();
            await waitFor(() => replica.connectionAttempts > 0 && replica.connections.size === 0);
            deliver();
            pointElsewhere(first);
            first.replies['cluster info'] = 'cluster_state:ok';
            const questions = replica.countOf(SLOTS);
            // A second question shows that the answer to the first has kept the client from leaving.
            await waitFor(() => replacements > 0 || replica.countOf(SLOTS) >= questions + 2);
            assert.strictEqual(replacements, 0);
        });

        test('stays if one of our nodes returns while it waits for the answer of another', async () => {
            const replica = network.addNode();
            announce([first, replica], [second]);
            await open([first]);
            pointElsewhere(first);
            replica.replies[SLOTS] = SILENCE;
            second.kill();
            await waitForQuestions(replica, 3);
            reportDown(second);
            second.acceptsConnections = true;
            await waitForQuestions(second, 3);
            replica.kill();
            await run();
            assert.strictEqual(replacements, 0);
        });
    });
});
