import { mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { clock } from '../support/clock';
import { RedisServer } from '../support/RedisServer';
import type { TcpProxy } from '../support/TcpProxy';
import type { ServerEvent } from './losses';
import type { Network } from './Network';

/** With the AOF, a server writes every change before it replies, so its data survives SIGKILL. */
const DATA_CONFIG = `
    appendonly yes
    appendfsync no
    repl-diskless-sync-delay 0
    repl-ping-replica-period 1`;

/** Redis and Valkey log the same. */
const PROMOTION_LOG_LINE = /Setting secondary replication ID/;
const SYNCHRONIZATION_LOG_LINE = /sync: Finished with success|Successful partial resynchronization/;

/** A Redis server or Sentinel on its own host of the {@link Network}. */
export class RedisNode {
    readonly events: ServerEvent[] = [];

    private constructor(
        readonly server: RedisServer,
        /** The source address of its outgoing connections. */
        readonly address: string,
        /** Its public port, which it announces to clients and to other servers. */
        readonly proxy: TcpProxy,
        readonly directory: string,
    ) {
        server.onLogLine = (line) => {
            if (PROMOTION_LOG_LINE.test(line)) this.record('promoted', timeOfLogLine(line));
            if (SYNCHRONIZATION_LOG_LINE.test(line)) this.record('synchronized', timeOfLogLine(line));
        };
    }

    /** @param configure returns additional configuration, given the public port */
    static async start(
        network: Network,
        parentDirectory: string,
        kind: 'data' | 'sentinel',
        configure: (publicPort: number) => string = () => '',
    ): Promise<RedisNode> {
        const address = network.addHost();
        const proxy = await network.addProxy();
        const directory = mkdtempSync(join(parentDirectory, 'node-'));
        const config = [
            `bind-source-addr ${address}`,
            kind === 'data' ? `${DATA_CONFIG}\nreplica-announce-port ${proxy.port}` : '',
            configure(proxy.port),
        ];
        const args = ['--dir', directory, ...(kind === 'sentinel' ? ['--sentinel'] : [])];
        const server = await RedisServer.startForSuite(args, config.join('\n'));
        network.route(proxy, address, server.port);
        return new RedisNode(server, address, proxy, directory);
    }

    record(type: ServerEvent['type'], time = clock()): void {
        this.events.push({ port: this.server.port, type, time });
    }

    /** Deletes the data files of the stopped server. A Cluster node keeps its identity. */
    deleteData(): void {
        this.record('emptied');
        for (const name of ['appendonlydir', 'dump.rdb']) {
            rmSync(join(this.directory, name), { recursive: true, force: true });
        }
    }

    /** Returns `INFO replication`, or an empty string if the server is down. */
    replicationInfo(): Promise<string> {
        return this.server.client.info('replication').catch(() => '');
    }

    async isPrimary(): Promise<boolean> {
        return (await this.replicationInfo()).includes('role:master');
    }

    async isReplicaOf(primary: RedisNode): Promise<boolean> {
        return (await this.replicationInfo()).includes(`master_port:${primary.proxy.port}\r`);
    }

    async replicate({ proxy }: RedisNode): Promise<void> {
        await this.server.client.replicaof(proxy.host, proxy.port);
    }

    /** Closes the connections of clients or subscribers. */
    async dropConnections(type: 'normal' | 'pubsub'): Promise<void> {
        await this.server.client.call('client', 'kill', 'type', type);
    }
}

/** Converts the line's timestamp to `clock()`. On a busy machine, this process can read the line much later. */
export function timeOfLogLine(line: string): number {
    const [, day, month, year, time] = line.split(' ');
    return clock() - (Date.now() - Date.parse(`${day} ${month} ${year} ${time}`));
}
