import assert from 'node:assert';
import { checkAftermath } from '../checks';
import type { Client } from '../Client';
import type { Stage } from '../Scenario';
import { createClients, createControl, type UnshardedOptions } from '../unsharded';
import { Group } from './Group';
import { NAME, type Sentinel } from './Sentinel';

export interface WorldOptions extends UnshardedOptions {
    /** Returns the hosts with which the clients are configured. By default, those are the addresses of all Sentinels. */
    readonly seeds?: (world: World) => readonly string[];
    /** How many failovers our group has had in its past. The default is 0. */
    readonly epoch?: number;
    /** If given, our servers and Sentinels are stock ones apart from these directives. */
    readonly settings?: readonly string[];
}

/** The servers and clients of one Sentinel scenario. */
export class World implements Stage {
    readonly clients: readonly Client[];
    /** The Sentinels with which the scenario began. */
    readonly first: Sentinel;
    readonly second: Sentinel;
    readonly third: Sentinel;
    readonly #options: WorldOptions;

    private constructor(
        options: WorldOptions,
        /** The group in which the clients must end up. */
        public ours: Group,
    ) {
        this.#options = options;
        [this.first, this.second, this.third] = ours.sentinels;
        this.clients = createClients(options.seeds?.(this) ?? ours.sentinels.map(({ host }) => host), {
            ...options,
            lockOptions: { topology: 'sentinel', sentinel_name: NAME, ...options.lockOptions },
        });
    }

    static async start(options: WorldOptions): Promise<World> {
        return new World(options, await new Group(options.epoch, options.settings).startWithGuards());
    }

    get replacedAt(): number | undefined {
        return this.ours.replacedAt;
    }

    async assertIntact(): Promise<void> {
        assert(await this.ours.replica.says('role', 'slave'), 'A failover preceded the fault.');
    }

    createControl(): Client {
        return createControl([this.ours.primary.host]);
    }

    check(control: Client): Promise<string[]> {
        // A client rightly keeps trying a Sentinel that is down, or that a stale Sentinel still lists.
        const mayRedial = this.ours.voters.length < this.ours.sentinels.length;
        return checkAftermath(this.clients, control, { ...this.#options, mayRedial });
    }
}
