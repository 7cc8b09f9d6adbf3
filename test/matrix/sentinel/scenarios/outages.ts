import { setTimeout as sleep } from 'node:timers/promises';
import { advisedSettings, crashUnderLeases } from '../../advisedSettings';
import { checkDials, SENTINEL_REFRESH_MS } from '../../checks';
import { all, until } from '../../steps';
import { OLD_CLIENTS } from '../../unsharded';
import { NAME } from '../Sentinel';
import type { Scenarios } from './common';

/** For a while, no Sentinel names a working primary. The failed attempts must neither end a client, nor leave listeners behind. */
export const OUTAGES: Scenarios = {
    'advised-settings': {
        settings: advisedSettings('Sentinel').map((line) => line.replace('orders-production', NAME)),
        activities: OLD_CLIENTS,
        async fault({ ours, clients }) {
            const violations = await crashUnderLeases(ours.original, clients);
            await ours.waitForFailover();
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
