import { randomBytes } from 'node:crypto';
import type { Socket } from 'node:net';
import { dial, PORT, waitForGreeting, type Host } from '../network';
import { Server } from '../Server';

/** Every deployment uses this name, as most do in practice. */
export const NAME = 'mymaster';

const MAX_CLIENTS = 200;

/** What a Sentinel's configuration file says when the Sentinel starts. */
export interface Template {
    readonly primary: Host;
    readonly epoch: number;
}

/** A Sentinel without a volume. At each start, it knows only its id and its template. */
export class Sentinel extends Server {
    /** If a Sentinel keeps its id at a new address, its peers forget the old address. */
    id = newId();
    protected override readonly flags = ['--sentinel'];
    #fillers: Socket[] = [];

    constructor(
        public template: Template,
        settings?: readonly string[],
    ) {
        super(undefined, settings);
    }

    override async start(host?: string): Promise<this> {
        await super.start(host);
        // By default, a Sentinel pauses for 30 s after a CPU stall. The other periods keep their defaults, because they
        // decide for how long a replaced primary accepts writes.
        if (this.settings === undefined) await this.call('sentinel debug tilt-period 100');
        return this;
    }

    /** Starts the dead Sentinel with a new id. */
    async recreate(template: Template, host?: string): Promise<void> {
        this.id = newId();
        this.template = template;
        await this.start(host);
    }

    /** A Sentinel has no CONFIG command, so idle connections take up its capacity. */
    override async refuseConnections(): Promise<void> {
        this.#fillers = Array.from({ length: MAX_CLIENTS }, () => dial({ host: this.host, port: PORT }));
        await waitForGreeting(this, 'max number of clients');
    }

    override async acceptConnections(): Promise<void> {
        for (const socket of this.#fillers) socket.destroy();
        await waitForGreeting(this, 'PONG');
    }

    names({ host }: Host): Promise<boolean> {
        return this.says(`sentinel get-master-addr-by-name ${NAME}`, `${host},`);
    }

    waitUntilItNames({ host }: Host, name = NAME): Promise<void> {
        return this.waitForReply(`sentinel get-master-addr-by-name ${name}`, `${host},`);
    }

    waitUntilItKnows({ host, id }: Sentinel): Promise<void> {
        return this.waitForReply(`sentinel sentinels ${NAME}`, `ip,${host},port,${PORT},runid,${id},flags,sentinel,`);
    }

    waitForPeerCount(count: number): Promise<void> {
        return this.waitForReply(`sentinel master ${NAME}`, `num-other-sentinels,${count},`);
    }

    async monitor({ host }: Host, name = NAME): Promise<void> {
        await this.call(`sentinel monitor ${name} ${host} ${PORT} 2`);
    }

    protected override directives(): string[] {
        const { primary, epoch } = this.template;
        return [
            `myid ${this.id}`,
            `monitor ${NAME} ${primary.host} ${PORT} 2`,
            `config-epoch ${NAME} ${epoch}`,
            `current-epoch ${epoch}`,
        ].map((line) => `sentinel ${line}`);
    }

    protected override tuning(): string[] {
        return [
            `maxclients ${MAX_CLIENTS}`,
            `sentinel down-after-milliseconds ${NAME} 2000`,
            `sentinel failover-timeout ${NAME} 4000`,
        ];
    }
}

function newId(): string {
    return randomBytes(20).toString('hex');
}
