import { guardKeys } from '../keys';
import { newHost } from '../network';
import { partition } from '../privateNetwork';
import { Server } from '../Server';
import { all, every, until } from '../steps';
import { TAG } from '../unsharded';
import { NAME, Sentinel, type Template } from './Sentinel';

/** This allows for several elections, because the Sentinels wait for 8 s after a split vote. */
const FAILOVER_TIMEOUT_MS = 40_000;

/**
 * A primary with its replica and three Sentinels, and what an operator can do to them. Each operation resolves only
 * when it has taken effect.
 */
export class Group {
    /** `original` and `replica` are the roles at the start. A failover changes only `primary`. */
    readonly original: Server;
    readonly replica: Server;
    primary: Server;
    readonly template: Template;
    readonly sentinels: readonly [Sentinel, Sentinel, Sentinel];
    /** When the Sentinels replaced a primary that was still running. */
    replacedAt: number | undefined;
    readonly #outsiders = new Set<Server>();

    /**
     * @param epoch how many failovers the group has had in its past
     * @param settings if given, the servers and the Sentinels are stock ones apart from these directives
     */
    constructor(epoch = 0, settings?: readonly string[]) {
        const ofSentinels = settings?.filter((line) => line.startsWith('sentinel '));
        const ofServers = settings?.filter((line) => !line.startsWith('sentinel '));
        this.primary = this.original = new Server(undefined, ofServers);
        this.replica = new Server(undefined, ofServers);
        this.template = { primary: this.original, epoch };
        const newSentinel = (): Sentinel => new Sentinel(this.template, ofSentinels);
        this.sentinels = [newSentinel(), newSentinel(), newSentinel()];
    }

    get members(): Server[] {
        return [this.original, this.replica, ...this.sentinels];
    }

    /** The running Sentinels that are neither cut off nor misconfigured. */
    get voters(): Sentinel[] {
        return this.sentinels.filter((sentinel) => sentinel.isRunning && !this.#outsiders.has(sentinel));
    }

    async startServers(): Promise<this> {
        await all([this.original, this.replica], (server) => server.start());
        await this.replica.follow(this.original);
        return this;
    }

    async start(): Promise<this> {
        await this.startServers();
        await all(this.sentinels, (sentinel) => sentinel.start());
        await this.waitUntilHealthy();
        return this;
    }

    async startWithGuards(): Promise<this> {
        await this.start();
        await this.original.holdGuards(TAG);
        await this.original.waitForReply('wait 1 1000', '1');
        return this;
    }

    /** Waits until the voters know each other and the primary. */
    async waitUntilHealthy(): Promise<void> {
        await this.primary.waitForReply('role', 'master');
        await all(this.voters, async (sentinel) => {
            await sentinel.waitUntilItNames(this.primary);
            for (const peer of this.voters) if (peer !== sentinel) await sentinel.waitUntilItKnows(peer);
        });
    }

    /** Replaces the pods of these Sentinels one by one. Each keeps its id, and gets a new address. */
    async reschedule(sentinels: readonly Sentinel[] = this.sentinels): Promise<void> {
        for (const sentinel of sentinels) {
            await sentinel.delete();
            await sentinel.start(newHost());
            await this.waitUntilHealthy();
        }
    }

    /** Stops expecting these members to agree with the others. */
    exclude(members: readonly Server[]): void {
        for (const member of members) this.#outsiders.add(member);
    }

    /** Cuts these members off from the others. The clients still reach both sides. */
    async isolate(island: readonly Server[]): Promise<void> {
        this.exclude(island);
        const others = this.members.filter((member) => !island.includes(member));
        await partition(island, others);
    }

    /** Makes the first voter lead a planned failover. */
    async failOver(): Promise<void> {
        await this.voters[0]?.waitForReply(`sentinel failover ${NAME}`, 'OK');
        await this.waitForFailover();
    }

    async waitForFailover(): Promise<void> {
        const haveSwitched = (): Promise<boolean> => every(this.voters, (sentinel) => sentinel.names(this.replica));
        await until('the Sentinels have promoted the replica', haveSwitched, FAILOVER_TIMEOUT_MS);
        this.primary = this.replica;
        if (!this.original.isRunning) return;
        // From now on, the guard keys stand for locks that were taken on the new primary, and that the old one lacks.
        this.replacedAt = performance.now();
        await this.original.client.del(guardKeys(TAG));
    }
}
