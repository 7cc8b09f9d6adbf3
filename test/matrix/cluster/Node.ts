import assert from 'node:assert';
import { spawn } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Redis } from 'ioredis';
import { redisBinary } from '../../support/redisBinary';
import { LAUNCH_SCRIPT } from '../../support/RedisServer';
import { CLIENT_COUNT, guardKey } from '../keys';
import { dial, newHost, openAdminClient, PORT } from '../network';
import { Relay } from '../Relay';
import { until } from '../steps';

const BUS_PORT = PORT + 10_000;
const NODE_TIMEOUT_MS = 1500;
const SILENCE_MS = 300;

export interface NodeOptions {
    readonly isStandalone?: boolean;
    readonly password?: string;
    /** Which traffic goes through the node's `relay`: that of the clients, or that of the Cluster bus. */
    readonly relayed?: 'clients' | 'bus';
    /** The delay of the relayed replies. */
    readonly latencyMs?: number;
}

/**
 * A server with a volume. Unlike a `RedisServer`, it keeps its node id and its saved keys when it restarts, also at
 * another address. Each fault resolves only when it has taken effect.
 */
export class Node {
    host = newHost();
    id = '';
    /** False while the server is dead or frozen. */
    isRunning = false;
    readonly #options: NodeOptions;
    readonly #announced: { readonly port: number; readonly busPort: number };
    readonly #directory = mkdtempSync(join(tmpdir(), 'node-'));
    #process: ChildProcess | undefined;
    #client: Redis | undefined;
    #relay: Relay | undefined;

    constructor(options: NodeOptions = {}) {
        this.#options = options;
        this.#announced = {
            port: options.relayed === 'clients' ? PORT + 1 : PORT,
            busPort: options.relayed === 'bus' ? BUS_PORT + 1 : BUS_PORT,
        };
    }

    get client(): Redis {
        return this.#client ?? assert.fail('The node has not been started.');
    }

    get relay(): Relay {
        return this.#relay ?? assert.fail('The scenario must set `relayed`.');
    }

    async start(host = this.host, password = this.#options.password): Promise<this> {
        this.host = host;
        this.#startRelay();
        // The script gets no directory to delete, because the data must outlive the server.
        const args = ['-c', LAUNCH_SCRIPT, '', redisBinary(), ...this.#serverArguments(password)];
        const { pid } = (this.#process = spawn('sh', args, { stdio: ['pipe', 'ignore', 'inherit'] }));
        await until(`the new server answers at ${host}`, () => {
            this.#client?.disconnect();
            this.#client = openAdminClient(host, password);
            return this.says('info server', `process_id:${pid}\r`);
        });
        if (!this.#options.isStandalone) this.id = await this.call('cluster myid');
        this.isRunning = true;
        return this;
    }

    /** Sends a command whose arguments are separated by spaces, and returns the reply as text. */
    async call(commandLine: string): Promise<string> {
        const [command = '', ...args] = commandLine.split(' ');
        return String(await this.client.call(command, args));
    }

    async says(commandLine: string, text: string): Promise<boolean> {
        return (await this.call(commandLine)).includes(text);
    }

    async meet(peer: Node): Promise<void> {
        await this.call(`cluster meet ${peer.host} ${peer.#announced.port} ${peer.#announced.busPort}`);
    }

    async forget({ id }: Node): Promise<void> {
        await this.call(`cluster forget ${id}`);
        await until(`${this.host} has forgotten ${id}`, async () => !(await this.says('cluster slots', id)));
    }

    async holdGuards(tag: string): Promise<void> {
        for (let index = 0; index <= CLIENT_COUNT; index++)
            await this.call(`setex ${guardKey(tag, index)} 3600 holder`);
    }

    waitForState(state: 'ok' | 'fail'): Promise<void> {
        return until(`${this.host} reports "${state}"`, () => this.says('cluster info', `cluster_state:${state}`));
    }

    /** Waits until the server has given this error to a client. */
    waitForError(code: string): Promise<void> {
        return until(`${this.host} has replied ${code}`, () => this.says('info errorstats', `errorstat_${code}:`));
    }

    async kill(): Promise<void> {
        this.isRunning = false;
        this.#relay?.close();
        await once(this.#signal('SIGKILL'), 'exit');
    }

    async freeze(): Promise<void> {
        this.isRunning = false;
        this.#signal('SIGSTOP');
        await this.#waitForGreeting('silence');
    }

    async thaw(): Promise<void> {
        this.#signal('SIGCONT');
        await this.#waitForGreeting('PONG');
        this.isRunning = true;
    }

    /** Puts the server at `maxclients`. Its existing connections keep working. */
    async refuseConnections(): Promise<void> {
        await this.call('config set maxclients 1');
        await this.#waitForGreeting('max number of clients');
    }

    async acceptConnections(): Promise<void> {
        await this.call('config set maxclients 1000');
        await this.#waitForGreeting('PONG');
    }

    /** Closes the connections of the lock clients, and returns their number. */
    async dropConnections(): Promise<number> {
        return Number(await this.call('client kill type normal')) + Number(await this.call('client kill type pubsub'));
    }

    #signal(signal: NodeJS.Signals): ChildProcess {
        assert(this.#process !== undefined && this.#process.kill(signal), `The server at ${this.host} is dead.`);
        return this.#process;
    }

    /** Waits until a new connection gets this reply to PING. */
    #waitForGreeting(text: string): Promise<void> {
        return until(`${this.host} greets with "${text}"`, async () => {
            const socket = dial({ host: this.host, port: PORT });
            socket.write('PING\r\n');
            const reply = await Promise.race([once(socket, 'data'), sleep(SILENCE_MS, 'silence')]);
            socket.destroy();
            return String(reply).includes(text);
        });
    }

    #startRelay(): void {
        const { relayed, latencyMs } = this.#options;
        if (relayed === undefined) return;
        const { host } = this;
        const [port, target] = relayed === 'bus' ? [this.#announced.busPort, BUS_PORT] : [this.#announced.port, PORT];
        this.#relay = new Relay({ host, port }, () => ({ host, port: target }), latencyMs);
    }

    #serverArguments(password = ''): string[] {
        return Object.entries({
            bind: this.host,
            'bind-source-addr': this.host,
            port: PORT,
            dir: this.#directory,
            save: '',
            'protected-mode': 'no',
            requirepass: password,
            masterauth: this.#options.password ?? '',
            'repl-diskless-sync-delay': 0,
            'repl-ping-replica-period': 1,
            'cluster-enabled': this.#options.isStandalone ? 'no' : 'yes',
            'cluster-node-timeout': NODE_TIMEOUT_MS,
            'cluster-allow-replica-migration': 'no',
            'cluster-announce-ip': this.host,
            'cluster-announce-port': this.#announced.port,
            'cluster-announce-bus-port': this.#announced.busPort,
        }).flatMap(([name, value]) => [`--${name}`, String(value)]);
    }
}
