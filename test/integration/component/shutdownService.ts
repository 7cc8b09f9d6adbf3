/*
 * The service that shutdown.test.ts stops. Its job works under the lock `job` until standard input ends, and then
 * writes to a database. The environment variable SCENARIO has a `Scenario`. It is serialized by `node:v8`, because
 * JSON has no NaN or Infinity.
 */
import { once } from 'node:events';
import { setImmediate, setTimeout as sleep } from 'node:timers/promises';
import { deserialize } from 'node:v8';
import { Context, Descriptor, Factory, type IContext, type IReferences } from 'pip-services4-components-node';
import { RedisLock, RunningWork } from '../../../src';
import { GracefulProcessContainer } from '../../../src/container/GracefulProcessContainer';
import { blockEventLoop } from '../../support/eventLoop';

export interface Scenario {
    /** A further signal, which the service sends itself during the shutdown so that the test's speed is irrelevant. */
    readonly repeat?: { readonly signal: NodeJS.Signals; readonly after?: number; readonly thenBlockFor?: number };
    /** Whether the application has a SIGTERM listener that closes the container too. */
    readonly closesItself?: boolean;
    /** Whether the application adds SIGINT listeners at several moments. */
    readonly listens?: boolean;
    /** A signal that the service sends itself while `run` is still creating the components. */
    readonly signalInSetReferences?: NodeJS.Signals;
    /** How the service ends abruptly when it gets SIGUSR2. */
    readonly crash?: 'an uncaught exception' | 'process.exit';
    /** What accompanies some lines that the job logs after standard input has ended. */
    readonly logsWith?: 'a handled SIGINT' | 'a pending SIGINT' | 'an error listener' | 'nothing';
    readonly worksInOpen?: boolean;
    readonly failsToClose?: boolean;
    /** Whether the job's `close` never ends, after it has closed everything that keeps the process alive. */
    readonly hangsWithoutHandles?: boolean;
    readonly shutdownTimeout?: unknown;
}

const scenario = deserialize(Buffer.from(process.env['SCENARIO'] ?? '', 'base64')) as Scenario;

function listen(name: string): void {
    if (!scenario.listens) return;
    process.on('SIGINT', () => console.log(`Listener from ${name}`));
    process.prependListener('SIGINT', () => console.log(`Listener from ${name}`));
}

async function logSeveralLines(): Promise<void> {
    const { logsWith } = scenario;
    if (logsWith === 'an error listener') {
        for (const stream of [process.stdout, process.stderr]) stream.on('error', () => undefined);
    }
    if (logsWith?.endsWith('SIGINT')) process.kill(process.pid, 'SIGINT');
    if (logsWith === 'a handled SIGINT') await once(process, 'SIGINT');
    // The console can hide the first failure of a stream. Node.js reports errors between ticks, but reads no signal.
    for (let line = 0; line < 5; line++) {
        console.log('Still working');
        console.error('Still working');
        await new Promise((resolve) => process.nextTick(resolve));
    }
}

class ObservedLock extends RedisLock {
    override close(context: IContext): Promise<void> {
        console.log('Closing the lock');
        return super.close(context);
    }
}

/** Like a real connection, it takes time to open and to close, and works only in between. */
class Database {
    #isOpen = false;

    unsetReferences(): void {
        console.log('Unlinking the database');
    }

    async open(): Promise<void> {
        await setImmediate();
        this.#isOpen = true;
    }

    async close(): Promise<void> {
        console.log('Closing the database');
        this.#isOpen = false;
        await setImmediate();
    }

    async query(): Promise<void> {
        await setImmediate();
        if (!this.#isOpen) throw new Error('The database is not open.');
    }
}

class Job {
    readonly #work = new RunningWork();
    #lock!: RedisLock;
    #database!: Database;
    #isOpen = false;

    setReferences(references: IReferences): void {
        this.#lock = references.getOneRequired(new Descriptor('*', 'lock', '*', '*', '1.0'));
        this.#database = references.getOneRequired(new Descriptor('test', 'database', '*', '*', '1.0'));
        listen('a component');
        if (scenario.signalInSetReferences === undefined) return;
        console.log('Working');
        process.kill(process.pid, scenario.signalInSetReferences);
    }

    unsetReferences(): void {
        console.log('Unlinking the job');
    }

    async open(): Promise<void> {
        await this.#database.query();
        this.#isOpen = true;
        const working = this.#work.run(async () => {
            // Unlike a callback of `withLock`, this work loses its lock at once if the lock client closes.
            await using lease = await this.#lock.acquire(null, 'job', { ttl: 600_000 });
            console.log('Working');
            await once(process.stdin.resume(), 'end');
            if (scenario.logsWith !== undefined) await logSeveralLines();
            await this.#database.query();
            console.log(`Finished ${lease.isHeld() ? 'under' : 'without'} the lock`);
            // Keep the lock until the container has decided whether a failed write ends the process.
            for (let iteration = 0; iteration < 5; iteration++) await setImmediate();
        });
        if (scenario.worksInOpen) await working;
    }

    async close(): Promise<void> {
        console.log('Closing the job');
        // Like the toolkit's components, it returns at once from a second call.
        if (!this.#isOpen) return;
        this.#isOpen = false;
        if (scenario.failsToClose) throw new Error('The job cannot close.');
        if (scenario.hangsWithoutHandles) {
            process.stdin.destroy();
            await this.#lock.close(null);
            await new Promise(() => undefined);
        }
        const { signal, after, thenBlockFor = 0 } = scenario.repeat ?? {};
        // The `setImmediate` lets Node.js finish reading signals, so that it does not handle both signals together.
        await (after === undefined ? setImmediate() : sleep(after));
        if (signal !== undefined) process.kill(process.pid, signal);
        blockEventLoop(thenBlockFor);
        console.log('Waiting for the work');
        await this.#work.close();
    }
}

const factory = new Factory();
factory.registerAsType(new Descriptor('test', 'job', '*', '*', '1.0'), Job);
factory.registerAsType(new Descriptor('test', 'database', '*', '*', '1.0'), Database);
factory.registerAsType(new Descriptor('test', 'lock', '*', '*', '1.0'), ObservedLock);

const container = new GracefulProcessContainer('test');
container.addFactory(factory);
container.shutdownTimeout = 'shutdownTimeout' in scenario ? (scenario.shutdownTimeout as number) : 600_000;
if (scenario.closesItself) process.on('SIGTERM', () => void container.close(Context.fromTraceId('application')));
process.on('SIGUSR2', () => {
    if (scenario.crash === 'an uncaught exception') throw new Error('The service has crashed.');
    if (scenario.crash === 'process.exit') process.exit(1);
});
listen('before run');
container.run(process.argv);
listen('after run');
