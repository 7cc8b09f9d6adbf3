import { Backoff } from '../../../util/retry';
import { monotonicNow, startTimer, stopTimer } from '../../../util/time';
import { isSameLocation } from './primaryPolicy';
import type { Location } from './primaryPolicy';
import type { Answer, Failover, SentinelConnection } from './SentinelConnection';

/** A subscription tells us nothing of new peers or of a silently dropped connection, so we also ask regularly. */
const REFRESH_INTERVAL_MS = 30_000;

/** How often we ask a Sentinel that denies SUBSCRIBE. A replaced primary can go on granting locks for this long. */
const POLL_INTERVAL_MS = 1000;

const MAX_RETRY_DELAY_MS = 2000;

/** The result of the latest attempt to ask a Sentinel. It is `pending` only until the first attempt has ended. */
export type Outcome =
    | { readonly status: 'pending' }
    | { readonly status: 'answered'; readonly answer: Answer; readonly answeredAt: number }
    | { readonly status: 'failed'; readonly error: unknown };

/** What a {@link Sentinel} needs of its driver. */
export interface SentinelOwner {
    connect(): SentinelConnection;
    /** @param replaced the former primary, if the Sentinel has announced a failover */
    onOutcome(outcome: Outcome, replaced?: Location): void;
    onSubscribeDenied(): void;
}

/** Keeps the answer of the Sentinel at one address up to date, from the first {@link ask} until {@link close}. */
export class Sentinel {
    readonly location: Location;
    readonly #owner: SentinelOwner;
    readonly #backoff = new Backoff(MAX_RETRY_DELAY_MS);
    #outcome: Outcome = { status: 'pending' };
    /** The connection over which we learn of a failover: by its subscription, or by polling. */
    #watch: SentinelConnection | undefined;
    /** The connection on which we await an answer. */
    #attempt: { readonly connection: SentinelConnection; readonly done: Promise<void> } | undefined;
    #timer: NodeJS.Timeout | undefined;

    constructor(location: Location, owner: SentinelOwner) {
        this.location = location;
        this.#owner = owner;
    }

    get outcome(): Outcome {
        return this.#outcome;
    }

    /**
     * Updates {@link outcome} over a new connection, because the address may lead to another Sentinel by now. Closes the
     * old connection first, which makes room at a Sentinel that has reached `maxclients`. Never rejects.
     */
    ask(): Promise<void> {
        this.#closeWatch();
        return this.#refresh();
    }

    close(): void {
        stopTimer(this.#timer);
        this.#closeWatch();
        this.#attempt?.connection.close();
        this.#attempt = undefined;
    }

    /**
     * Starts an attempt, or joins the one in progress. The watch stays open until a new connection replaces it. So we
     * still hear of a failover while new connections fail, for example because the password has changed.
     *
     * @param existing the connection to use instead of a new one
     */
    #refresh(existing?: SentinelConnection): Promise<void> {
        if (this.#attempt === undefined) {
            stopTimer(this.#timer);
            const connection = existing ?? this.#owner.connect();
            this.#attempt = { connection, done: this.#askOver(connection) };
        }
        return this.#attempt.done;
    }

    async #askOver(connection: SentinelConnection): Promise<void> {
        const [result] = await Promise.allSettled([connection.ask()]);
        if (connection !== this.#attempt?.connection) return;
        this.#attempt = undefined;
        if (result.status === 'rejected') return this.#onFailure(connection, result.reason);

        const answer = result.value;
        const isPoll = connection === this.#watch;
        if (!isPoll) this.#startWatching(connection);
        if (connection.isSubscribeDenied) this.#refreshIn(POLL_INTERVAL_MS, connection);
        else this.#refreshIn(REFRESH_INTERVAL_MS);
        this.#setOutcome(
            { status: 'answered', answer, answeredAt: monotonicNow() },
            isPoll ? replacedPrimary(this.#outcome, answer) : undefined,
        );
    }

    #onFailure(connection: SentinelConnection, error: unknown): void {
        if (connection === this.#watch) this.#watch = undefined;
        connection.close();
        this.#refreshIn(this.#backoff.nextDelay());
        this.#setOutcome({ status: 'failed', error });
    }

    #startWatching(connection: SentinelConnection): void {
        this.#closeWatch();
        this.#watch = connection;
        if (connection.isSubscribeDenied) this.#owner.onSubscribeDenied();
        void connection.nextFailover.then((failover) => connection === this.#watch && this.#onWatchEnded(failover));
    }

    /** A watch ends with a failover or with its connection. In both cases, we ask again. */
    #onWatchEnded(failover: Failover | undefined): void {
        this.#closeWatch();
        if (this.#attempt === undefined) this.#refreshIn(this.#backoff.nextDelay());
        if (failover !== undefined) this.#setOutcome(afterFailover(this.#outcome, failover), failover.from);
    }

    /** Also abandons a poll that is in progress on the watch. */
    #closeWatch(): void {
        if (this.#attempt?.connection === this.#watch) this.#attempt = undefined;
        this.#watch?.close();
        this.#watch = undefined;
    }

    #refreshIn(delayMs: number, existing?: SentinelConnection): void {
        stopTimer(this.#timer);
        this.#timer = startTimer(delayMs, () => void this.#refresh(existing));
    }

    #setOutcome(outcome: Outcome, replaced?: Location): void {
        this.#outcome = outcome;
        this.#owner.onOutcome(outcome, replaced);
    }
}

/**
 * Applies a failover to the Sentinel's last answer. A distant Sentinel takes some time to answer again, and its last
 * answer must not lead the client back to the former primary meanwhile. A failover raises the epoch by at least one.
 */
function afterFailover(outcome: Outcome, { to }: Failover): Outcome {
    if (outcome.status !== 'answered' || isSameLocation(to, outcome.answer.primary)) return outcome;
    return { ...outcome, answer: { ...outcome.answer, primary: to, epoch: (outcome.answer.epoch ?? 0) + 1 } };
}

/**
 * Returns the former primary if two consecutive polls show a failover. A new address without a higher epoch is no
 * failover: an operator has reconfigured the Sentinel. If the epoch is hidden, the new address alone must do.
 */
function replacedPrimary(previous: Outcome, { primary, epoch }: Answer): Location | undefined {
    if (previous.status !== 'answered' || isSameLocation(primary, previous.answer.primary)) return undefined;
    return epoch === undefined || epoch > (previous.answer.epoch ?? 0) ? previous.answer.primary : undefined;
}
