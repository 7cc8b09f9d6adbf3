import { formatAddress, type HostPort } from '../../../config/Endpoint';
import { monotonicNow, randomDelay, waitAtMost } from '../../../util/time';
import { isConnectionClosed } from '../../failures';
import { hasReachedTlsServer, ignoreRepeatedSocketErrors } from '../clientEvents';
import type { NodeClient } from '../RedisClient';
import type { Dialer } from './Dialer';

/** How long we wait before we connect again to a seed that answers, or to a server whose TLS handshake has timed out. */
const MIN_REDIAL_DELAY_MS = 4000;
const MAX_REDIAL_DELAY_MS = 9000;

/** For how long a connection may be used for further questions. */
export type Reuse =
    | 'never'
    /** For some seconds. That suits a seed, whose name may lead to another node after a while. */
    | 'briefly'
    | 'always';

interface Connection {
    readonly address: string;
    readonly client: NodeClient;
    socketError?: Error;
    /** When a brief reuse ends, on the monotonic clock. Undefined until the server has answered. */
    redialAt?: number;
}

/**
 * The connections over which the client asks for the slot map where it has no command connection. They are kept until the
 * outage is over. A TLS handshake takes milliseconds of a node's only thread, so clients that connected for each question
 * could keep the nodes from electing a new primary.
 */
export class SearchConnections {
    readonly #dialer: Dialer;
    readonly #open = new Set<Connection>();
    /** The connections that take further questions, by address. */
    readonly #kept = new Map<string, Connection>();
    /** Until when we leave each address alone at which a TLS handshake has timed out. */
    readonly #pausedUntil = new Map<string, number>();

    constructor(dialer: Dialer) {
        this.#dialer = dialer;
    }

    /** Whether the server has answered over a connection that is still kept. */
    has(address: string): boolean {
        return this.#kept.get(address)?.redialAt !== undefined;
    }

    /** Resolves to undefined after the dialer's timeout, or at once if a handshake with this server has just timed out. */
    async ask<T>(
        hostPort: HostPort,
        reuse: Reuse,
        question: (client: NodeClient) => Promise<T>,
    ): Promise<T | undefined> {
        const address = formatAddress(hostPort);
        if (reuse !== 'never' && monotonicNow() < (this.#pausedUntil.get(address) ?? 0)) return undefined;
        const connection = reuse === 'never' ? this.#connect(hostPort) : this.#findOrConnect(hostPort, reuse);
        let answer: T | undefined;
        try {
            answer = await waitAtMost(question(connection.client), this.#dialer.timeoutMs);
            if (connection.redialAt === undefined) {
                const redialAt = monotonicNow() + randomDelay(MIN_REDIAL_DELAY_MS, MAX_REDIAL_DELAY_MS);
                if (answer !== undefined) connection.redialAt = redialAt;
                else if (hasReachedTlsServer(connection.client)) this.#pausedUntil.set(address, redialAt);
            }
            return answer;
        } catch (error) {
            throw isConnectionClosed(error) ? (connection.socketError ?? error) : error;
        } finally {
            if (answer === undefined || reuse === 'never') this.#disconnect(connection);
        }
    }

    /** Ends all connections. A later question opens a new one. */
    clear(): void {
        for (const connection of this.#open) this.#disconnect(connection);
        this.#pausedUntil.clear();
    }

    #findOrConnect(hostPort: HostPort, reuse: Reuse): Connection {
        const address = formatAddress(hostPort);
        const kept = this.#kept.get(address);
        if (kept !== undefined) {
            if (reuse === 'always' || monotonicNow() < (kept.redialAt ?? Infinity)) return kept;
            this.#disconnect(kept);
        }
        const connection = this.#connect(hostPort);
        this.#kept.set(address, connection);
        return connection;
    }

    #connect(hostPort: HostPort): Connection {
        const client = this.#dialer.createClient(hostPort);
        const connection: Connection = { address: formatAddress(hostPort), client };
        // Each question has its own timeout, by which we recognize a stalled handshake.
        client.options.connectTimeout = 0;
        ignoreRepeatedSocketErrors(client);
        client.on('error', (error: Error) => (connection.socketError ??= error));
        client.on('end', () => this.#disconnect(connection));
        this.#open.add(connection);
        return connection;
    }

    #disconnect(connection: Connection): void {
        const { address, client } = connection;
        if (this.#kept.get(address) === connection) this.#kept.delete(address);
        if (this.#open.delete(connection) && client.status !== 'end') client.disconnect();
    }
}
