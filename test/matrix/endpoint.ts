import { setTimeout as sleep } from 'node:timers/promises';
import { checkAftermath } from './checks';
import type { Client } from './Client';
import { newHost, PORT, waitForGreeting } from './network';
import { pointName } from './privateNetwork';
import { Relay } from './Relay';
import type { Scenario, Stage } from './Scenario';
import { Server } from './Server';
import { createClients, createControl, TAG, type UnshardedOptions } from './unsharded';

const HOST_NAME = 'redis.test';

interface Options extends UnshardedOptions {
    /** Whether the endpoint is a proxy. By default, it is a host name. */
    readonly isProxied?: boolean;
}

/** A primary and a replica behind one endpoint, as managed services provide them. Clients see a standalone server. */
export class EndpointWorld implements Stage {
    readonly clients: readonly Client[];
    readonly #options: Options;
    #primary: Server;

    private constructor(
        options: Options,
        /** The primary with which the scenario began. */
        readonly original: Server,
        readonly replica: Server,
    ) {
        this.#options = options;
        this.#primary = original;
        const seed = options.isProxied ? Relay.balancing(() => [this.#primary]).host : pointName(HOST_NAME, [original]);
        this.clients = createClients([seed], options);
    }

    static async start(options: Options): Promise<EndpointWorld> {
        const [primary, replica] = await Promise.all([new Server().start(), new Server().start()]);
        await primary.holdGuards(TAG);
        await replica.follow(primary);
        return new EndpointWorld(options, primary, replica);
    }

    /** Promotes the replica, and leads new connections there. */
    async failOver(): Promise<void> {
        await this.replica.call('replicaof no one');
        this.#primary = this.replica;
        pointName(HOST_NAME, [this.replica]);
    }

    createControl(): Client {
        return createControl([this.#primary.host]);
    }

    check(control: Client): Promise<string[]> {
        return checkAftermath(this.clients, control, this.#options);
    }
}

export const ENDPOINT_SCENARIOS: Readonly<Record<string, Scenario<EndpointWorld> & Options>> = {
    // The proxy keeps its old connections to a primary that hangs, and has no backend for new ones for a long time.
    'proxy-long-outage': {
        isProxied: true,
        mayLoseLease: true,
        async fault(world) {
            await world.original.freeze();
            await sleep(30_000);
            // If another program has resumed the server, the clients have no reason to leave it, and would be blamed.
            await waitForGreeting(world.original, 'silence');
            await world.failOver();
        },
    },
    // The demoted server keeps its connections, but replicates nothing, so a subscriber there hears no notifications.
    'old-one-detached': {
        async fault(world) {
            await world.failOver();
            await world.original.call(`replicaof ${newHost()} ${PORT}`);
            await world.original.waitForError('READONLY');
        },
    },
    // The demoted server relays notifications for a while, and then becomes a primary of its own.
    'planned-move': {
        // An idle client would never see READONLY, and would keep locking on that server, as the guarantees say.
        activities: ['busy', 'busy', 'busy', 'busy', 'new'],
        async fault(world) {
            await world.failOver();
            await world.original.follow(world.replica);
            await sleep(5000);
            await world.original.call('replicaof no one');
        },
    },
    'host-vanishes': {
        async fault(world) {
            await world.original.vanish();
            pointName(HOST_NAME, []);
            await sleep(6000);
            await world.failOver();
        },
    },
};
