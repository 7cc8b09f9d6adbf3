import { setTimeout as sleep } from 'node:timers/promises';
import { checkAftermath, checkDials } from './checks';
import type { Client, ClientOptions } from './Client';
import { newHost } from './network';
import { pointName } from './privateNetwork';
import type { Scenario, Stage } from './Scenario';
import { Server } from './Server';
import { all } from './steps';
import { createClients, createControl, TAG } from './unsharded';

/** The nodes keep their data, so they need no grace period. */
const OPTIONS: ClientOptions = { lockOptions: { topology: 'redlock', grace_period: 0 } };

/** Three independent nodes, which the clients know by their host names. */
export class RedlockWorld implements Stage {
    readonly nodes = [new Server(), new Server(), new Server()] as const;
    readonly clients = createClients(this.updateNames(), OPTIONS);

    static async start(): Promise<RedlockWorld> {
        const world = new RedlockWorld();
        await all(world.nodes, async (node) => (await node.start()).holdGuards(TAG));
        return world;
    }

    /** Points each node's name to its present address, and returns the names. */
    updateNames(): string[] {
        return this.nodes.map((node, index) => pointName(`node-${index}.test`, [node]));
    }

    createControl(): Client {
        const hosts = this.nodes.map(({ host }) => host);
        return createControl(hosts, OPTIONS);
    }

    check(control: Client): Promise<string[]> {
        return checkAftermath(this.clients, control);
    }
}

export const REDLOCK_SCENARIOS: Readonly<Record<string, Scenario<RedlockWorld>>> = {
    'few-dials': {
        async fault(world) {
            const [first] = world.nodes;
            await first.call('save');
            const startedAt = performance.now();
            await first.kill();
            await sleep(8000);
            const violations = checkDials(world.clients, world.updateNames().slice(1), startedAt);
            await first.start();
            return violations;
        },
    },
    'new-addresses': {
        async fault(world) {
            for (const node of world.nodes) {
                await node.call('save');
                await node.delete();
                await node.start(newHost());
                world.updateNames();
                await sleep(3000);
            }
        },
    },
};
