import assert from 'node:assert';
import { setTimeout as sleep } from 'node:timers/promises';
import { Client, type Activity, type ClientOptions } from '../Client';
import { CONTROL_INDEX, TAGS } from '../keys';
import { Relay } from '../Relay';
import type { Stage } from '../Scenario';
import { every } from '../steps';
import { Cluster, type ClusterOptions } from './Cluster';
import type { Node } from './Node';

const MIXED_ACTIVITIES: readonly Activity[] = ['busy', 'busy', 'busy', 'busy', 'idle', 'idle', 'unused', 'unused'];
const BURST_INTERVAL_MS = 10;

export interface WorldOptions extends ClusterOptions, ClientOptions {
    /**
     * The nodes whose first addresses are the seeds. By default, the only seed is the service: a stable address that
     * leads to a random running member of our Cluster, like a Kubernetes Service.
     */
    readonly seeds?: (ours: Cluster) => readonly Node[];
    /** The activity of all clients. By default, four are busy, two idle and two unused. */
    readonly activity?: Activity;
    /** A stranger is an unrelated Cluster, in which all keys are free. A successor has the guard keys, like ours. */
    readonly otherCluster?: 'stranger' | 'successor';
}

/** The servers and clients of one Cluster scenario. */
export class World implements Stage {
    /** The Cluster in which the clients must end up. */
    ours: Cluster;
    /** While this is false, the service resets connections, as if no pod passed its readiness probe. */
    isServiceOpen = true;
    readonly service: Relay;
    readonly clients: readonly Client[];
    /** The primaries with which the scenario began. */
    readonly first: Node;
    readonly second: Node;
    readonly third: Node;
    readonly #clientOptions: ClientOptions;
    readonly #other: Cluster | undefined;

    private constructor(options: WorldOptions, ours: Cluster, other: Cluster | undefined) {
        this.ours = ours;
        this.#other = other;
        [this.first, this.second, this.third] = [ours.primary(0), ours.primary(1), ours.primary(2)];
        this.#clientOptions = { ...options, lockOptions: { topology: 'cluster', ...options.lockOptions } };
        this.service = Relay.balancing(() => (this.isServiceOpen ? this.ours.running : []));
        const seeds = (options.seeds?.(ours) ?? [this.service]).map(({ host }) => host);
        this.clients = MIXED_ACTIVITIES.map(
            (mixed, index) => new Client(index, options.activity ?? mixed, seeds, TAGS, this.#clientOptions),
        );
    }

    static async start(options: WorldOptions): Promise<World> {
        const [ours, other] = await Promise.all([Cluster.startWithGuards(options), startOtherCluster(options)]);
        return new World(options, ours, other);
    }

    get other(): Cluster {
        return this.#other ?? assert.fail('The scenario must set `otherCluster`.');
    }

    get busyClients(): Client[] {
        return this.clients.filter(({ activity }) => activity === 'busy');
    }

    /** Points the service to the successor, which is our Cluster from now on. */
    switchToSuccessor(): void {
        this.ours = this.other;
        this.isServiceOpen = true;
    }

    /** Reschedules a pod of the unrelated Cluster, which gets this address. */
    async moveStrangerTo(host: string, password?: string): Promise<void> {
        await this.other.replica(0).kill();
        await this.other.replica(0).start(host, password);
        await this.other.waitUntilHealthy();
    }

    /** Makes the busy clients lock free keys so often that requests are in flight when a fault strikes. */
    async burst(tag: string, durationMs: number): Promise<void> {
        for (let elapsedMs = 0; elapsedMs < durationMs; elapsedMs += BURST_INTERVAL_MS) {
            for (const client of this.busyClients) void client.locksFreeKey(tag);
            await sleep(BURST_INTERVAL_MS);
        }
    }

    async assertIntact(): Promise<void> {
        assert(await every(this.ours.replicas, (node) => node.says('role', 'slave')), 'A failover preceded the fault.');
    }

    async heal(): Promise<void> {
        await this.ours.waitUntilHealthy();
        this.isServiceOpen = true;
    }

    createControl(): Client {
        const hosts = this.ours.running.map(({ host }) => host);
        return new Client(CONTROL_INDEX, 'idle', hosts, TAGS, this.#clientOptions);
    }
}

async function startOtherCluster({ otherCluster }: WorldOptions): Promise<Cluster | undefined> {
    if (otherCluster === undefined) return undefined;
    return otherCluster === 'stranger' ? Cluster.start(1, { replicas: 1 }) : Cluster.startWithGuards();
}
