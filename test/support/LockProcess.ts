import { fork, type ChildProcess } from 'node:child_process';
import { on, once } from 'node:events';
import { runInThisContext } from 'node:vm';
import { RedisLock, type Lease } from '../../src';
import { afterTest } from './hooks';
import { toConfig, type Settings } from './locks';

/** State of the child process: its lock client, and any leases that a task keeps for a later task. */
interface ChildState {
    readonly lock: RedisLock;
    readonly leases: Lease[];
}

type Task<Argument, Result> = (state: ChildState, argument: Argument) => Promise<Result>;

interface Reply<Result> {
    readonly id: number;
    readonly result: Result;
    readonly error?: string;
}

/** A child process with its own lock client, which a test can pause or kill. It is killed after the test. */
export class LockProcess {
    readonly #process: ChildProcess;
    #lastTaskId = 0;

    private constructor(child: ChildProcess) {
        this.#process = child;
    }

    static async start(settings: Settings): Promise<LockProcess> {
        const started = new LockProcess(fork(__filename, [JSON.stringify(settings)]));
        afterTest(() => started.kill());
        await started.run(({ lock }) => lock.open(null), null);
        return started;
    }

    /**
     * Runs a task in the child process. The function is sent as source code, so it cannot use its closure.
     *
     * @returns the task's result after a JSON round trip; never settles if the process is killed first
     */
    async run<Argument, Result>(task: Task<Argument, Result>, argument: Argument): Promise<Result> {
        const id = (this.#lastTaskId += 1);
        const replies = on(this.#process, 'message') as AsyncIterable<[Reply<Result>]>;
        this.#process.send({ id, task: task.toString(), argument });
        for await (const [reply] of replies) {
            if (reply.id !== id) continue;
            if (reply.error !== undefined) throw new Error(reply.error);
            return reply.result;
        }
        throw new Error('The child process stopped replying.');
    }

    pause(): void {
        this.#process.kill('SIGSTOP');
    }

    resume(): void {
        this.#process.kill('SIGCONT');
    }

    async kill(): Promise<void> {
        if (this.#process.exitCode !== null || this.#process.signalCode !== null) return;
        this.#process.kill('SIGKILL');
        await once(this.#process, 'exit');
    }
}

/** Entry point of the child process. */
function serveTasks(settings: Settings): void {
    const state: ChildState = { lock: new RedisLock(), leases: [] };
    state.lock.configure(toConfig(settings));
    process.on('message', ({ id, task, argument }: { id: number; task: string; argument: unknown }) => {
        const run = runInThisContext(`(${task})`) as Task<unknown, unknown>;
        run(state, argument).then(
            (result) => process.send?.({ id, result }),
            (error: unknown) => process.send?.({ id, error: String(error) }),
        );
    });
    process.on('disconnect', () => process.exit());
}

if (require.main === module) serveTasks(JSON.parse(process.argv[2] ?? '{}') as Settings);
