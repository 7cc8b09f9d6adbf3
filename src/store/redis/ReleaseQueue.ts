import { isTransientError, outageOf } from '../../errors';
import { ListTable, type ListNode } from '../../util/LinkedList';
import { RETRY_BATCH_SIZE, RetryScheduler, type Retry } from '../../util/retry';
import { monotonicNow } from '../../util/time';
import { sequenceOf } from '../holderId';
import type { Release } from '../LockStore';

/**
 * How far a replica is assumed to lag at most. After a reconnect, the client repeats the releases that it delivered in
 * this period before the outage. A longer period would cover more failovers. But all clients repeat their releases at
 * the same time, often to a primary that has only just been promoted, so it would also add load at a bad moment.
 */
const MAX_REPLICATION_LAG_MS = 5000;

/**
 * A failover can undo a release that Redis has already confirmed, so the client remembers its latest releases and sends
 * them again after a failover. It remembers at most this many, which limits the cost for a very busy client.
 */
const RECENT_RELEASE_COUNT = 1000;

/** A request other than a release: an acquire, a transfer, a renewal or an inspection. */
interface PendingRequest {
    readonly key: string;
    readonly holderId: string | undefined;
    /** The sequence number that the next release will get. Releases with a lower number began before this request. */
    readonly sequence: number;
    /**
     * The releases of this key that were undelivered when the request began, up to `RETRY_BATCH_SIZE`. The reply may be
     * stale because one of these releases has not arrived yet.
     *
     * The list is made when the request begins. By the time that the reply is read, a retry may have delivered the
     * release and removed it from the queue.
     */
    readonly earlierReleases: readonly PendingRelease[];
    /**
     * `failed` means that the request got no usable reply. The server may still have run the request, possibly even
     * after a release that the client sent later.
     */
    status: 'unsettled' | 'answered' | 'failed';
    node: ListNode<PendingRequest> | undefined;
    /**
     * Callbacks to run when this request ends. If the holder's release is answered before this request is, the request
     * may still create the lock again. The release then adds a callback here, in order to be sent once more.
     */
    onEnd: (() => void)[] | undefined;
}

/** A release that has not been delivered. It is either being sent, or waits for its retry. */
interface PendingRelease {
    readonly release: Release;
    readonly sequence: number;
    node: ListNode<PendingRelease> | undefined;
    sending: Promise<unknown> | undefined;
    retry: ListNode<Retry> | undefined;
}

interface DeliveredRelease {
    readonly release: Release;
    /** When its reply arrived, on the monotonic clock. */
    readonly deliveredAt: number;
}

/**
 * Delivers the releases of one connection. During an outage, it retries each release until the key must have expired
 * anyway. The rollback of a failed acquisition and the undoing of a transfer are releases too. No other class retries a
 * release.
 *
 * Releases and other requests are all sent at once, and normally take effect in the order in which they were sent. But
 * an operation that fails or is resent can be overtaken by a later one. That matters in two cases:
 *
 * - **A request overtakes a release.** For example, a release waits for its retry, and a new request for the same key
 *   is contended, as the old lock still exists. The store then calls `deliverBefore`, and sends the request again.
 * - **A release overtakes a request of the same holder.** For example, an acquire is resent after its rollback has run,
 *   and creates a lock that nobody uses. So the queue sends the release again once that request has settled.
 *
 * The queue never has two attempts of one release in flight. If the second attempt ran first, the original attempt
 * would find the key gone, and wrongly report that the holder had lost the lock.
 */
export class ReleaseQueue {
    readonly #send: (release: Release) => Promise<unknown>;
    readonly #mayHaveRunSince: (time: number) => boolean;
    /** The unsettled requests, by key and holder id. */
    readonly #requests = new ListTable<PendingRequest>();
    /** The undelivered releases, by key. */
    readonly #releases = new ListTable<PendingRelease>();
    #sequence = 0;
    readonly #retries = new RetryScheduler();
    /** A ring buffer of delivered releases. */
    readonly #recent: DeliveredRelease[] = [];
    #deliveredCount = 0;
    /** For each server that has an outage, the delivered releases that may be lost if a replica takes its place. */
    readonly #atRisk = new Map<string, Set<Release>>();
    /** The releases that were delivered before an outage, and that `repeatAtRisk` has queued again. */
    readonly #repeating = new Set<Release>();
    #isClosed = false;

