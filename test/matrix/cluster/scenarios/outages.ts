import { setTimeout as sleep } from 'node:timers/promises';
import { advisedSettings, checkGuardsSurvived, crashUnderLeases } from '../../advisedSettings';
import { checkDials } from '../../checks';
import { TAGS } from '../../keys';
import { all, until } from '../../steps';
import { allNodes, allPrimaries, firstPrimary } from './common';
import type { Scenarios } from './Scenario';

/** The least time for which a client keeps its connection to a seed while it searches for a slot map. */
const SEED_REDIAL_MS = 4000;

/** Nodes fail or refuse the clients, and keep their addresses. */
export const OUTAGES: Scenarios = {
    'advised-settings': {
        settings: advisedSettings('Cluster'),
        replicas: 3,
        fault: ({ first, clients }) => crashUnderLeases(first, clients),
    },
    // The replica must not copy the empty primary before it is promoted.
    'advised-settings-empty-restart': {
        settings: advisedSettings('Cluster'),
        replicas: 3,
        // The short TTL shortens the grace period at the start.
        lockOptions: { replicas: 1, ttl: 5000 },
        async fault({ ours, first }) {
            const replica = ours.replica(0);
            await first.kill();
            await replica.waitForState('fail');
            await first.startEmpty();
            // The election follows within a second, and a replica dials its primary only once a second. This command
            // makes it dial now. It fails if the replica has been promoted already.
            await replica.call(`cluster replicate ${first.id}`).catch(() => undefined);
            await ours.waitForPromotion(replica);
            await first.waitForReply('info replication', 'master_link_status:up');
            return checkGuardsSurvived(replica, TAGS[0]);
        },
    },
    'twelve-seeds-wrong-password': {
        replicas: 9,
        seeds: allNodes,
        password: 'ours',
        activity: 'busy',
        maxFaultConnectRate: 19,
        async fault({ ours, clients }) {
            await all(ours.running, (node) => node.call('config set requirepass changed'));
            await all(ours.running, (node) => node.dropConnections());
            await until('a node has rejected the password', async () =>
                (await all(ours.running, (node) => node.says('info errorstats', 'WRONGPASS'))).includes(true),
            );
            await sleep(6000);
            await until('every client has had an error', () => clients.every(({ errors }) => errors.length > 0));
            await all(ours.running, (node) => node.call('config set requirepass ours'));
        },
    },
    'primary-killed': {
        replicas: 1,
        seeds: firstPrimary,
        async fault({ ours, first }) {
            await first.kill();
            await ours.waitForPromotion(ours.replica(0));
        },
    },
    'primary-restarts': {
        async fault({ first, second }) {
            await first.kill();
            await second.waitForState('fail');
            await sleep(1500);
            await first.start();
        },
    },
    // The third primary has no replica, so the Cluster stays down, as it does during a slow election.
    'few-dials': {
        replicas: 2,
        activity: 'busy',
        async fault({ ours, clients, service, first, third }) {
            const startedAt = performance.now();
            await third.kill();
            await first.waitForState('fail');
            await sleep(10_000);
            const replicas = ours.replicas.map(({ host }) => host);
            const violations = [
                ...checkDials(clients, replicas, startedAt),
                ...checkDials(clients, [service.host, first.host, ours.primary(1).host], startedAt, SEED_REDIAL_MS),
            ];
            await third.start();
            return violations;
        },
    },
    'primary-frozen': {
        replicas: 1,
        async fault({ ours, first }) {
            await first.freeze();
            await ours.waitForPromotion(ours.replica(0));
        },
    },
    'primary-in-minority': {
        replicas: 1,
        relayed: 'bus',
        async fault({ ours, first }) {
            await ours.cutOff(first);
            await ours.waitForPromotion(ours.replica(0));
        },
    },
    // Replies are still in flight when no node accepts the connection for a new slot map.
    'primary-restarts-others-full': {
        seeds: allPrimaries,
        relayed: 'clients',
        latencyMs: 20,
        async fault(world) {
            const { first, second, third } = world;
            await all([first, second], (node) => node.refuseConnections());
            await Promise.all([world.burst(TAGS[2], 1500), sleep(300).then(() => third.kill())]);
            await all([first, second], (node) => node.acceptConnections());
            await third.start();
        },
    },
};
