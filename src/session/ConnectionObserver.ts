import type { Settings } from '../config/settings';
import type { ConnectionWarning } from '../connect/ConnectionWarning';
import { isUnexplainedDisconnect } from '../connect/failures';
import { reasonOf } from '../errors';
import type { Telemetry } from '../observability/Telemetry';
import type { LockStore, StoreListener } from '../store/LockStore';
import { monotonicNow } from '../util/time';
import type { WaiterRegistry } from './Waiter';

/** Limits the messages about one outage, in case a server words each refusal differently. */
const MAX_CAUSES_PER_OUTAGE = 10;

/**
 * The nodes of a Cluster or of Redlock close their idle connections at about the same time. The client reconnects to
 * the first node, and then renews its leases. A renewal can be in flight to a second node just when that node closes
 * its connection. That connection does not look idle, so the client would report an outage.
 *
 * This constant prevents that false alarm. For this long after the reconnect to the first node, a disconnect that
 * another node does not explain counts as an idle timeout too.
 */
const IDLE_CLOSE_SPREAD_MS = 500;

/** Each attempt to reconnect starts a lookup, so a store that keeps failing would otherwise flood the log. */
const LOOKUP_WARNING_INTERVAL_MS = 60_000;

/** What the observer needs of its `Session`. */
interface ObservedSession {
    readonly settings: Settings;
    readonly telemetry: Telemetry;
    readonly waiters: WaiterRegistry;
    readonly status: 'opening' | 'open' | 'draining' | 'closed';
    readonly store: LockStore | undefined;
    readonly opened: Promise<unknown>;
    onConnectionChange(): void;
}

/**
 * Listens to the store of one session. It decides which disconnects count as outages, and logs the outages and the other
 * problems of the connection. It also passes the store's notifications on to the session's waiters.
 */
export class ConnectionObserver implements StoreListener {
    readonly #session: ObservedSession;
    /** The causes that have been logged for each ongoing outage, by address. */
    readonly #reportedCauses = new Map<string, Set<string>>();
    #lastIdleReconnect = { address: '', at: -Infinity };
    #lastLookupWarningAt = -Infinity;

    constructor(session: ObservedSession) {
        this.#session = session;
    }

    /** How many servers have an outage at present. */
    get outageCount(): number {
        return this.#reportedCauses.size;
    }

    onNotification(holderId?: string): void {
        this.#session.waiters.notify(holderId);
    }

    /**
     * Records the start of an outage, unless the server has merely closed an idle connection. In that case, an outage
     * begins only if the reconnect fails.
     *
     * The start of an outage makes the client renew its leases at once. A closed idle connection must not trigger that
     * renewal, which could not reach this server anyway. The renewal could also reach other nodes just as they close
     * their own idle connections, and those disconnects would then look like an outage.
     */
    onConnectionLost(address: string, cause: Error, wasIdle = false): void {
        const last = this.#lastIdleReconnect;
        const followsOtherNode = last.address !== address && monotonicNow() - last.at < IDLE_CLOSE_SPREAD_MS;
        if (!wasIdle && !(followsOtherNode && isUnexplainedDisconnect(cause))) this.#beginOutage(address, cause);
    }

