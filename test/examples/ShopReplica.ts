import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { connect, createServer, type AddressInfo } from 'node:net';
import { pipeline } from 'node:stream';
import type { PGlite } from '@electric-sql/pglite';
import { afterTest } from '../support/hooks';
import { servePostgres } from '../support/postgres';
import type { RedisServer } from '../support/RedisServer';
import { waitFor } from '../support/waitFor';

/** Prints a line when a component begins to wait for its work, and when the lock begins to close. */
const REPORT_SHUTDOWN = `
const { RedisLock, RunningWork } = require('pip-services4-redis-lock-node');
for (const { name, prototype } of [RedisLock, RunningWork]) {
    const { close } = prototype;
    prototype.close = function (...args) {
        console.log('Closing', name);
        return close.apply(this, args);
    };
}
require('./obj/shop.js');
`;

export interface Reply {
    readonly status: number;
    readonly body: unknown;
}

/** Starts a proxy to PostgreSQL that awaits `beforeStatement` before it forwards a statement, and returns its URI. */
async function startProxy(target: string, beforeStatement: (verb: string) => Promise<void>): Promise<string> {
    async function* delay(requests: AsyncIterable<Buffer>): AsyncIterable<Buffer> {
        for await (const request of requests) {
            const [verb] = /SELECT|INSERT|UPDATE/.exec(request.toString()) ?? [];
            if (verb !== undefined) await beforeStatement(verb);
            yield request;
        }
    }
    const { hostname, port } = new URL(target);
    const proxy = createServer({ noDelay: true }, (client) => {
        // A replica that is killed resets its connections, so errors are expected.
        pipeline(client, delay, connect(Number(port), hostname), client, () => undefined);
    });
    await once(proxy.listen(0, hostname), 'listening');
    afterTest(() => proxy.close());
    return target.replace(`:${port}`, `:${(proxy.address() as AddressInfo).port}`);
}

/** A process of examples/shop. It reaches PGlite through a proxy that can delay a statement. */
export class ShopReplica {
    output = '';
    readonly exited: Promise<unknown[]>;
    readonly #process: ChildProcess;
    readonly #delays: Map<string, () => Promise<void>>;

    private constructor(child: ChildProcess, delays: Map<string, () => Promise<void>>) {
        this.#process = child;
        this.#delays = delays;
        this.exited = once(child, 'close');
        for (const stream of [child.stdout, child.stderr]) stream?.on('data', (data) => (this.output += String(data)));
    }

    /** Starts a replica from the compiled folder. It is killed after the test. */
    static async start(folder: string, config: string, postgres: PGlite, redis: RedisServer): Promise<ShopReplica> {
        const delays = new Map<string, () => Promise<void>>();
        const uri = await startProxy(await servePostgres(postgres), async (verb) => delays.get(verb)?.());
        const env = {
            ...process.env,
            POSTGRES_URI: uri,
            REDIS_SERVICE_HOST: redis.host,
            REDIS_SERVICE_PORT: String(redis.port),
            REDIS_PASS: '',
            NODE_V8_COVERAGE: '',
        };
        const args = ['--eval', REPORT_SHUTDOWN, '--', 'shop', '--config', config];
        const replica = new ShopReplica(spawn(process.execPath, args, { cwd: folder, env }), delays);
        afterTest(() => replica.signal('SIGKILL') && replica.exited);
        await replica.waitForOutput('Container shop started');
        return replica;
    }

    get url(): string {
        const [, port] = /Listening on (\d+)/.exec(this.output) ?? [];
        return `http://127.0.0.1:${port}`;
    }

    signal(name: NodeJS.Signals): boolean {
        return this.#process.kill(name);
    }

    async waitForOutput(text: string): Promise<void> {
        await waitFor(() => this.output.includes(text), true, 60_000).catch(() => {
            throw new Error(`The replica has not printed "${text}":\n${this.output}`);
        });
    }

    async addItem(id: string, item: string, options: RequestInit = {}): Promise<Reply> {
        const request = { ...options, method: 'POST', body: JSON.stringify({ id, item }) };
        const response = await fetch(`${this.url}/orders/add_item`, request);
        return { status: response.status, body: await response.json() };
    }

    /** Waits for the next statement that begins with `verb`, and keeps it from running until the result is called. */
    delayNext(verb: string): Promise<() => void> {
        return new Promise((onArrival) => {
            this.#delays.set(verb, () => {
                this.#delays.delete(verb);
                return new Promise((proceed) => onArrival(proceed));
            });
        });
    }
}
