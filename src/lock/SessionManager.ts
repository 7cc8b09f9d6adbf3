import { randomUUID } from 'node:crypto';
import { acceptsCall } from '../acquire/reentrancy';
import type { Settings } from '../config/settings';
import type { ConnectionFactory } from '../connect/ConnectionFactory';
import type { LockContext } from '../context';
import { closedError, notOpenedError } from '../errors';
import type { Telemetry } from '../observability/Telemetry';
import { Session } from '../session/Session';
import { createStore } from '../store/createStore';
import type { LockStore } from '../store/LockStore';
import { MemoryConnection } from '../store/memory/MemoryConnection';
import type { MemoryStore } from '../store/memory/MemoryStore';

const MAX_REMEMBERED_CLIENT_IDS = 10;

/**
 * Decides whether a client may connect, and starts and closes its sessions.
 *
 * While the client is enabled, a call starts a new session unless one is open or opening. The client is enabled by
 * `open`, by `setReferences`, or by a URI or configuration in its constructor. It stays enabled until `close`.
 */
export class SessionManager {
    /**
     * Lets a nested call find the lease that encloses it. The caller passes that lease as the context, and the nested
     * call reads `context.get(contextKey)`, to which a lease responds with itself. The key is random, so that a client
     * finds only its own leases.
     */
    readonly contextKey = randomUUID();
    readonly telemetry: Telemetry;
    readonly #connectionFactory: ConnectionFactory;
    readonly #memoryStore: MemoryStore | undefined;
    #status: 'new' | 'enabled' | 'closed' = 'new';
    /** The most recent session. An earlier session may still be waiting for its work to finish after `close`. */
    #session: Session | undefined;
    #clientIds: readonly string[] = [];
    #closeCount = 0;

    /** @param memoryStore if present, the locks are kept there instead of in Redis */
    constructor(connectionFactory: ConnectionFactory, memoryStore: MemoryStore | undefined, telemetry: Telemetry) {
        this.#connectionFactory = connectionFactory;
        this.#memoryStore = memoryStore;
        this.telemetry = telemetry;
    }

    get settings(): Settings {
        return this.#connectionFactory.settings;
    }

    get isEnabled(): boolean {
        return this.#status === 'enabled';
    }

    /** The status of the most recent session. It is `closed` if there has been none. */
    get sessionStatus(): Session['status'] {
        return this.#session?.status ?? 'closed';
    }

    /**
     * The client ids of the latest sessions. The message of `LOCK_TIMEOUT` uses them to recognize that this client
     * holds the lock itself. Earlier sessions count too, because a lock can outlast its session.
     */
    get clientIds(): readonly string[] {
        return this.#clientIds;
    }

    enable(): void {
        this.#status = 'enabled';
    }

    /** Refuses further calls at once. Returns the promise of {@link Session.close}, if there has been a session. */
    close(): Promise<void> | undefined {
        this.#status = 'closed';
        this.#closeCount += 1;
        this.telemetry.clientClosed();
        return this.#session?.close();
    }

    /**
     * Returns the session that is open or opening, and starts one if necessary. While the component is closing, only a
     * call from inside a held lock still gets the session.
     *
     * @throws InvalidStateException `NOT_OPENED` or `CLOSED`
     */
    sessionFor(context: LockContext): Session {
        if (this.#status === 'new') throw notOpenedError();
        const isUsable = this.#session?.status === 'open' || this.#session?.status === 'opening';
        if (this.#status === 'enabled' && !isUsable) this.#startSession(context);
        if (this.#session !== undefined && acceptsCall(this.#session, context)) return this.#session;
        throw closedError();
    }

    /**
     * Returns a function that supplies the current session, and throws `CLOSED` once `close` has been called. It keeps
     * throwing even if the client is opened again.
     *
     * A call uses this function when it retries after the client has failed to connect. Between two attempts the call
     * has no session, so `close` cannot cancel it. If the client were closed, reconfigured and reopened in that pause,
     * the call would otherwise continue under the new configuration.
     */
    sessionsUntilClose(context: LockContext): () => Session {
        const closeCount = this.#closeCount;
        return () => {
            if (this.#closeCount !== closeCount) throw closedError();
            return this.sessionFor(context);
        };
    }

    #startSession(context: LockContext): void {
        const { telemetry } = this;
        // A release after `close` connects again. It must reach the same server and keys even if the component has been
        // reconfigured, so the session gets its own copy of the configuration.
        const factory = this.#connectionFactory.snapshot();
        const newStore = async (): Promise<LockStore> =>
            this.#memoryStore
                ? new MemoryConnection(this.#memoryStore, factory.settings.key_prefix)
                : createStore(factory, context);
        const session = (this.#session = new Session(this.contextKey, factory.settings, telemetry, newStore));
        const { opened, clientId } = session;
        telemetry.initializeMetrics();
        telemetry.observeConnection(session);
        const onOpened = ({ address }: LockStore): void => {
            this.#clientIds = [...this.#clientIds, clientId].slice(-MAX_REMEMBERED_CLIENT_IDS);
            if (session.status === 'open') telemetry.observeConnection(session);
            telemetry.log('info', { context }, 'Connected to Redis at %s (%s)', address, factory.settings.topology);
        };
        opened.then(onOpened, () => undefined);
    }
}
