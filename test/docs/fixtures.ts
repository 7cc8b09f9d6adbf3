/**
 * The application code that the documentation's examples refer to. package.test.ts copies this file next to them and
 * puts every export in scope.
 */
import { Context } from 'pip-services4-components-node';

interface Cancellable {
    readonly signal?: AbortSignal;
}

async function work({ signal }: Cancellable = {}): Promise<void> {
    signal?.throwIfAborted();
}

async function workOn(id: number, options?: Cancellable): Promise<{ id: number }> {
    await work(options);
    return { id };
}

async function post(_account: number, _amount: number, _fencingToken: number): Promise<void> {}

export const context = Context.fromTraceId('docs');
export const batches = [[1], [2]];
export const trigger = { date: '2030-01-31' };

export const accounts = { debit: post, credit: post };
export const cache = { refresh: work };
export const catalog = { read: work, rebuild: work };
export const mailer = { sendReminder: workOn };
export const orders = { load: workOn, ship: workOn, cancel: workOn };
export const reports = { prepare: work, export: work };
export const scheduler = { runDueJobs: (signal: AbortSignal) => work({ signal }) };
export const outbox = scheduler;

export const payments = {
    charge: (order: { id: number }) => workOn(order.id),
    refund: workOn,
    settle: async (balance: number) => balance,
};

export const database = {
    insert: async (_batch: number[]) => {},
    query: async (_sql: string, _values: unknown[]) => ({ rows: [{ balance: 100 }], rowCount: 1 }),
};

export const exportService = { finish: async (_handover: { key: string; owner: string }) => {} };
export const queue = {
    add: async (_name: string, _data: object, { jobId }: Record<string, unknown>) => ({ id: jobId }),
};
