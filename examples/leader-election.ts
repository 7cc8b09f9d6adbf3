/** Leader election in a component: every replica opens a Scheduler, and only the leader runs jobs. */
import { EventEmitter, once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import {
    Context,
    Descriptor,
    References,
    type IContext,
    type IOpenable,
    type IReferenceable,
    type IReferences,
} from 'pip-services4-components-node';
import { RedisLock, type Election } from 'pip-services4-redis-lock-node';

const REDIS_URI = process.env['REDIS_URI'];
if (!REDIS_URI) throw new Error('Set REDIS_URI to the address of Redis, such as redis://localhost:6379.');

const JOB_INTERVAL_MS = 100;
const JOB_DURATION_MS = 200;

class Scheduler extends EventEmitter implements IReferenceable, IOpenable {
    #lock: RedisLock | undefined;
    #election: Election | undefined;

    constructor(readonly name: string) {
        super();
    }

    setReferences(references: IReferences): void {
        this.#lock = references.getOneRequired<RedisLock>(new Descriptor('*', 'lock', 'redis', '*', '1.0'));
    }

    isOpen(): boolean {
        return this.#election !== undefined;
    }

    async open(context: IContext): Promise<void> {
        // campaign returns immediately, so a follower does not hold up the start of its container.
        this.#election = this.#lock?.campaign(context, 'scheduler', async (lease) => {
            console.log(`${this.name} is the leader`);
            try {
                // The signal aborts when this replica resigns or loses the lock.
                while (!lease.signal.aborted) {
                    await this.#runJob();
                    await sleep(JOB_INTERVAL_MS, undefined, { signal: lease.signal });
                }
            } finally {
                console.log(`${this.name} stepped down`);
            }
        });
    }

    /** Resolves once the running job has finished and the lock is released. */
    async close(_context: IContext): Promise<void> {
        await this.#election?.resign();
        this.#election = undefined;
    }

    async #runJob(): Promise<void> {
        this.emit('job');
        await sleep(JOB_DURATION_MS);
        console.log(`${this.name} finished its job`);
    }
}

async function main(): Promise<void> {
    const context = Context.fromTraceId('example');
    const lock = new RedisLock(REDIS_URI);
    const references = References.fromTuples(new Descriptor('pip-services', 'lock', 'redis', 'default', '1.0'), lock);
    const [first, second] = [new Scheduler('replica-1'), new Scheduler('replica-2')];
    first.setReferences(references);
    second.setReferences(references);

    await first.open(context);
    await once(first, 'job');
    await second.open(context);

    // The leader shuts down in the middle of a job. The follower takes over as soon as that job has finished, and does
    // not have to wait for the lock to expire.
    await Promise.all([first.close(context), once(second, 'job')]);

    await second.close(context);
    await lock.close(context);
}

void main();
