import { setTimeout as sleep } from 'node:timers/promises';
import type { Activity } from '../../Client';
import { MAX_CLIENT_COUNT } from '../../keys';
import { CLIENTS } from '../../network';
import { healPartitions, partition } from '../../privateNetwork';
import { Server } from '../../Server';
import { all } from '../../steps';
import { Group } from '../Group';
import { NAME } from '../Sentinel';
import { BRIEF_OVERLAP, crashFirstMachine, unnoticed, type Scenario, type Scenarios } from './common';

/** The Sentinels are right, but a client can miss or misread what they say. */
export const FAILOVERS: Scenarios = {
    // The clients cannot reach any Sentinel while the failover is announced.
    'switch-missed': {
        // A connection attempt that began during the partition may have to time out first.
        maxOverlapMs: 5000,
        async fault({ ours }) {
            await partition([CLIENTS], ours.sentinels);
            await all(ours.sentinels, (sentinel) => sentinel.dropClients());
            await ours.failOver();
            healPartitions();
        },
    },
    // Clients keep opening, so that the failover falls into the discovery of some. The silent Sentinel prolongs it.
    'opens-in-failover': {
        ...BRIEF_OVERLAP,
        activities: Array<Activity>(MAX_CLIENT_COUNT).fill('new'),
        prepare: ({ third }) => third.delete(),
        async fault({ ours, clients }) {
            const opening = all(clients, (client, index) => sleep(70 * index).then(() => client.tryToOpen()));
            await Promise.all([opening, ours.failOver()]);
        },
    },
    // Until all replicas follow the new primary, the leader's SENTINEL MASTER has the new epoch beside the old address.
    'leader-mid-failover': {
        ...BRIEF_OVERLAP,
        async prepare({ ours, first: leader, third }) {
            const laggard = await new Server().start();
            await laggard.call('config set replica-priority 0');
            await laggard.follow(ours.original);
            await partition([laggard], [ours.replica]);
            await third.kill();
            // The reset makes the leader look for replicas at once.
            await leader.call(`sentinel reset ${NAME}`);
            await leader.call(`sentinel set ${NAME} failover-timeout 60000`);
            await leader.waitForReply(`sentinel master ${NAME}`, 'num-slaves,2,');
            await ours.waitUntilHealthy();
        },
        async fault({ ours, first: leader }) {
            await ours.failOver();
            await sleep(1000);
            await leader.waitForReply(`sentinel master ${NAME}`, 'config-epoch,1,');
            await leader.waitForReply(`sentinel master ${NAME}`, `ip,${ours.original.host},`);
        },
    },
    // The ACL that the manual of Redis suggests for clients lacks SUBSCRIBE, so a client has to poll.
    'acl-denies-subscribe': {
        ...BRIEF_OVERLAP,
        ...restrictedTo(
            '+auth +client|getname +client|id +client|setname +command +hello +ping +role',
            '+sentinel|get-master-addr-by-name +sentinel|master +sentinel|myid +sentinel|replicas +sentinel|sentinels',
        ),
        async fault({ ours, first }) {
            await first.waitForReply('acl log', 'object,subscribe,');
            await ours.failOver();
        },
    },
    'acl-address-only': { ...restrictedTo('+sentinel|get-master-addr-by-name'), fault: crashFirstMachine },
    // Our Sentinels also monitor another primary, whose name begins like ours.
    'other-primary-fails-over': unnoticed(async ({ ours, first }) => {
        const name = `${NAME}2`;
        const other = await new Group().startServers();
        await all(ours.sentinels, (sentinel) => sentinel.monitor(other.original, name));
        await first.waitForReply(`sentinel failover ${name}`, 'OK');
        await all(ours.sentinels, (sentinel) => sentinel.waitUntilItNames(other.replica, name));
    }),
};

/** The clients log in to the Sentinels as a user that has only these permissions. */
function restrictedTo(...permissions: string[]): Omit<Scenario, 'fault'> {
    return {
        sentinelCredential: { username: 'app', password: 'secret' },
        async prepare({ ours }) {
            const command = `acl setuser app on >secret -@all ${permissions.join(' ')}`;
            await all(ours.sentinels, (sentinel) => sentinel.call(command));
        },
    };
}
