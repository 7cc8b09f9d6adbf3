/*
 * The service that shutdown.test.ts stops. Its component works under the lock `job` until standard input ends. The
 * environment variable SCENARIO has a `Scenario` in JSON.
 */
import { once } from 'node:events';
import { setImmediate, setTimeout as sleep } from 'node:timers/promises';
import { Context, Descriptor, Factory } from 'pip-services4-components-node';
import type { IReferences } from 'pip-services4-components-node';
import { DefaultRedisLockFactory, RunningWork } from '../../../src';
import type { RedisLock } from '../../../src';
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
    readonly worksInOpen?: boolean;
    readonly failsToClose?: boolean;
    readonly shutdownTimeout?: number;
}

const scenario = JSON.parse(process.env['SCENARIO'] ?? '{}') as Scenario;

function listen(name: string): void {
    if (!scenario.listens) return;
    process.on('SIGINT', () => console.log(`Listener from ${name}`));
    process.prependListener('SIGINT', () => console.log(`Listener from ${name}`));
}

class Job {
    readonly #work = new RunningWork();
    #lock!: RedisLock;
    #isOpen = false;

    setReferences(references: IReferences): void {
        this.#lock = references.getOneRequired(new Descriptor('*', 'lock', '*', '*', '1.0'));
        listen('a component');
        if (scenario.signalInSetReferences === undefined) return;
        console.log('Working');
        process.kill(process.pid, scenario.signalInSetReferences);
    }

    async open(): Promise<void> {
        this.#isOpen = true;
        const working = this.#work.run(async () => {
            // Unlike a callback of `withLock`, this work loses its lock at once if the lock client closes.
            await using lease = await this.#lock.acquire(null, 'job', { ttl: 600_000 });
            console.log('Working');
            await once(process.stdin.resume(), 'end');
            console.log(`Finished ${lease.isHeld() ? 'under' : 'without'} the lock`);
        });
        if (scenario.worksInOpen) await working;
    }

    async close(): Promise<void> {
        // Like the toolkit's components, it returns at once from a second call.
        if (!this.#isOpen) return;
        this.#isOpen = false;
        if (scenario.failsToClose) throw new Error('The job cannot close.');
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

const container = new GracefulProcessContainer('test');
container.addFactory(factory);
container.addFactory(new DefaultRedisLockFactory());
container.shutdownTimeout = scenario.shutdownTimeout ?? 600_000;
if (scenario.closesItself) process.on('SIGTERM', () => void container.close(Context.fromTraceId('application')));
listen('before run');
container.run(process.argv);
listen('after run');
