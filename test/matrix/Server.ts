import assert from 'node:assert';
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Redis } from 'ioredis';
import { redisBinary } from '../support/redisBinary';
import { LAUNCH_SCRIPT } from '../support/RedisServer';
import { guardKeys } from './keys';
import { CLIENTS, newHost, openAdminClient, PORT, waitForGreeting } from './network';
import { endSilence, silence } from './privateNetwork';
import { all, until } from './steps';

/**
 * A server with a volume. Unlike a `RedisServer`, it keeps its saved keys when it restarts, also at another address.
 * Each fault resolves only when it has taken effect.
 */
export class Server {
    host = newHost();
    /** False while the server is dead or frozen. */
    isRunning = false;
    protected readonly flags: readonly string[] = [];
    readonly #password: string | undefined;
    readonly #directory = mkdtempSync(join(tmpdir(), 'server-'));
    #process: ChildProcess | undefined;
    #client: Redis | undefined;

    /** @param settings if given, the server differs from a stock one by these directives, instead of by {@link tuning} */
    constructor(
        password?: string,
        protected readonly settings?: readonly string[],
    ) {
        this.#password = password;
    }

    get client(): Redis {
        // A Sentinel closes all connections of a server whose role it changes.
        if (this.isRunning && this.#client?.status === 'end') {
            this.#client = this.#client.duplicate().on('error', () => undefined);
        }
        return this.#client ?? assert.fail('The server has not been started.');
    }

    async start(host = this.host, password = this.#password): Promise<this> {
        this.host = host;
        endSilence(this);
        // The script gets no directory to delete, because the data must outlive the server.
        const args = ['-c', LAUNCH_SCRIPT, '', redisBinary(), this.#writeConfigFile(password), ...this.flags];
        const { pid } = (this.#process = spawn('sh', args, { stdio: ['pipe', 'ignore', 'inherit'] }));
        await until(`the new server answers at ${host}`, () => {
            this.#client?.disconnect();
            this.#client = openAdminClient(host, password);
            return this.says('info server', `process_id:${pid}\r`);
        });
        this.isRunning = true;
        return this;
    }

    /** Starts the dead server without its saved keys. */
    startEmpty(): Promise<this> {
        rmSync(join(this.#directory, 'dump.rdb'), { force: true });
        return this.start();
    }

    /** Sends a command whose arguments are separated by spaces, and returns the reply as text. */
    async call(commandLine: string): Promise<string> {
        const [command = '', ...args] = commandLine.split(' ');
        return String(await this.client.call(command, args));
    }

    async says(commandLine: string, text: string): Promise<boolean> {
        return (await this.call(commandLine)).includes(text);
    }

    waitForReply(commandLine: string, text: string): Promise<void> {
        return until(`${this.host} replies "${text}" to "${commandLine}"`, () => this.says(commandLine, text));
    }

    /** Waits until the server has given this error to a client. */
    waitForError(code: string): Promise<void> {
        return this.waitForReply('info errorstats', `errorstat_${code}:`);
    }

    async holdGuards(tag: string): Promise<void> {
        await all(guardKeys(tag), (key) => this.call(`setex ${key} 3600 holder`));
    }

    async follow(primary: Server): Promise<void> {
        await this.call(`replicaof ${primary.host} ${PORT}`);
        await this.waitForReply('info replication', 'master_link_status:up');
    }

    async kill(): Promise<void> {
        this.isRunning = false;
        await once(this.#signal('SIGKILL'), 'exit');
    }

    /** Deletes the server's pod. Its connections are closed, and from then on all packets to its address are lost. */
    async delete(): Promise<void> {
        await this.kill();
        await silence(this);
    }

    /** Cuts the power of the server's host, so that nobody hears of the end of a connection. */
    async vanish(): Promise<void> {
        await silence(this);
        await this.kill();
    }

    async freeze(): Promise<void> {
        this.isRunning = false;
        this.#signal('SIGSTOP');
        await waitForGreeting(this, 'silence');
    }

    async thaw(): Promise<void> {
        this.#signal('SIGCONT');
        await waitForGreeting(this, 'PONG');
        this.isRunning = true;
    }

    /** Puts the server at `maxclients`. Its existing connections keep working. */
    async refuseConnections(): Promise<void> {
        await this.call('config set maxclients 1');
        await waitForGreeting(this, 'max number of clients');
    }

    async acceptConnections(): Promise<void> {
        await this.call('config set maxclients 1000');
        await waitForGreeting(this, 'PONG');
    }

    /** Returns the ids of the connections that come directly from lock clients. */
    async clientIds(): Promise<string[]> {
        const connections = (await this.call('client list')).matchAll(/^id=(\d+) addr=([\d.]+):/gm);
        return [...connections].flatMap(([, id = '', host]) => (host === CLIENTS.host ? id : []));
    }

    /** Waits until a lock client is connected, and disconnects all of them. Sentinels stay connected. */
    dropClients(): Promise<void> {
        return until(`${this.host} has disconnected a client`, async () =>
            (await all(await this.clientIds(), (id) => this.call(`client kill id ${id}`))).includes('1'),
        );
    }

    /** The directives that depend on the kind of server. */
    protected directives(): string[] {
        return [`masterauth "${this.#password ?? ''}"`];
    }

    /** The directives that keep a scenario short and predictable. */
    protected tuning(): string[] {
        return ['save ""', 'repl-diskless-sync-delay 0', 'repl-ping-replica-period 1'];
    }

    #writeConfigFile(password = ''): string {
        const path = join(this.#directory, 'redis.conf');
        const lines = [
            `bind ${this.host}`,
            `bind-source-addr ${this.host}`,
            `port ${PORT}`,
            `dir "${this.#directory}"`,
            'protected-mode no',
            `requirepass "${password}"`,
            ...this.directives(),
            ...(this.settings ?? this.tuning()),
        ];
        writeFileSync(path, lines.join('\n'));
        return path;
    }

    #signal(signal: NodeJS.Signals): ChildProcess {
        assert(this.#process !== undefined && this.#process.kill(signal), `The server at ${this.host} is dead.`);
        return this.#process;
    }
}
