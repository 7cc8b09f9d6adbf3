/**
 * A NestJS application with the recipe's providers. It plays the scenario that its first argument names, which ends
 * with SIGTERM. package.test.ts copies this file next to the compiled recipes.
 */
import { subscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { Controller, Get, Inject, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ScheduleModule, SchedulerRegistry } from '@nestjs/schedule';
import { RunningWork } from 'pip-services4-redis-lock-node';
import { AppLock, LockModule } from './AppLock.js';
import { observeShutdown } from './interruptedWork.js';
import { ReportJob } from './ReportJob.js';

const sockets = [];
subscribe('net.client.socket', ({ socket }) => sockets.push(socket));

class Routes {
    busy() {
        return lock.acquire(null, 'busy', { timeout: 0 });
    }

    invalid() {
        return lock.acquire(null, '');
    }
}
Controller()(Routes);
for (const name of ['busy', 'invalid']) Get(name)(Routes.prototype, name, { value: Routes.prototype[name] });

class OrderService {
    constructor(lock) {
        this.lock = lock;
    }

    ship(id) {
        return this.lock.withLock(null, `order:${id}`, () => console.log(`Shipped order ${id}`));
    }
}
Inject(AppLock)(OrderService, undefined, 0);

// oxlint-disable-next-line typescript/no-extraneous-class -- A module of NestJS is an empty class.
class ReportsModule {}
Module({ providers: [ReportJob] })(ReportsModule);

/** Only one scenario needs BullMQ, which is slow to load. */
async function createImportsModule() {
    const { BullModule, getQueueToken } = await import('@nestjs/bullmq');
    const { ImportProcessor } = await import('./ImportProcessor.js');

    class ImportsModule {
        constructor(queue) {
            this.queue = queue;
        }

        /** Delays the rest of the shutdown, as a slow module would, for as long as the worker takes jobs. */
        async beforeApplicationShutdown() {
            const { worker } = app.get(ImportProcessor);
            while (worker.isRunning() && (await this.queue.getJobCountByTypes('waiting', 'active')) > 0);
            console.log(JSON.stringify(await this.queue.getJobCounts('waiting', 'active', 'failed')));
        }
    }
    Inject(getQueueToken('imports'))(ImportsModule, undefined, 0);
    const connection = { host: '127.0.0.1', port: Number(process.argv[3]) };
    const queue = BullModule.registerQueue({ name: 'imports', connection });
    // The work of a queued job ends when the first RunningWork closes, which must be while this module is destroyed.
    const work = { provide: 'work', useValue: { onModuleDestroy: () => new RunningWork().close() } };
    Module({ imports: [queue], providers: [ImportProcessor, work] })(ImportsModule);
    return ImportsModule;
}

class AppModule {
    /** Leaves a timer running, so that the process ends only if the recipe ends it. */
    onModuleInit() {
        setInterval(() => undefined, 1000);
    }
}
const imports = [ScheduleModule.forRoot(), LockModule, ReportsModule];
if (process.argv[2] === 'queue') imports.unshift(await createImportsModule());
Module({ imports, controllers: [Routes], providers: [OrderService] })(AppModule);

const app = await NestFactory.create(AppModule, { logger: false });
// The recipe goes here.
await app.listen(0, '127.0.0.1');

const print =
    (level) =>
    (message, ...details) =>
        console.log(level, details.at(-1), message.message ?? message);
app.useLogger({ debug: print('debug'), log: print('log'), warn: print('warn'), error: print('error') });
const lock = app.get(AppLock);
const [job] = app.get(SchedulerRegistry).getCronJobs().values();
// The time of day must not start the job.
await job.stop();

const scenarios = {
    /** The job's work sends the signal, and the scheduler fires again while the shutdown waits for that work. */
    async job() {
        observeShutdown(() => job.fireOnTick());
        await job.fireOnTick();
    },

    /** The job and the service are in different modules. */
    async nested() {
        await app.get(ReportJob).lock.withLock(null, 'order:42', async (lease) => {
            const orders = app.get(OrderService);
            await orders.lock.tryWithLock(lease, 'order:42', () => console.log('tryWithLock has run'));
            await orders.lock.withLock(lease, 'order:42', { timeout: 0 }, () => console.log('withLock has run'));
        });
        process.kill(process.pid, 'SIGTERM');
    },

    /** The job's work sends the signal, and then calls a service whose module NestJS has already destroyed. */
    async orders() {
        observeShutdown(async () => {
            for (let id = 1; id <= 10; id++) await app.get(OrderService).ship(id);
        });
        await job.fireOnTick();
    },

    async outage() {
        await Promise.all(
            sockets.filter(({ destroyed }) => !destroyed).map((socket) => once(socket.destroy(), 'close')),
        );
        await lock.withLock(null, 'order:42', () => undefined);
        process.kill(process.pid, 'SIGTERM');
    },

    /** The work of the first queued job sends the signal. */
    async queue() {
        const { queue } = app.get(imports[0]);
        observeShutdown();
        await queue.addBulk(
            Array.from({ length: 200 }, (_, id) => ({ name: 'import', data: { key: `import:${id}` } })),
        );
    },

    async requests() {
        await lock.acquire(null, 'busy');
        for (const route of ['busy', 'invalid']) {
            const { status } = await fetch(`${await app.getUrl()}/${route}`, { headers: { connection: 'close' } });
            console.log(`${route}: ${status}`);
        }
        process.kill(process.pid, 'SIGTERM');
    },
};
await scenarios[process.argv[2]]();
