/* Runs callers in child processes, so that they share neither an event loop nor a library's module state. */
import { fork, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { thisLock, type LockClient, type Target } from './adapters';
import { countCommands, runCaller, type CallerLog } from './callers';
import { redisSemaphore, redlock } from './peers';

export const PROCESSES = 4;

/** The adapters that a child process can look up by name. */
export const PROCESS_ADAPTERS = [thisLock, redisSemaphore, redlock];

interface Job {
    readonly adapterName: string;
    readonly target: Target;
    readonly callers: number;
    readonly workMs: number;
    readonly durationMs: number;
}

interface JobResult {
    readonly logs: readonly CallerLog[];
    readonly commands: number;
}

/** They last until this process exits, so that the warm-up benefits every round. */
let children: readonly ChildProcess[] | undefined;

/** Divides the callers of one key among the child processes. */
export function runInProcesses(job: Job): Promise<JobResult[]> {
    children ??= Array.from({ length: PROCESSES }, startChild);
    return Promise.all(
        children.map(async (child, index) => {
            child.send({ ...job, callers: Math.floor((job.callers + index) / PROCESSES) });
            const [result] = await once(child, 'message');
            return result as JobResult;
        }),
    );
}

function startChild(): ChildProcess {
    const child = fork(__filename).once('exit', () => {
        throw new Error('A caller process has exited.');
    });
    // Before the servers stop, or the child would log connection errors.
    process.prependOnceListener('exit', () => child.kill());
    return child;
}

function serveJobs(): void {
    const clients = new Map<string, LockClient>();
    const run = async ({ adapterName, target, callers, workMs, durationMs }: Job): Promise<JobResult> => {
        const adapter = PROCESS_ADAPTERS.find(({ name }) => name === adapterName);
        if (adapter === undefined) throw new Error(`Adapter "${adapterName}" cannot run in a child process.`);
        const client = clients.get(adapterName) ?? (await adapter.connect(target));
        clients.set(adapterName, client);
        const caller = (): Promise<CallerLog> => runCaller(() => client.acquire('processes'), workMs, durationMs);
        const [logs, commands] = await Promise.all([
            Promise.all(Array.from({ length: callers }, caller)),
            countCommands(durationMs),
        ]);
        return { logs, commands };
    };
    process.on('message', (job: Job) => void run(job).then((result) => process.send?.(result)));
    process.once('disconnect', () => process.exit());
}

if (require.main === module) serveJobs();
