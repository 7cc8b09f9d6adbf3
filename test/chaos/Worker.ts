import { fork, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import type { HistoryWriter } from './history';
import type { NetworkNamespace } from './namespaces';
import type { WorkerConfig } from './workload';

/** A child process that runs the workload, and that can be paused, killed and restarted. */
export class Worker {
    readonly #config: WorkerConfig;
    readonly #history: HistoryWriter;
    #process: ChildProcess;

    /** @param namespace where the process runs, if the machine allows namespaces */
    constructor(
        config: Omit<WorkerConfig, 'historyPath'>,
        history: HistoryWriter,
        readonly namespace: NetworkNamespace | undefined,
    ) {
        this.#config = { ...config, historyPath: history.path };
        this.#history = history;
        this.#process = this.#start();
    }

    get address(): string {
        return this.#config.address;
    }

    get pid(): number | undefined {
        return this.#process.pid;
    }

    /** Must be called in the same tick as the constructor. */
    async waitUntilOpen(): Promise<void> {
        await Promise.race([once(this.#process, 'message'), this.#waitForExit()]);
    }

    pause(): void {
        this.#process.kill('SIGSTOP');
    }

    resume(): void {
        this.#process.kill('SIGCONT');
    }

    async kill(): Promise<void> {
        const exited = this.#waitForExit();
        this.#process.kill('SIGKILL');
        await exited;
    }

    restart(): void {
        this.#process = this.#start();
    }

    /** Lets the worker finish its operations, and returns whether it exited cleanly in time. */
    async stop(timeoutMs: number): Promise<boolean> {
        const timer = setTimeout(() => this.#process.kill('SIGKILL'), timeoutMs);
        const exited = this.#waitForExit();
        if (this.#process.connected) this.#process.send('stop');
        await exited;
        clearTimeout(timer);
        return this.#process.exitCode === 0;
    }

    async #waitForExit(): Promise<void> {
        const { exitCode, signalCode } = this.#process;
        if (exitCode === null && signalCode === null) await once(this.#process, 'exit');
    }

    #start(): ChildProcess {
        const [execPath, ...execArgv] = [...(this.namespace?.commandPrefix ?? []), process.execPath];
        const child = fork(join(__dirname, 'workload.js'), [JSON.stringify(this.#config)], { execPath, execArgv });
        return child.once('exit', () => this.#history.record({ type: 'exit', pid: child.pid ?? 0 }));
    }
}
