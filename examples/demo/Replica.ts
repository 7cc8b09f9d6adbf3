import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { request, type IncomingMessage } from 'node:http';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';

const MAIN = join(__dirname, '../inventory-service/main.js');
const CONFIG = join(__dirname, '../../../config/config.yml');

export const SKU = 'ticket';

/** Preloaded into each replica, so that it exits when its parent does, even if the parent is killed. */
const EXIT_WITH_PARENT = 'data:text/javascript,process.on("disconnect",()=>process.exit(1));process.channel.unref()';

/** A process that runs the inventory service. */
export class Replica {
    /** Everything that the process has logged. */
    log = '';
    /** Resolves with the exit code, or with null if a signal ended the process. */
    readonly exited: Promise<number | null>;
    /** Resolves when the container has opened all its components. */
    readonly started: Promise<void>;
    readonly #process: ChildProcess;
    #orderCount = 0;

    /** @param env values for the placeholders in `config/config.yml` */
    constructor(
        readonly name: string,
        env: NodeJS.ProcessEnv,
    ) {
        this.#process = spawn(process.execPath, ['--import', EXIT_WITH_PARENT, MAIN, '--config', CONFIG], {
            env: { ...env, HTTP_PORT: '0', NODE_V8_COVERAGE: '' },
            stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
        });
        this.exited = once(this.#process, 'close').then(([code]) => code as number | null);
        this.started = new Promise((resolve, reject) => {
            const append = (chunk: Buffer): void => {
                this.log += chunk.toString();
                if (this.log.includes('Container inventory started')) resolve();
            };
            this.#process.stdout?.on('data', append);
            this.#process.stderr?.on('data', append);
            this.#process.on('close', () => reject(new Error(`${name} failed to start:\n${this.log}`)));
        });
    }

    /** Orders one item. The trace id starts with the replica's name and a slash. */
    async order(signal?: AbortSignal): Promise<{ status?: number; code?: string }> {
        const uri = /Listening on (\S+)/.exec(this.log)?.[1];
        const headers = { 'x-trace-id': `${this.name}/${++this.#orderCount}` };
        const sent = request(`${uri}/orders/${SKU}`, { method: 'POST', headers, signal }).end();
        const [response] = (await once(sent, 'response')) as [IncomingMessage];
        const { code } = (await json(response)) as { code?: string };
        return { status: response.statusCode, code };
    }

    kill(signal: NodeJS.Signals): Promise<number | null> {
        this.#process.kill(signal);
        return this.exited;
    }
}
