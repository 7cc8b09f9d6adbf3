import { setTimeout as sleep } from 'node:timers/promises';
import { advisedSettings, checkGuardsSurvived, crashUnderLeases } from '../../advisedSettings';
import { checkDials, SENTINEL_REFRESH_MS } from '../../checks';
import { healPartitions, partition } from '../../privateNetwork';
import { all, until } from '../../steps';
import { OLD_CLIENTS, TAG } from '../../unsharded';
import { NAME } from '../Sentinel';
import { WITH_REPLICAS, type Scenarios } from './common';

const ADVISED_SETTINGS = advisedSettings('Sentinel').map((line) => line.replace('orders-production', NAME));
/** The failover begins 5 s after the crash. A replica dials its primary once a second, so it connects just before that. */
const RESTART_BEFORE_FAILOVER_MS = 3800;

/** For a while, no Sentinel names a working primary. The failed attempts must neither end a client, nor leave listeners behind. */
export const OUTAGES: Scenarios = {
    'advised-settings': {
        settings: ADVISED_SETTINGS,
        activities: OLD_CLIENTS,
        async fault({ ours, clients }) {
            const violations = await crashUnderLeases(ours.original, clients);
            await ours.waitForFailover();
            return violations;
        },
    },
    // The replica must not copy the empty primary before it is promoted.
    'advised-settings-empty-restart': {
        ...WITH_REPLICAS,
        settings: ADVISED_SETTINGS,
        async fault({ ours }) {
            await ours.original.kill();
            // The Sentinels miss a restart that follows their last attempt to connect, which leaves less than a second
            // to aim at. The partition makes them miss it in every run.
            await Promise.all([partition([ours.original], ours.sentinels), sleep(RESTART_BEFORE_FAILOVER_MS)]);
            await ours.original.startEmpty();
            await ours.waitForFailover();
            const violations = await checkGuardsSurvived(ours.replica, TAG);
            healPartitions();
            await ours.original.follow(ours.replica);
            return violations;
        },
    },
    'long-without-primary': {
        mayLoseLease: true,
        async fault({ ours, clients }) {
            await all(ours.sentinels, (sentinel) => sentinel.call(`sentinel remove ${NAME}`));
            await ours.primary.dropClients();
            await sleep(40_000);
            await until('a call has failed', () => clients.some(({ errors }) => errors.length > 0));
            await all(ours.sentinels, (sentinel) => sentinel.monitor(ours.primary));
            await ours.waitUntilHealthy();
        },
    },
    'few-dials': {
        activities: OLD_CLIENTS,
        async fault({ ours, clients }) {
            await all(ours.sentinels, (sentinel) => sentinel.call(`sentinel set ${NAME} down-after-milliseconds 8000`));
            const startedAt = performance.now();
            await ours.original.kill();
            await ours.waitForFailover();
            const hosts = ours.sentinels.map(({ host }) => host);
            return checkDials(clients, hosts, startedAt, SENTINEL_REFRESH_MS);
        },
    },
    full: {
        async fault({ ours }) {
            await all(ours.sentinels, async (sentinel) => {
                await sentinel.dropClients();
                await sentinel.refuseConnections();
            });
            await ours.primary.dropClients();
            await sleep(6000);
            await all(ours.sentinels, (sentinel) => sentinel.acceptConnections());
        },
    },
};
