import { Backoff } from '../../retry';
import { startTimer, stopTimer } from '../../time';
import { ignoreRepeatedSocketErrors } from './clientEvents';
import { isClusterClient } from './RedisClient';
import type { NodeClient, RedisClient } from './RedisClient';

/** Receives each message. A call without a message means that messages may have been lost. */
export type MessageHandler = (message?: string) => void;

/** A proxy or an ACL may never allow SUBSCRIBE, so the attempts must become rare. */
const MAX_RECONNECT_DELAY_MS = 30_000;

/** Publishes the way the lock scripts do, and returns the number of subscribers that the server counted. */
const PUBLISH_TEST_MESSAGE = `return redis.call('publish', ARGV[1], ARGV[2])`;
/** Never reaches the handler. The release script also sends it, to find out whether a client is alive. */
const TEST_MESSAGE = '';

type SubscriptionState =
    /** Not subscribed. */
    | 'inactive'
    /** Subscribed, but there is no evidence that messages from the primary arrive. */
    | 'unconfirmed'
    /** Messages arrive through replication or the Cluster bus, and PUBLISH does not count this subscriber. */
    | 'relayed'
    /** Subscribed on the server that runs the scripts. */
    | 'direct';

/**
 * Keeps one channel subscribed on a dedicated connection, and knows whether its messages arrive.
 *
 * A load balancer can route the subscriber to another server than the command connection. A test message after each
 * reconnect of either one reveals this.
 */
export class Subscription {
    /** Resolves after the first attempt to subscribe, whatever its outcome. */
    readonly firstAttempt: Promise<void>;
    readonly #channel: string;
    readonly #onMessage: MessageHandler;
    readonly #publisher: RedisClient;
    readonly #createSubscriber: () => NodeClient | undefined;
    #backoff = new Backoff(MAX_RECONNECT_DELAY_MS);
    #state: SubscriptionState | 'closed' = 'inactive';
    #subscriber: NodeClient | undefined;
    #reconnectTimer: NodeJS.Timeout | undefined;

    /**
     * @param publisher the command connection
     * @param createSubscriber returns a client that does not reconnect by itself, or undefined if no server is known
     */
    constructor(
        channel: string,
        onMessage: MessageHandler,
        publisher: RedisClient,
        createSubscriber: () => NodeClient | undefined,
    ) {
        this.#channel = channel;
        this.#onMessage = onMessage;
        this.#publisher = publisher;
        this.#createSubscriber = createSubscriber;
        this.firstAttempt = this.#connect();
    }

    get isActive(): boolean {
        return this.#state === 'relayed' || this.#state === 'direct';
    }

    get isLivenessDetectable(): boolean {
        return this.#state === 'direct';
    }

    /** The current client, for stall detection. */
    get client(): NodeClient | undefined {
        return this.#subscriber;
    }

    /** Connects and subscribes. Resolves after this attempt, whatever its outcome, and retries in the background. */
    async #connect(): Promise<void> {
        stopTimer(this.#reconnectTimer);
        const subscriber = this.#createSubscriber();
        this.#subscriber = subscriber;
        if (subscriber === undefined) return this.#onDisconnected();
        // Waiters fall back to polling, and the command connection reports the cause.
        ignoreRepeatedSocketErrors(subscriber);
        subscriber.on('error', () => undefined);
        subscriber.on('end', () => subscriber === this.#subscriber && this.#onDisconnected());
        subscriber.on('message', (_channel: string, message: string) => {
            if (this.#state === 'unconfirmed') this.#setState('relayed');
            if (message !== TEST_MESSAGE) this.#onMessage(message);
        });
        await this.#subscribe(subscriber);
    }

    /** Pings the server to expose a silently dropped connection. */
    checkHealth(): void {
        const subscriber = this.#subscriber;
        if (subscriber?.status !== 'ready' || subscriber.commandQueue.length > 0) return;
        subscriber.call('ping').catch(() => undefined);
    }

    /** Must be called when the command connection has recovered, possibly on another server. */
    onPublisherRestored(): void {
        if (this.#state === 'closed') return;
        if (this.#subscriber === undefined) void this.#connect();
        else if (this.#state !== 'inactive') void this.#confirm(this.#subscriber);
    }

    close(): void {
        this.#state = 'closed';
        stopTimer(this.#reconnectTimer);
        this.#subscriber?.disconnect();
        this.#subscriber = undefined;
    }

    async #subscribe(subscriber: NodeClient): Promise<void> {
        try {
            await subscriber.subscribe(this.#channel);
        } catch {
            // The next attempt uses a new connection, and with it the latest credentials.
            subscriber.disconnect();
            return;
        }
        this.#backoff = new Backoff(MAX_RECONNECT_DELAY_MS);
        await this.#confirm(subscriber);
    }

    /** Finds out how messages reach the subscriber. */
    async #confirm(subscriber: NodeClient): Promise<void> {
        if (subscriber !== this.#subscriber) return;
        if (isClusterClient(this.#publisher)) return this.#setState('relayed');
        this.#setState('unconfirmed');
        const count = await this.#publisher.eval(PUBLISH_TEST_MESSAGE, 0, this.#channel, TEST_MESSAGE).catch(() => 0);
        if (subscriber === this.#subscriber && Number(count) > 0) this.#setState('direct');
    }

    #onDisconnected(): void {
        if (this.#state === 'closed') return;
        this.#subscriber = undefined;
        this.#reconnectTimer = startTimer(this.#backoff.nextDelay(), () => void this.#connect());
        this.#setState('inactive');
    }

    #setState(state: SubscriptionState): void {
        if (this.#state === 'closed') return;
        const wasActive = this.isActive;
        this.#state = state;
        if (this.isActive !== wasActive) this.#onMessage();
    }
}
