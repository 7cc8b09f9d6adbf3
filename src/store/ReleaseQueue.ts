import { failedServer, isRetryable } from '../errors';
import { LinkedList } from '../LinkedList';
import type { ListNode } from '../LinkedList';
import { RETRY_BATCH_SIZE, RetryScheduler } from '../retry';
import type { Retry } from '../retry';
import { monotonicNow } from '../time';
import type { Release } from './LockStore';

/** Enough for the releases within a typical replication lag. */
const RECENT_RELEASE_COUNT = 1000;

/** The number of lists over which the operations are spread by their key, so that searching one stays cheap. */
const BUCKET_COUNT = 1024;

type Operation = PendingRequest | PendingRelease;

/** An acquire, transfer, renewal or inspection that has not settled. */
class PendingRequest {
    readonly node: ListNode<Operation>;
    readonly key: string;
    readonly holderId: string | undefined;
    result: Promise<unknown> | undefined;

    constructor(bucket: LinkedList<Operation>, key: string, holderId: string | undefined) {
        this.node = bucket.add(this);
        this.key = key;
        this.holderId = holderId;
    }

    earlierReleases(): PendingRelease[] {
        return this.node.findEarlier(
            (other): other is PendingRelease => other instanceof PendingRelease && other.release.key === this.key,
            RETRY_BATCH_SIZE,
        );
    }
}

/** A release that has not been delivered. It is either being sent, or waits for its retry. */
class PendingRelease {
    readonly node: ListNode<Operation>;
    readonly release: Release;
    sending: Promise<unknown> | undefined;
    retry: ListNode<Retry> | undefined;

    constructor(bucket: LinkedList<Operation>, release: Release) {
        this.node = bucket.add(this);
        this.release = release;
    }

    earlierRequestsOfHolder(): PendingRequest[] {
        const { key, holderId } = this.release;
        return this.node.findEarlier(
            (other): other is PendingRequest =>
                other instanceof PendingRequest && other.key === key && other.holderId === holderId,
        );
    }
}

/**
 * Delivers the releases, rollbacks and transfers back of one connection, through any outage. Nothing else retries them.
 *
 * It knows the unfinished operations on each key in the order in which they began. Everything is sent at once, and
 * normally replies arrive in that order. An earlier operation that is still unfinished when a reply arrives has been
 * overtaken, because it failed or is being resent. That matters in two cases:
 *
 * - **A request has overtaken a release,** and may have been refused because of it. So the release is delivered first,
 *   and the request is sent again.
 * - **A release has overtaken a request of its own holder,** which could recreate or extend the lock. So the release is
 *   sent again once that request has settled.
 *
 * A release is never in flight twice. Otherwise the original could find the key gone, and report a loss.
 */
export class ReleaseQueue {
    readonly #send: (release: Release) => Promise<unknown>;
    readonly #mayHaveRunSince: (time: number) => boolean;
    /** A Map by key would cost 20% more CPU under load, for the reason given at {@link LinkedList}. */
    readonly #buckets = Array.from<LinkedList<Operation> | undefined>({ length: BUCKET_COUNT });
    readonly #retries = new RetryScheduler();
    /** A ring buffer of delivered releases. */
    readonly #recent: Release[] = [];
    #deliveredCount = 0;
    /** Those of the recent releases that are being repeated. */
    readonly #repeating = new Set<Release>();
    #isClosed = false;

    /**
     * @param send makes one attempt, and resolves to a truthy reply if the holder held the lock
     * @param mayHaveRunSince whether the server may have run a settled request that began since a monotonic time
     */
    constructor(send: (release: Release) => Promise<unknown>, mayHaveRunSince: (time: number) => boolean) {
        this.#send = send;
        this.#mayHaveRunSince = mayHaveRunSince;
    }

    get isEmpty(): boolean {
        return this.#buckets.every((bucket) => bucket?.isEmpty !== false);
    }

