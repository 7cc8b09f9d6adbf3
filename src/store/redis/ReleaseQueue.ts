import { isTransientError, outageOf } from '../../errors';
import { ListTable } from '../../util/LinkedList';
import type { ListNode } from '../../util/LinkedList';
import { RETRY_BATCH_SIZE, RetryScheduler } from '../../util/retry';
import type { Retry } from '../../util/retry';
import { monotonicNow } from '../../util/time';
import { sequenceOf } from '../holderId';
import type { Release } from '../LockStore';

/**
 * How far a replica is assumed to lag at most. A longer time would cover more failovers, but each reconnect of a fleet
 * sends Redis the releases of this period again, and that often hits a primary which has just been promoted.
 */
const MAX_REPLICATION_LAG_MS = 5000;

/** Limits the memory and the repeated releases of a very busy client. */
const RECENT_RELEASE_COUNT = 1000;

/** An acquire, transfer, renewal or inspection. */
export interface PendingRequest {
    readonly key: string;
    readonly holderId: string | undefined;
    /** That of the next release. */
    readonly sequence: number;
    /** Noted at the start, because a release that is retried can finish before this request's reply is read. */
    readonly earlierReleases: readonly PendingRelease[];
    /** One that has `failed` may still be on its way to the server, behind a release that was sent before it failed. */
    status: 'unsettled' | 'answered' | 'failed';
    node: ListNode<PendingRequest> | undefined;
    /** Present if a release has overtaken the request, and waits for its end. */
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
 * Delivers the releases, rollbacks and transfers back of one connection, through any outage. Nothing else retries them.
 *
 * Every operation is sent at once, and normally they take effect in that order. But one that fails or is resent can be
 * overtaken, which matters in two cases:
 *
 * - **A request has overtaken a release,** and was refused because of it. So the store has the release delivered, and
 *   sends the request again.
 * - **A release has overtaken a request of its own holder,** which could recreate or extend the lock. So the release is
 *   sent again once that request has settled.
 *
 * A release is never in flight twice. Otherwise the original could find the key gone, and report a loss.
 */
export class ReleaseQueue {
    readonly #send: (release: Release) => Promise<unknown>;
    readonly #mayHaveRunSince: (time: number) => boolean;
    /** By key and holder id. */
    readonly #requests = new ListTable<PendingRequest>();
    /** By key. */
    readonly #releases = new ListTable<PendingRelease>();
    #sequence = 0;
    readonly #retries = new RetryScheduler();
    /** A ring buffer of delivered releases. */
    readonly #recent: DeliveredRelease[] = [];
    #deliveredCount = 0;
    /** For each server that has an outage, the delivered releases that its successor may lack. */
    readonly #atRisk = new Map<string, Set<Release>>();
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
     * Notes the position of any other request for a key among the releases, until {@link ReleaseQueue.endRequest}.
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
     * Whether a request may have been refused only because it has overtaken a release.
     *
     * @param blocker the holder that the refusal names, if any
     */
    mayHaveOvertaken({ earlierReleases }: PendingRequest, blocker: string | undefined): boolean {
        // A full batch does not list all releases.
        if (blocker === undefined || earlierReleases.length === RETRY_BATCH_SIZE) return earlierReleases.length > 0;
        return earlierReleases.some(({ release }) => release.holderId === blocker);
    }

    /** Delivers the releases that a request may have overtaken, without waiting for their retry. Rejects if one fails. */
    async deliverBefore({ key, sequence }: PendingRequest): Promise<void> {
        for (let batch; (batch = this.#releasesBefore(key, sequence)).length > 0;) {
            await Promise.all(batch.map((pending) => (pending.sending ??= this.#attempt(pending))));
        }
    }

    /**
     * Notes the releases that a lost server may have confirmed without replicating them. After a failover, the new
     * primary would have their grants, and keep the keys until they expire. They are selected now, so that the length
     * of the outage does not matter.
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

    /** Sends the releases that {@link ReleaseQueue.noteAtRisk} has noted again, once the server's outage has ended. */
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
        // In the same tick as the reply. A request whose reply came just before may still count, which does no harm.
        const overtaken = earlierRequests.filter(({ status }) => status !== 'answered');
        if (overtaken.length > 0) {
            const ends = overtaken
                .filter(({ status }) => status === 'unsettled')
                .map((request) => new Promise<void>((end) => (request.onEnd ??= []).push(end)));
            pending.sending = Promise.all(ends).then(() => this.#attempt(pending));
            pending.sending.catch(() => undefined);
        } else {
            // A repeated release that has found its lock is a new write, which the next failover can lose too.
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

    /** If no request of the holder can have run, there is nothing to release. That keeps a long outage from piling up. */
    #mayHaveEffect(pending: PendingRelease): boolean {
        return this.#mayHaveRunSince(pending.release.requestedAt) || this.#requestsBefore(pending).length > 0;
    }

    #isStillNeeded(pending: PendingRelease): boolean {
        return !this.#isAbandoned(pending.release) && this.#mayHaveEffect(pending);
    }

    /** The first batch of the undelivered releases of a key that began before a sequence number. */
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
