import assert from 'node:assert';
import { PORT } from '../network';
import { Relay } from '../Relay';
import { Server } from '../Server';
import { until } from '../steps';

const BUS_PORT = PORT + 10_000;
const NODE_TIMEOUT_MS = 1500;

export interface NodeOptions {
    readonly password?: string;
    /** If given, the nodes are stock servers apart from these directives. */
    readonly settings?: readonly string[];
    /** Which traffic goes through the node's `relay`: that of the clients, or that of the Cluster bus. */
    readonly relayed?: 'clients' | 'bus';
    /** The delay of the relayed replies. */
    readonly latencyMs?: number;
}

/** A member of a Cluster. It keeps its node id when it restarts, also at another address. */
export class Node extends Server {
    id = '';
    readonly #options: NodeOptions;
    readonly #announced: { readonly port: number; readonly busPort: number };
    #relay: Relay | undefined;

    constructor(options: NodeOptions = {}) {
        super(options.password, options.settings);
        this.#options = options;
        this.#announced = {
            port: options.relayed === 'clients' ? PORT + 1 : PORT,
            busPort: options.relayed === 'bus' ? BUS_PORT + 1 : BUS_PORT,
        };
    }

    get relay(): Relay {
        return this.#relay ?? assert.fail('The scenario must set `relayed`.');
    }

    override async start(host = this.host, password?: string): Promise<this> {
        this.#startRelay(host);
        await super.start(host, password);
        this.id = await this.call('cluster myid');
        return this;
    }

    async meet(peer: Node): Promise<void> {
        await this.call(`cluster meet ${peer.host} ${peer.#announced.port} ${peer.#announced.busPort}`);
    }

    async forget({ id }: Node): Promise<void> {
        await this.call(`cluster forget ${id}`);
        await until(`${this.host} has forgotten ${id}`, async () => !(await this.says('cluster slots', id)));
    }

    waitForState(state: 'ok' | 'fail'): Promise<void> {
        return until(`${this.host} reports "${state}"`, () => this.says('cluster info', `cluster_state:${state}`));
    }

    override kill(): Promise<void> {
        this.#relay?.close();
        return super.kill();
    }

    /** Closes the connections of the lock clients, including relayed ones, and returns their number. */
    async dropConnections(): Promise<number> {
        return Number(await this.call('client kill type normal')) + Number(await this.call('client kill type pubsub'));
    }

    protected override directives(): string[] {
        return [
            ...super.directives(),
            'cluster-enabled yes',
            `cluster-announce-ip ${this.host}`,
            `cluster-announce-port ${this.#announced.port}`,
            `cluster-announce-bus-port ${this.#announced.busPort}`,
        ];
    }

    protected override tuning(): string[] {
        return [...super.tuning(), `cluster-node-timeout ${NODE_TIMEOUT_MS}`, 'cluster-allow-replica-migration no'];
    }

    #startRelay(host: string): void {
        const { relayed, latencyMs } = this.#options;
        if (relayed === undefined) return;
        const [port, target] = relayed === 'bus' ? [this.#announced.busPort, BUS_PORT] : [this.#announced.port, PORT];
        this.#relay = new Relay({ host, port }, () => ({ host, port: target }), latencyMs);
    }
}