    /**
     * Sends a release, and settles as that attempt does. After a transient error, it is retried in the background.
     *
     * @returns whether the holder held the lock
     */
    add(release: Release): Promise<boolean> {
        const pending = new PendingRelease(this.#bucketOf(release.key), release);
        if (!this.#dropIfUnneeded(pending)) return (pending.sending = this.#attempt(pending));
        return Promise.resolve(false);
    }

    /**
     * Sends any other request for a key, so that it takes effect in order with the releases.
     *
     * @param holderId the holder whose lock the request can create or extend, if any
     * @param isConclusive whether a reply stands even if an earlier release is missing, as a grant does
     */
    request<Reply>(
        key: string,
        holderId: string | undefined,
        send: () => Promise<Reply>,
        isConclusive: (reply: Reply) => boolean,
    ): Promise<Reply> {
        const request = new PendingRequest(this.#bucketOf(key), key, holderId);
        return (request.result = this.#runRequest(request, send, isConclusive));
    }

    /** Sends the recent releases again, because after a failover the new primary may have a grant but not its release. */
    repeatRecent(server: string): void {
        for (const release of this.#recent) {
            if (this.#repeating.has(release) || release.expiresAt <= monotonicNow()) continue;
            this.#repeating.add(release);
            this.#scheduleRetry(new PendingRelease(this.#bucketOf(release.key), release), server);
        }
    }

    /** Gives up the releases that have not been delivered. Their keys expire. */
    close(): void {
        this.#isClosed = true;
    }

    async #runRequest<Reply>(
        request: PendingRequest,
        send: () => Promise<Reply>,
        isConclusive: (reply: Reply) => boolean,
    ): Promise<Reply> {
        try {
            const reply = await send();
            let overtaken = isConclusive(reply) ? [] : request.earlierReleases();
            if (overtaken.length === 0) return reply;
            for (; overtaken.length > 0; overtaken = request.earlierReleases()) {
                await Promise.all(overtaken.map((pending) => (pending.sending ??= this.#attempt(pending))));
            }
            return await send();
        } finally {
            request.node.remove();
        }
    }

    async #attempt(pending: PendingRelease): Promise<boolean> {
        pending.retry?.remove();
        let wasHeld: boolean;
        try {
            wasHeld = Boolean(await this.#send(pending.release));
        } catch (error) {
            pending.sending = undefined;
            if (!isRetryable(error)) this.#finish(pending);
            else if (!this.#dropIfUnneeded(pending)) this.#scheduleRetry(pending, failedServer(error));
            throw error;
        }
        const overtaken = pending.earlierRequestsOfHolder();
        if (overtaken.length > 0) {
            const requests = overtaken.map(async ({ result }) => result);
            pending.sending = Promise.allSettled(requests).then(() => this.#attempt(pending));
            pending.sending.catch(() => undefined);
        } else {
            const { release } = pending;
            if (!this.#repeating.has(release)) this.#recent[this.#deliveredCount++ % RECENT_RELEASE_COUNT] = release;
            this.#finish(pending);
        }
        return wasHeld;
    }

    #scheduleRetry(pending: PendingRelease, server: string): void {
        pending.retry = this.#retries.add(server, () => {
            if (this.#isClosed || pending.release.expiresAt <= monotonicNow()) {
                this.#finish(pending);
                return undefined;
            }
            pending.sending = this.#attempt(pending);
            return pending.sending.then(
                () => true,
                () => false,
            );
        });
    }

    /** If no request of the holder can have run, there is nothing to release. That keeps a long outage from piling up. */
    #dropIfUnneeded(pending: PendingRelease): boolean {
        if (this.#mayHaveRunSince(pending.release.requestedAt) || pending.earlierRequestsOfHolder().length > 0)
            return false;
        this.#finish(pending);
        return true;
    }

    #finish({ release, node }: PendingRelease): void {
        this.#repeating.delete(release);
        node.remove();
    }

    #bucketOf(key: string): LinkedList<Operation> {
        let index = 0;
        for (let offset = 0; offset < key.length; offset++)
            index = (31 * index + key.charCodeAt(offset)) % BUCKET_COUNT;
        return (this.#buckets[index] ??= new LinkedList());
    }
}
