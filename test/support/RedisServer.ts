import { execFileSync, spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import type { Redis } from 'ioredis';
import { createAdminClient } from './adminClient';
import { afterTest } from './hooks';
import type { Settings } from './locks';
import { redisBinary } from './redisBinary';

/**
 * Shell script that forks a guard and then execs the server. The guard blocks on a pipe that only the test process
 * holds open, and kills the server when that pipe closes. No server can therefore outlive the tests, even if it is
 * paused or the test process is killed. $0 is the server's data directory.
 */
export const LAUNCH_SCRIPT = `
    exec 3<&0
    { trap '' HUP INT TERM; read -r _ <&3; kill -9 $$; rm -rf "$0"; } >/dev/null 2>&1 &
    exec "$@" </dev/null 3<&-`;

const READY_LOG_LINE = /Ready to accept connections|Sentinel ID is/;

const PORTS_PER_WORKER = 1000;
let portCounter = Math.floor(Math.random() * PORTS_PER_WORKER);

/**
 * Each mocha worker cycles through a range of its own, so that no test takes the port of a server that another has just
 * killed. All are below the ephemeral range, where a reconnecting client can end up connected to itself.
 */
function nextPort(): number {
    const worker = Number(process.env['MOCHA_WORKER_ID'] ?? -1) + 1;
    return 12_000 + (worker % 10) * PORTS_PER_WORKER + (portCounter++ % PORTS_PER_WORKER);
}

/** Returns the configuration line that allows DEBUG. Redis 6.2 always allows it, and does not know the option. */
export function debugCommandConfig(): string {
    const isRedis6 = execFileSync(redisBinary(), ['--version'], { encoding: 'utf8' }).includes(' v=6.');
    return isRedis6 ? '' : 'enable-debug-command local';
}

/** A private Redis server without persistence, which a test can pause, kill and restart. It starts in about 20 ms. */
export class RedisServer {
    readonly host = '127.0.0.1';
    readonly #args: readonly string[];
    readonly #config: string;
    #process: ChildProcess | undefined;
    #client: Redis | undefined;
    /** Receives each line that the server logs, also after a restart. */
    onLogLine: (line: string) => void = () => undefined;

    private constructor(
        readonly port: number,
        args: readonly string[],
        config: string,
    ) {
        this.#args = args;
        this.#config = config;
    }

    /**
     * Starts a server that is stopped after the current test.
     *
     * @param args   additional redis-server arguments
     * @param config additional configuration lines, which may also use the server's port plus 10,000
     */
    static async start(...parameters: Parameters<typeof RedisServer.startForSuite>): Promise<RedisServer> {
        const server = await RedisServer.startForSuite(...parameters);
        afterTest(() => server.stop());
        return server;
    }

    /** Starts a server that the suite must stop. */
    static async startForSuite(
        args: readonly string[] = [],
        config: string | ((port: number) => string) = '',
    ): Promise<RedisServer> {
        const port = nextPort();
        const server = new RedisServer(port, args, typeof config === 'string' ? config : config(port));
        try {
            await server.restart();
            return server;
        } catch (error) {
            if (!String(error).includes('Address already in use')) throw error;
            return RedisServer.startForSuite(args, config);
        }
    }

    /** Settings that connect a lock client to this server. */
    get settings(): Settings {
        return { 'connection.host': this.host, 'connection.port': this.port };
    }

    /** A plain client for arranging and inspecting the server's state. */
    get client(): Redis {
        this.#client ??= createAdminClient({ host: this.host, port: this.port, retryStrategy: () => 20 });
        return this.#client;
    }

    /** Suspends the server: connections stay open but get no replies. It is resumed after the test at the latest. */
    pause(): void {
        afterTest(() => this.resume());
        this.#process?.kill('SIGSTOP');
        // SIGSTOP is asynchronous, so spin until every thread has stopped.
        const tasks = `/proc/${this.#process?.pid}/task`;
        const isStopped = (task: string): boolean => / T \d/.test(readFileSync(join(tasks, task, 'stat'), 'utf8'));
        while (existsSync(tasks) && !readdirSync(tasks).every(isStopped));
    }

    resume(): void {
        this.#process?.kill('SIGCONT');
    }

    async kill(): Promise<void> {
        const running = this.#process;
        if (running === undefined) return;
        this.#process = undefined;
        running.kill('SIGKILL');
        await once(running, 'close');
    }

    /**
     * Restarts the server on the same port, without its data.
     *
     * @param config replaces the additional configuration lines for this start
     */
    async restart(config = this.#config): Promise<void> {
        await this.kill();
        const directory = mkdtempSync(join(tmpdir(), 'redis-lock-'));
        const file = join(directory, 'redis.conf');
        writeFileSync(file, `port ${this.port}\nbind ${this.host}\ndir ${directory}\nsave ""\n${config}`);
        this.#process = spawn('sh', ['-c', LAUNCH_SCRIPT, directory, redisBinary(), file, ...this.#args], {
            stdio: ['pipe', 'pipe', 'inherit'],
        });
        await waitUntilReady(this.#process, (line) => this.onLogLine(line));
    }

    /** Counts the EVALSHA calls since startup or the last CONFIG RESETSTAT. */
    async scriptCalls(): Promise<number> {
        const stats = await this.client.info('commandstats');
        return Number(/cmdstat_evalsha:calls=(\d+)/.exec(stats)?.[1] ?? 0);
    }

    /** Waits until one replica has acknowledged every write so far. */
    async waitForReplica(): Promise<void> {
        // WAIT only covers the replication offset of this connection's last write.
        await this.client.set('{key}:mark', '');
        await this.client.wait(1, 0);
    }

    async stop(): Promise<void> {
        this.#client?.disconnect();
        await this.kill();
    }
}

/** Reads the server's log instead of probing its port, where another process could be listening. */
async function waitUntilReady(server: ChildProcess, onLine: (line: string) => void): Promise<void> {
    const output = server.stdout as Readable;
    createInterface(output).on('line', onLine);
    let log = '';
    for await (const line of createInterface(output)) {
        log += `${line}\n`;
        if (READY_LOG_LINE.test(line)) {
            output.resume();
            return;
        }
    }
    throw new Error(`redis-server did not start:\n${log}`);
}