    /**
     * Logs why a reconnect has failed, once for each distinct reason in an outage. The reason can be more useful than
     * that of the disconnect. For example, only the reconnect reveals that the password has changed.
     */
    onReconnectFailed(address: string, cause: Error): void {
        const [reported, reason] = [this.#reportedCauses.get(address), reasonOf(cause)];
        if (reported === undefined) return this.#beginOutage(address, cause);
        const entry = this.#entryFor(address, cause);
        if (reported.has(entry) || reported.size >= MAX_CAUSES_PER_OUTAGE || isUnexplainedDisconnect(cause)) return;
        reported.add(entry);
        const message = 'Cannot reconnect to Redis at %s: %s';
        this.#reportIfOpened(() => this.#session.telemetry.log('warn', null, message, this.#nameOf(address), reason));
    }

    onConnectionRestored(address: string, downtimeMs: number): void {
        if (this.#reportedCauses.delete(address)) {
            this.#reportIfOpened(() => this.#session.telemetry.connectionRestored(this.#nameOf(address), downtimeMs));
        } else {
            this.#lastIdleReconnect = { address, at: monotonicNow() };
        }
        this.#session.onConnectionChange();
    }

    onWarning(warning: ConnectionWarning): void {
        const { settings, telemetry } = this.#session;
        switch (warning.kind) {
            case 'notifications-missing': {
                const message =
                    'No notifications arrive from Redis at %s, so waiters poll instead. ' +
                    'Allow SUBSCRIBE, and PUBLISH in scripts, on the channels redis-lock:*.';
                return telemetry.warnOnce(null, message, warning.address);
            }
            case 'fewer-replicas': {
                const message =
                    'Redis at %s was promoted, and confirms locks with %d of %d replicas (options.replicas). ' +
                    'Until the others have synchronized, another failover can lose locks.';
                return telemetry.log('warn', null, message, warning.address, warning.required, settings.replicas);
            }
            case 'replicas-missing': {
                const message =
                    'Only %d of %d replicas of Redis at %s acknowledged a write in time (options.replicas). ' +
                    'No lock can be acquired or renewed there until the missing replicas are back or have caught up.';
                return telemetry.log('warn', null, message, warning.received, warning.required, warning.address);
            }
            case 'cluster-replaced': {
                const message =
                    'The seeds at %s lead to a new Cluster, and the previous Cluster is gone. ' +
                    'This client now takes its locks in the new Cluster.';
                return this.#reportIfOpened(() => telemetry.log('warn', null, message, warning.address));
            }
            case 'sentinel-subscribe-denied': {
                const message =
                    'The Sentinel at %s denies SUBSCRIBE, so this client polls it for failovers. A planned failover can then ' +
                    'give a key two holders for about a second. Add +subscribe and &+switch-master to the ACL of the Sentinels.';
                return this.#reportIfOpened(() => telemetry.warnOnce(null, message, warning.address));
            }
            case 'sentinels-unavailable': {
                const { address, cause } = warning;
                const message =
                    'Every Sentinel is unavailable or rejects this client, which may miss the next failover of Redis at %s: %s';
                return this.#reportIfOpened(() => telemetry.log('warn', null, message, address, reasonOf(cause)));
            }
            case 'reset-unavailable': {
                const message =
                    'This runtime cannot reset a TLS connection. After a network fault, a request can therefore reach Redis ' +
                    'after its rollback, and leave a lock without a holder until its TTL ends.';
                return this.#reportIfOpened(() => telemetry.warnOnce(null, message));
            }
            case 'lookup-failed': {
                // A failure to open has its own error. After `close`, the stores are expected to have closed too.
                if (this.#session.status !== 'open') return;
                if (monotonicNow() - this.#lastLookupWarningAt < LOOKUP_WARNING_INTERVAL_MS) return;
                this.#lastLookupWarningAt = monotonicNow();
                const message =
                    'A lookup in the %s has failed (%s). The client keeps the last address and credentials of Redis.';
                return telemetry.log('warn', null, message, warning.service, warning.code);
            }
            default:
                return warning satisfies never;
        }
    }

    #nameOf(address: string): string {
        return this.#session.store?.currentAddressOf?.(address) ?? address;
    }

    /** A timeout names no server, so it must be logged again if the client has turned to another primary. */
    #entryFor(address: string, cause: Error): string {
        return `${this.#nameOf(address)}: ${reasonOf(cause)}`;
    }

    #beginOutage(address: string, cause: Error): void {
        this.#reportedCauses.set(address, new Set([this.#entryFor(address, cause)]));
        // Discovery may have moved the client by the time of the report.
        const name = this.#nameOf(address);
        this.#reportIfOpened(() => this.#session.telemetry.connectionLost(name, cause));
        this.#session.onConnectionChange();
    }

    /**
     * Runs `report` as soon as the session has opened. A problem can arise before that: with Redlock, a session opens
     * even if one node is down. If the session fails to open, the report is dropped, because the error of `open`
     * already describes the problem.
     */
    #reportIfOpened(report: () => void): void {
        this.#session.opened.then(report, () => undefined);
    }
}
