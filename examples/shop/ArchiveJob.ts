import { setTimeout as sleep } from 'node:timers/promises';
import { Descriptor, type IReferences } from 'pip-services4-components-node';
import { RunningWork, type RedisLock } from 'pip-services4-redis-lock-node';
import type { Database } from './Database.js';

const PERIOD_MS = 60 * 60 * 1000;
const TICK_MS = 5000;

/**
 * Runs once an hour, on whichever replica first finds that the hour has no record. The job checks no fencing token, so
 * two runs can overlap if a replica loses its lock during a batch, for example when Redis restarts.
 */
export class ArchiveJob {
    declare private lock: RedisLock;
    declare private database: Database;
    private readonly work = new RunningWork();
    private timer?: NodeJS.Timeout;
    private isClosing = false;

    setReferences(references: IReferences): void {
        this.lock = references.getOneRequired(new Descriptor('*', 'lock', '*', '*', '1.0'));
        this.database = references.getOneRequired(new Descriptor('shop', 'database', '*', '*', '1.0'));
    }

    async open(): Promise<void> {
        this.scheduleTick();
    }

    async close(): Promise<void> {
        clearTimeout(this.timer);
        this.isClosing = true;
        await this.work.close();
    }

    private scheduleTick(): void {
        this.timer = setTimeout(() => void this.tick(), TICK_MS);
    }

    private async tick(): Promise<void> {
        // The timer does not handle a rejected promise, which would end the process.
        await this.work
            .run(() => this.archiveIfDue())
            .catch((error) => console.error('The archive job failed:', error.message || error.code));
        // At a fixed rate, a replica whose job keeps failing could hold the lock at every tick of the others.
        if (!this.isClosing) this.scheduleTick();
    }

    private async archiveIfDue(): Promise<void> {
        await this.lock.tryWithLock(null, 'archive', async (lease) => {
            // Work out the period only once, because the job can end in the next period.
            const period = new Date(Math.floor(Date.now() / PERIOD_MS) * PERIOD_MS);
            const run = [lease.key, period];
            const rows = await this.database.query('SELECT 1 FROM completed_runs WHERE job = $1 AND period = $2', run);
            if (rows.length > 0) return;
            for (let batch = 1; batch <= 3; batch++) {
                if (this.isClosing) return; // The period is not recorded, so another replica starts the job again.
                lease.assertHeld();
                await sleep(500); // Stands in for your work.
                console.log(`Archived batch ${batch}`);
            }
            await this.database.query('INSERT INTO completed_runs (job, period) VALUES ($1, $2)', run);
        });
    }
}