    /**
     * @param send makes one attempt, and resolves to a truthy reply if the holder held the lock
     * @param mayHaveRunSince takes a time on the monotonic clock. It returns false only if the server has certainly run
     *   none of the requests that began since then. It may ignore requests that are still in progress, because the
     *   queue tracks those itself.
     */
    constructor(send: (release: Release) => Promise<unknown>, mayHaveRunSince: (time: number) => boolean) {
        this.#send = send;
        this.#mayHaveRunSince = mayHaveRunSince;
    }

    get isEmpty(): boolean {
        return this.#releases.isEmpty;
    }

    /**
     * Sends a release, and settles as that attempt does. After a transient error, it is retried in the background.
     *
     * @returns whether the holder held the lock
     */
    add(release: Release): Promise<boolean> {
        const pending = this.#enqueue(release);
        if (this.#mayHaveEffect(pending)) return (pending.sending = this.#attempt(pending));
        this.#finish(pending);
        return Promise.resolve(false);
    }

    /**
     * Starts tracking a request that is not a release, so that the queue can tell which releases began before and after
     * it. Call {@link ReleaseQueue.endRequest} when the request has settled.
     *
     * @param holderId the holder whose lock the request can create or extend, if any
     */
    beginRequest(key: string, holderId: string | undefined): PendingRequest {
        const sequence = this.#sequence;
        const earlierReleases = this.#releasesBefore(key, sequence);
        const request: PendingRequest = {
            key,
            holderId,
            sequence,
            earlierReleases,
            status: 'unsettled',
            node: undefined,
            onEnd: undefined,
        };
        request.node = this.#requests.listFor(key, sequenceOf(holderId ?? '')).add(request);
        return request;
    }

    endRequest(request: PendingRequest, status: 'answered' | 'failed'): void {
        request.status = status;
        request.node?.remove();
        request.onEnd?.forEach((callback) => callback());
    }

    /**
     * Whether a request may have reached Redis before an earlier release of the same key did. The reply may then be
     * stale, because it is based on a lock that this client has already released.
     *
     * @param blocker the holder that has the lock according to Redis, or undefined if the reply names no holder
     */
    mayHaveOvertaken({ earlierReleases }: PendingRequest, blocker: string | undefined): boolean {
        // `earlierReleases` is cut off at `RETRY_BATCH_SIZE` entries. If it is that long, the release of `blocker` may
        // be among those that were cut off, so the answer is yes.
        if (blocker === undefined || earlierReleases.length === RETRY_BATCH_SIZE) return earlierReleases.length > 0;
        return earlierReleases.some(({ release }) => release.holderId === blocker);
    }

    /**
     * Delivers the releases of the request's key that began before the request and are still undelivered. They are sent
     * now, instead of at their next retry. Rejects if one of them fails.
     */
    async deliverBefore({ key, sequence }: PendingRequest): Promise<void> {
        for (let batch; (batch = this.#releasesBefore(key, sequence)).length > 0;) {
            await Promise.all(batch.map((pending) => (pending.sending ??= this.#attempt(pending))));
        }
    }

    /**
     * Records the releases that an unreachable server may have confirmed but not replicated. After a failover, the new
     * primary would still have those locks, and their keys would stay locked until they expire.
     *
     * The releases are selected when the outage begins, so it does not matter how long the outage lasts.
     *
     * @param lastSeenAt when the server was last known to be alive, on the monotonic clock
     * @param servedKey whether a key was on that server
     */
    noteAtRisk(server: string, lastSeenAt: number, servedKey: (key: string) => boolean): void {
        const atRisk = this.#atRisk.get(server) ?? new Set();
        this.#atRisk.set(server, atRisk);
        for (const { release, deliveredAt } of this.#recent) {
            if (deliveredAt >= lastSeenAt - MAX_REPLICATION_LAG_MS && servedKey(release.key)) atRisk.add(release);
        }
    }

    /**
     * Repeats the releases that {@link ReleaseQueue.noteAtRisk} has recorded. Call it when the server's outage has
     * ended.
     */
    repeatAtRisk(server: string): void {
        const atRisk = this.#atRisk.get(server) ?? [];
        this.#atRisk.delete(server);
        for (const release of atRisk) {
            if (this.#repeating.has(release) || this.#isAbandoned(release)) continue;
            this.#repeating.add(release);
            this.#scheduleRetry(this.#enqueue(release), server);
        }
    }

    /** Gives up the releases that have not been delivered. Their keys expire. */
    close(): void {
        this.#isClosed = true;
    }

    async #attempt(pending: PendingRelease): Promise<boolean> {
        const { release } = pending;
        pending.retry?.remove();
        const earlierRequests = this.#requestsBefore(pending);
        let wasHeld: boolean;
        try {
            wasHeld = Boolean(await this.#send(release));
        } catch (error) {
            pending.sending = undefined;
            if (isTransientError(error) && this.#isStillNeeded(pending)) this.#scheduleRetry(pending, outageOf(error));
            else this.#finish(pending);
            throw error;
        }
        // Suppose that this holder sent an acquire request before the release, and has received no reply to it. Redis
        // may run that request after the release, and so create the lock again. The release is therefore sent once more
        // when all such requests have ended.
        //
        // Do not put an `await` between the release's reply and this check. A request that ran after the release could
        // be answered during the `await`, and the check would miss it. The opposite mistake is harmless: if the check
        // catches a request that ran before the release, one unnecessary release is sent.
        const overtaken = earlierRequests.filter(({ status }) => status !== 'answered');
        if (overtaken.length > 0) {
            const ends = overtaken
                .filter(({ status }) => status === 'unsettled')
                .map((request) => new Promise<void>((end) => (request.onEnd ??= []).push(end)));
            pending.sending = Promise.all(ends).then(() => this.#attempt(pending));
            pending.sending.catch(() => undefined);
        } else {
            // Remember the release, so that it can be repeated if a failover loses it. The exception is a repeated
            // release that found no lock. It has deleted no lock, so a further failover has nothing to undo.
            if (wasHeld || !this.#repeating.has(release)) {
                this.#recent[this.#deliveredCount++ % RECENT_RELEASE_COUNT] = { release, deliveredAt: monotonicNow() };
            }
            this.#finish(pending);
        }
        return wasHeld;
    }

    #scheduleRetry(pending: PendingRelease, outage: string): void {
        pending.retry = this.#retries.add(outage, () => {
            if (!this.#isStillNeeded(pending)) {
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

    /**
     * Whether there may be anything to release. There is nothing if no request of the holder can have reached the
     * server. Dropping such releases keeps them from piling up during a long outage.
     */
    #mayHaveEffect(pending: PendingRelease): boolean {
        return this.#mayHaveRunSince(pending.release.requestedAt) || this.#requestsBefore(pending).length > 0;
    }

    #isStillNeeded(pending: PendingRelease): boolean {
        return !this.#isAbandoned(pending.release) && this.#mayHaveEffect(pending);
    }

    /**
     * Returns the undelivered releases of a key whose sequence number is lower than `sequence`. Returns at most
     * `RETRY_BATCH_SIZE` of them.
     */
    #releasesBefore(key: string, sequence: number): PendingRelease[] {
        return this.#releases
            .listFor(key)
            .toArray((pending) => pending.sequence < sequence && pending.release.key === key, RETRY_BATCH_SIZE);
    }

    /** The unsettled requests of the same holder and key that began before the release. */
    #requestsBefore({ release: { key, holderId }, sequence }: PendingRelease): PendingRequest[] {
        return this.#requests
            .listFor(key, sequenceOf(holderId))
            .toArray((request) => request.sequence <= sequence && request.key === key && request.holderId === holderId);
    }

    #isAbandoned({ expiresAt }: Release): boolean {
        return this.#isClosed || expiresAt <= monotonicNow();
    }

    #enqueue(release: Release): PendingRelease {
        const sequence = this.#sequence++;
        const pending: PendingRelease = { release, sequence, node: undefined, sending: undefined, retry: undefined };
        pending.node = this.#releases.listFor(release.key).add(pending);
        return pending;
    }

    #finish({ release, node }: PendingRelease): void {
        this.#repeating.delete(release);
        node?.remove();
    }
}
