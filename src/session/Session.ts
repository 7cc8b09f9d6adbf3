import type { LockContext } from '../context';
import { lockError } from '../errors';
import type { AcquireRequest } from '../lease/AcquireRequest';
import { isInsideHeldLock } from '../lease/reentrancy';
import { LinkedList } from '../LinkedList';
import type { LockStore, StoreListener } from '../store/LockStore';
import { Acquisition } from './Acquisition';
import type { AcquireResult, AcquisitionHost } from './Acquisition';
import { ActivityTracker } from './ActivityTracker';
import { SessionLeaseBackend } from './SessionLeaseBackend';
import type { LeaseBackendHost } from './SessionLeaseBackend';
import { resume } from './resume';
import { abortedError, closedError } from './sessionErrors';
import type { SessionOptions } from './SessionOptions';
import { WaiterRegistry } from './WaiterRegistry';

type SessionState =
    | { readonly status: 'opening'; readonly cancel: (error: Error) => void; store?: LockStore }
    | { readonly status: 'open'; readonly store: LockStore }
    | { readonly status: 'draining'; readonly store: LockStore; readonly drained: Promise<void> }
    | { readonly status: 'closed' };

/**
 * One period from `open` to `close`. It owns the store, admits calls, and drains them before it disconnects.
 *
 *     opening ──▶ open ──▶ draining ──▶ closed
 */
export class Session implements AcquisitionHost, LeaseBackendHost {
    /** Rejects if the store cannot be opened, or the session is closed first. */
    readonly opened: Promise<LockStore>;
    readonly waiters = new WaiterRegistry();
    readonly activity = new ActivityTracker();
    readonly leaseBackend: SessionLeaseBackend;
    readonly #options: SessionOptions;
    readonly #acquisitions = new LinkedList<Acquisition>();
    readonly #storeListener = this.#createStoreListener();
    #state: SessionState = { status: 'closed' };
    #temporarySession: Session | undefined;

    /** Starts opening the store. */
    constructor(options: SessionOptions) {
        this.#options = options;
        this.leaseBackend = new SessionLeaseBackend(this, options);
        this.opened = new Promise((resolve, reject) => {
            this.#state = { status: 'opening', cancel: reject };
            this.#open().then(resolve, reject);
        });
        // Callers that need the session receive the error, but there may be none.
        this.opened.catch(() => undefined);
    }

    get isOpen(): boolean {
        return this.#state.status === 'open';
    }

    get store(): LockStore | undefined {
        return this.#state.status === 'open' || this.#state.status === 'draining' ? this.#state.store : undefined;
    }

    get maxAttemptDuration(): number {
        const { connect_timeout, command_timeout } = this.#options.settings;
        // Nothing bounds discovery and credential lookups, which are part of opening.
        return this.isOpen ? connect_timeout + command_timeout : Infinity;
    }

    /** While draining, only calls from inside a held lock are admitted, so that critical sections can finish. */
    admits(context: LockContext): boolean {
        const { status } = this.#state;
        return status === 'draining' ? isInsideHeldLock(context, this.#options.clientId) : status !== 'closed';
    }

    acquire(request: AcquireRequest): Promise<AcquireResult> {
        const acquisition = new Acquisition(this, request);
        const entry = this.#acquisitions.add(acquisition);
        this.activity.begin();
        void acquisition.run(() => {
            entry.remove();
            this.activity.end();
        });
        return acquisition.result;
    }

    resume(request: AcquireRequest): Promise<AcquireResult> {
        const throwIfCancelled = (): void => {
            if (request.signal?.aborted) throw abortedError(request);
            if (!this.admits(request.context)) throw closedError();
        };
        return this.withStore((store) => resume(store, this.leaseBackend, request, throwIfCancelled));
    }

    /** Runs an operation once the store is open. `close` waits for it. */
    async withStore<T>(operation: (store: LockStore) => Promise<T>): Promise<T> {
        this.activity.begin();
        try {
            return await operation(await this.opened);
        } finally {
            this.activity.end();
        }
    }

    /** A critical section can outlast the session. Its release uses a temporary one, which overlapping releases share. */
    async withTemporaryStore<T>(operation: (store: LockStore) => Promise<T>): Promise<T> {
        const session = (this.#temporarySession ??= new Session(this.#options));
        try {
            return await session.withStore(operation);
        } finally {
            if (this.#temporarySession === session) {
                this.#temporarySession = undefined;
                void session.close();
            }
        }
    }

    noReplyError(): Error {
        const address = this.#state.status === 'closed' ? undefined : this.#state.store?.address;
        const subject = address === undefined ? 'The discovery service or credential store' : `Redis at ${address}`;
        const hint = this.#options.settings.replicas > 0 ? ' It may be waiting for a replica (options.replicas).' : '';
        return lockError('CONNECTION_FAILED', `${subject} did not reply within the timeout of the call.${hint}`);
    }

    /** Cancels waits, gives callbacks up to `options.command_timeout` to finish, and disconnects. Idempotent. */
    async close(): Promise<void> {
        const state = this.#state;
        if (state.status === 'opening') {
            this.#state = { status: 'closed' };
            state.cancel(closedError());
            state.store?.close(this.#storeListener);
        } else if (state.status === 'open') {
            this.#state = { status: 'draining', store: state.store, drained: this.#drain(state.store) };
            // In this order, so that a call nested in a lease that the close releases is cancelled too.
            this.leaseBackend.onSessionClosing();
            this.#cancelCallsNotAdmitted();
        }
        if (this.#state.status === 'draining') await this.#state.drained;
    }

    async #open(): Promise<LockStore> {
        const opening = this.#state;
        const store = await this.#options.createStore();
        if (this.#state !== opening || opening.status !== 'opening') throw closedError();
        opening.store = store;
        try {
            await store.open(this.#storeListener);
            if (this.#state !== opening) throw closedError();
        } catch (error) {
            store.close(this.#storeListener);
            throw error;
        }
        this.#state = { status: 'open', store };
        return store;
    }

    #createStoreListener(): StoreListener {
        // A session opens despite the outage of one Redlock node. If it fails to open, that error is the only report.
        const reportIfOpened = (report: () => void): void => void this.opened.then(report, () => undefined);
        return {
            onNotification: (holderId) => this.waiters.notify(holderId),
            onConnectionLost: (address, cause) => {
                reportIfOpened(() => this.#options.telemetry.connectionLost(address, cause));
                this.leaseBackend.renewAll();
            },
            onConnectionRestored: (address, downtimeMs) => {
                reportIfOpened(() => this.#options.telemetry.connectionRestored(address, downtimeMs));
                this.leaseBackend.repeatRecentReleases();
                this.leaseBackend.renewAll();
            },
        };
    }

    async #drain(store: LockStore): Promise<void> {
        await this.activity.waitUntilIdle(this.#options.settings.command_timeout);
        // Nested calls may have acquired further locks meanwhile.
        this.leaseBackend.onSessionClosing();
        this.#state = { status: 'closed' };
        this.#cancelCallsNotAdmitted();
        store.close(this.#storeListener);
    }

    #cancelCallsNotAdmitted(): void {
        for (const acquisition of this.#acquisitions.toArray()) {
            if (!this.admits(acquisition.request.context)) acquisition.cancel(closedError());
        }
    }
}
