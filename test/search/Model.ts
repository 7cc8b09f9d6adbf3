import { NEW_TICKET, POLL_INTERVAL_MS } from '../../src/store/LockStore';
import { SWEEP_INTERVAL_MS } from '../../src/store/redis/scripts';
import { PRIORITY_TICKET } from '../../src/store/redlock/RedlockStore';
import { contentionOf, isSuccess } from './postconditions';
import { createIdentity, OWNER, type Request } from './requests';
import { describeMix, type Feature, type Mix } from './scenarios';
import { GRACE_PERIOD_MS, type Outcome, type Server } from './Server';
import { STANDBY_KEY, withoutLockKey, type Nonce, type ServerState } from './ServerState';
import type { Caller, World } from './World';

const TTL_MS = GRACE_PERIOD_MS;
const SHORT_TTL_MS = 200;
const LONG_TTL_MS = 4 * SWEEP_INTERVAL_MS;
/** A standby outlasts it. */
const MIN_HOLD_TIME_MS = 100;
/** Only the first may change anything. */
const RENEWALS_BY_OWNER = [
    { owner: OWNER, ttl: TTL_MS },
    { owner: OWNER, ttl: 1 },
    { owner: 'stranger', ttl: TTL_MS },
];

export interface Step {
    readonly description: string;
    readonly world: World;
    /** The postcondition that the step's script has violated. */
    readonly violation?: string | undefined;
}

/**
 * The steps that the callers, the clock and the faults can take. It allows whatever the client may do, at any speed: a
 * caller can poll at any time, and one that takes no step is paused.
 */
export class Model {
    readonly #server: Server;
    readonly #mix: Mix;
    readonly #features: ReadonlySet<Feature>;

    constructor(server: Server, mix: Mix, features: readonly Feature[]) {
        this.#server = server;
        this.#mix = mix;
        this.#features = new Set(features);
    }

    initialWorld(): World {
        const redis = this.#server.stateOf({
            entries: new Map(),
            graceLeft: 0,
            deadClients: '',
            wasLockKeyDeleted: false,
        });
        return { redis, snapshot: this.#features.has('restart') ? redis : undefined, callers: [] };
    }

    stepsFrom(world: World): Step[] {
        const steps = [...this.#arrivals(world)];
        for (const caller of world.callers) steps.push(...this.#stepsOf(world, caller));
        steps.push(...this.#renewalsByOwner(world), ...this.#pauses(world), ...this.#faults(world));
        return steps;
    }

    // Callers

    /** Callers are named in the order of their arrival, so that schedules which differ only in the names are one. */
    *#arrivals(world: World): Generator<Step> {
        for (const caller of this.#newcomers(world)) {
            const joined = { ...world, callers: [...world.callers, caller] };
            const steps = this.#acquire(joined, caller, 'tries');
            for (const ticket of this.#features.has('Redlock node') ? [NEW_TICKET, PRIORITY_TICKET] : [NEW_TICKET]) {
                const verb = ticket === NEW_TICKET ? 'queues' : 'queues with priority';
                steps.push(...this.#acquire(joined, caller, verb, ticket));
            }
            if (this.#features.has('resume') && caller.identity.permits === 1) {
                for (const [resumes, previous] of world.callers.entries()) {
                    if (previous.identity.permits !== 1 || previous.resumes >= 0) continue;
                    const resumer = { ...caller, resumes };
                    steps.push(...this.#resume({ ...world, callers: [...world.callers, resumer] }, resumer));
                }
            }
            const { identity, ttl } = caller;
            const details = `(${describeMix([identity])}, client ${identity.client}, TTL ${ttl} ms)`;
            for (const step of steps) yield { ...step, description: `${step.description} ${details}` };
        }
    }

    *#newcomers({ callers, redis }: World): Generator<Caller> {
        if (callers.length === this.#mix.length) return;
        const modes = [...this.#mix];
        for (const { identity } of callers) {
            const index = modes.findIndex(
                ({ permits, weight }) => permits === identity.permits && weight === identity.weight,
            );
            modes.splice(index, 1);
        }
        const name = 'ABCD'.charAt(callers.length);
        const isLivenessDetectable = !this.#features.has('undetectable liveness');
        const clients = new Set([isLivenessDetectable ? name.toLowerCase() : name]);
        for (const { identity } of this.#features.has('shared clients') ? callers : []) {
            if (!redis.data.deadClients.includes(identity.client)) clients.add(identity.client);
        }
        const ttls = [this.#features.has('sweeps') ? LONG_TTL_MS : TTL_MS];
        if (this.#features.has('short TTLs')) ttls.push(SHORT_TTL_MS);
        for (const mode of new Set(modes)) {
            for (const client of clients) {
                const identity = createIdentity(callers.length, { ...mode, client, isLivenessDetectable });
                for (const ttl of ttls) yield becomes({ name, identity, ttl, resumes: -1 }, 'trying');
            }
        }
    }

    #stepsOf(world: World, caller: Caller): Step[] {
        const { name, status, ticket, retainsFor } = caller;
        switch (status) {
            case 'trying':
                return [...this.#acquire(world, caller, 'tries again'), this.#release(world, caller, 'rolls back', 0)];
            case 'refused':
                return this.#acquire(world, caller, 'queues', ticket);
            case 'waiting':
                return [
                    ...this.#acquire(world, caller, 'polls', ticket),
                    this.#release(world, caller, 'gives up', 0),
                    ...this.#lateRequests(world, caller),
                ];
            case 'handedOff':
                return [
                    {
                        description: `${name} accepts the handoff`,
                        world: replace(world, { ...caller, status: 'holding' }),
                    },
                    ...this.#stepsOf(world, { ...caller, status: 'waiting' }),
                ];
            case 'resuming':
                return [...this.#resume(world, caller), this.#undoResume(world, caller)];
            case 'holding':
                return [
                    this.#release(world, caller, 'releases', 0),
                    this.#release(world, caller, 'releases with minHoldTime', MIN_HOLD_TIME_MS),
                    this.#renew(world, caller),
                    ...this.#lateRequests(world, caller),
                ];
            case 'leaving':
                return [this.#release(world, caller, 'repeats its release', retainsFor)];
            case 'left':
                if (!this.#features.has('repeated requests')) return [];
                return [
                    this.#release(world, caller, 'repeats its release', retainsFor),
                    ...this.#lateRequests(world, { ...caller, status: 'leaving' }),
                ];
            case 'returned':
                // A copy of the transfer can arrive after its undoing, which is then repeated.
                return [this.#undoResume(world, caller), ...this.#resume(world, caller, { isLate: true })];
            case 'gone':
                return [];
        }
    }

    #acquire(origin: World, caller: Caller, verb: string, ticket?: number): Step[] {
        const world = beforeRequeueing(origin, caller, ticket);
        const outcome = this.#run(world, this.#acquireRequest(world, caller, ticket, 'latest'));
        const unanswered = becomes(caller, ticket === undefined ? 'trying' : 'waiting', { ticket });
        const [status, newTicket, , expiresIn = 0] = contentionOf(outcome.reply) ?? [];
        let answered = unanswered;
        if (isSuccess(outcome.reply)) answered = becomes(caller, 'holding', { ticket, validFor: caller.ttl });
        else if (status === 'full') answered = becomes(caller, 'left');
        else if (status === 'contended' && ticket === undefined) {
            answered = becomes(caller, 'refused', { ticket: newTicket });
        } else if (status === 'contended') {
            const sleepsFor = Math.min(expiresIn < 0 ? Infinity : expiresIn + 1, POLL_INTERVAL_MS);
            answered = becomes(caller, 'waiting', { ticket: newTicket, validFor: caller.ttl, sleepsFor });
        }
        const steps = [stepAfter(outcome, world, answered, verb)];
        if (this.#features.has('repeated requests')) {
            steps.push(stepAfter(outcome, world, unanswered, `${verb}, but the reply is lost`));
        }
        return steps;
    }

    #acquireRequest({ callers }: World, caller: Caller, ticket: number | undefined, nonce: Nonce): Request {
        const { ttl } = caller;
        const { holderId } = caller.identity;
        // The clock advances with each arrival, so tickets are in that order. An explicit ticket does not depend on it.
        const isLatest = caller.name === callers.at(-1)?.name;
        const micros = ticket === undefined || ticket === NEW_TICKET ? 2 * callers.length + (isLatest ? 0 : 1) : 0;
        if (ticket === undefined) return { script: 'ACQUIRE', holderId, ttl, micros };
        const maxWaiters = this.#features.has('maxWaiters') ? 1 : undefined;
        if (this.#features.has('Redlock node')) return { script: 'ACQUIRE', holderId, ttl, micros, ticket };
        return { script: 'ACQUIRE', holderId, ttl, micros, ticket, nonce, maxWaiters };
    }

    #release(world: World, caller: Caller, verb: string, retainFor: number): Step {
        const outcome = this.#run(world, { script: 'RELEASE', holderId: caller.identity.holderId, retainFor });
        const ticket = this.#features.has('repeated requests') ? caller.ticket : undefined;
        return stepAfter(outcome, world, becomes(caller, 'left', { ticket, retainsFor: retainFor }), verb);
    }

    /** A renewal can arrive after the deadline, but does not revive the lease. */
    #renew(world: World, caller: Caller, verb = 'renews'): Step {
        const { identity, ttl } = caller;
        const { holderId, permits } = identity;
        const hasAllKeys = permits !== 1 || this.#features.has('Redlock node');
        let outcome = this.#run(world, { script: 'RENEW', holderId, ttl, hasAllKeys });
        const validFor = isSuccess(outcome.reply) && caller.validFor > 0 ? ttl : 0;
        if (!hasAllKeys && caller.ticket !== undefined && outcome.violation === undefined) {
            outcome = this.#run({ ...world, redis: outcome.after }, { script: 'RENEW_ACQUIRED', holderId, ttl });
        }
        return stepAfter(outcome, world, { ...caller, validFor, mayBeErased: false }, verb);
    }

    /** No caller learns of these requests, so no lease lasts longer because of them. */
    #renewalsByOwner(world: World): Step[] {
        if (!this.#features.has('renewal by owner')) return [];
        return RENEWALS_BY_OWNER.map(({ owner, ttl }) => {
            const { after, violation } = this.#run(world, { script: 'RENEW_BY_OWNER', holderId: '', owner, ttl });
            return { description: `owner ${owner} renews for ${ttl} ms`, world: { ...world, redis: after }, violation };
        });
    }

    /** Requests that were overtaken by later ones of the same holder. Nobody reads their replies. */
    #lateRequests(origin: World, caller: Caller): Step[] {
        if (!this.#features.has('repeated requests') || caller.resumes >= 0) return [];
        const world = beforeRequeueing(origin, caller, caller.ticket);
        const outcome = this.#run(world, this.#acquireRequest(world, caller, caller.ticket, 'earlier'));
        // Exemption: a waiter that such a request grants the lock notices only at its next poll.
        const steps = [stepAfter(outcome, world, wake(caller), 'has an earlier acquire request arrive late')];
        if (caller.status === 'leaving') steps.push(this.#renew(world, caller, 'has a renewal arrive late'));
        return steps;
    }

    #resume(world: World, caller: Caller, { isLate } = { isLate: false }): Step[] {
        const { ttl, resumes } = caller;
        const previous = world.callers[resumes] ?? caller;
        const outcome = this.#transfer(world, previous, caller, ttl);
        const verb = isLate ? 'has a copy of its transfer arrive late' : `resumes the lock of ${previous.name}`;
        if (outcome.reply === 0) return [stepAfter(outcome, world, becomes(caller, 'returned'), verb)];
        const unanswered = becomes(caller, 'resuming');
        if (!isSuccess(outcome.reply)) return [stepAfter(outcome, world, unanswered, verb)];
        const revoked = replace(world, { ...previous, validFor: 0 });
        if (isLate) return [stepAfter(outcome, revoked, unanswered, verb)];
        return [
            stepAfter(outcome, revoked, becomes(caller, 'holding', { validFor: ttl }), verb),
            stepAfter(outcome, revoked, unanswered, `${verb}, but the reply is lost`),
        ];
    }

    #undoResume(world: World, caller: Caller): Step {
        const previous = world.callers[caller.resumes] ?? caller;
        const outcome = this.#transfer(world, caller, previous, 1);
        // Exemption: nobody tells the previous holder. If it has left meanwhile, the lock stays until its TTL.
        const hasLeft = previous.status === 'left' || previous.status === 'refused';
        const unaware = hasLeft ? becomes(previous, 'gone') : wake(previous);
        const returned = world.redis.holders.has(caller.identity.holderId) ? replace(world, unaware) : world;
        const status = outcome.after.isInGracePeriod ? 'resuming' : 'returned';
        return stepAfter(outcome, returned, becomes(caller, status), 'undoes its resume');
    }

    #transfer(world: World, from: Caller, to: Caller, ttl: number): Outcome {
        const [previousId, holderId] = [from.identity.holderId, to.identity.holderId];
        return this.#run(world, { script: 'TRANSFER', holderId, ttl, previousId });
    }

    #run({ redis }: World, request: Request): Outcome {
        return this.#server.run(redis, request, this.#features.has('restart') ? GRACE_PERIOD_MS : 0);
    }

    // Time and faults

    /** Time passes until just after any of the pending deadlines, or for one poll interval. */
    #pauses(world: World): Step[] {
        const { redis, snapshot, callers } = world;
        const deadlines = [...redis.holders.values(), redis.ttlOf(STANDBY_KEY), redis.data.graceLeft - 1];
        const durations = new Set(deadlines.map((deadline) => deadline + 1));
        if (this.#features.has('last millisecond')) for (const deadline of [...deadlines, 1]) durations.add(deadline);
        durations.add(this.#features.has('sweeps') ? SWEEP_INTERVAL_MS : POLL_INTERVAL_MS);
        return [...durations]
            .filter((duration) => duration > 0)
            .map((duration) => {
                // Exemption: the waiters may notice the expiry of a lease or reservation only at their next poll.
                const hasExpiry = callers.some(({ status, identity }) => {
                    const remaining = redis.remaining(identity.holderId);
                    return status !== 'left' && remaining > 0 && remaining <= duration;
                });
                const after = this.#server.pause(redis, duration);
                return {
                    description: `${duration} ms pass`,
                    world: {
                        redis: after,
                        snapshot: snapshot && this.#server.pause(snapshot, duration),
                        callers: callers.map((caller) =>
                            forgetStandby(age(hasExpiry ? wake(caller) : caller, duration), after),
                        ),
                    },
                };
            });
    }

    *#faults(world: World): Generator<Step> {
        const { redis, snapshot, callers } = world;
        for (const caller of callers) {
            const { holderId, client } = caller.identity;
            if (this.#features.has('crashes') && caller.status === 'waiting') {
                const crashed = this.#server.stateOf({ ...redis.data, deadClients: redis.data.deadClients + client });
                const survivors = callers.map((other) =>
                    other.identity.client === client ? becomes(other, 'gone') : other,
                );
                yield {
                    description: `client ${client} crashes`,
                    world: { redis: crashed, snapshot, callers: survivors },
                };
            }
            if (this.#features.has('operator') && redis.holders.has(holderId)) {
                const outcome = this.#run(world, { script: 'RELEASE', holderId, retainFor: 0 });
                yield stepAfter(outcome, world, { ...caller, validFor: 0 }, 'is released by force');
            }
        }
        if (this.#features.has('operator')) {
            const { violation } = this.#run(world, { script: 'INSPECT', holderId: '' });
            yield { description: 'an operator inspects the lock', world, violation };
        }
        if (this.#features.has('deleted lock key') && redis.lockValue !== undefined) yield this.#deleteLockKey(world);
        if (snapshot === undefined) return;
        yield { description: 'Redis saves a snapshot', world: { ...world, snapshot: redis } };
        const restarted = this.#server.stateOf({
            ...redis.data,
            entries: snapshot.data.entries,
            graceLeft: GRACE_PERIOD_MS + 1,
        });
        yield {
            description: 'Redis restarts from its snapshot, if any',
            world: {
                redis: restarted,
                snapshot: undefined,
                callers: callers.map((caller) => reconnect(caller, restarted)),
            },
        };
    }

    /**
     * Exemptions: the leases of the former holders may overlap with later ones, so they no longer count as valid, and
     * the waiters notice the free lock only at their next poll. The former holders still renew and release, and the
     * postconditions require that these requests fail.
     */
    #deleteLockKey({ redis, snapshot, callers }: World): Step {
        const isFormerHolder = ({ identity }: Caller): boolean => redis.holders.has(identity.holderId);
        return {
            description: 'the lock key is deleted',
            world: {
                redis: this.#server.stateOf(withoutLockKey(redis.data)),
                snapshot,
                callers: callers.map((caller) => wake(isFormerHolder(caller) ? { ...caller, validFor: 0 } : caller)),
            },
        };
    }
}

/** Changes the status, and forgets what belonged to the previous one. */
function becomes(
    { name, identity, ttl, resumes }: Pick<Caller, 'name' | 'identity' | 'ttl' | 'resumes'>,
    status: Caller['status'],
    { ticket, validFor = 0, sleepsFor = 0, retainsFor = 0 }: Partial<Caller> = {},
): Caller {
    return { name, identity, ttl, resumes, status, ticket, validFor, sleepsFor, retainsFor, mayBeErased: false };
}

function replace(world: World, caller: Caller): World {
    return { ...world, callers: world.callers.map((other) => (other.name === caller.name ? caller : other)) };
}

/** Applies the outcome of a caller's request, and delivers its messages. */
function stepAfter({ after, messages, violation }: Outcome, world: World, caller: Caller, verb: string): Step {
    const callers = world.callers.map((other) =>
        forgetStandby(receive(other.name === caller.name ? caller : other, messages), after),
    );
    return {
        description: `${caller.name} ${verb}`,
        world: { redis: after, snapshot: world.snapshot, callers },
        violation,
    };
}

function receive(caller: Caller, messages: readonly string[]): Caller {
    const { holderId } = caller.identity;
    if (caller.status !== 'waiting' || !messages.some((message) => message.endsWith(holderId))) return caller;
    const isHandedOff = caller.validFor > 0 && messages.some((message) => message.endsWith(` latest ${holderId}`));
    return { ...caller, status: isHandedOff ? 'handedOff' : 'waiting', sleepsFor: 0 };
}

/** The time of a waiter's latest poll matters only while it stands by. Forgetting it makes more states equal. */
function forgetStandby(caller: Caller, { standby }: ServerState): Caller {
    if (caller.status !== 'waiting' || caller.validFor === 0) return caller;
    return standby?.holderId === caller.identity.holderId ? caller : { ...caller, validFor: 0 };
}

/** Stands for the poll that every waiter sends after a while, so the check of wake-ups does not apply until then. */
function wake(caller: Caller): Caller {
    return { ...caller, sleepsFor: 0 };
}

/** Exemption: a waiter that repeats its first poll moves to the end of the queue, which notifies nobody. */
function beforeRequeueing(world: World, { identity }: Caller, ticket: number | undefined): World {
    const isRequeued = ticket === NEW_TICKET && world.redis.waiters.includes(identity.holderId);
    return isRequeued ? { ...world, callers: world.callers.map(wake) } : world;
}

function age(caller: Caller, duration: number): Caller {
    if (caller.validFor + caller.sleepsFor + caller.retainsFor === 0) return caller;
    return {
        ...caller,
        validFor: Math.max(caller.validFor - duration, 0),
        sleepsFor: Math.max(caller.sleepsFor - duration, 0),
        retainsFor: Math.max(caller.retainsFor - duration, 0),
    };
}

/** After a restart, waiters poll and accept no handoff for an earlier poll, and releases are repeated. */
function reconnect(caller: Caller, redis: ServerState): Caller {
    const isNamed = redis.names(caller.identity.holderId);
    if (caller.status === 'waiting') return becomes(caller, 'waiting', { ticket: caller.ticket });
    if (isNamed && caller.status === 'left') return { ...caller, status: 'leaving' };
    if (isNamed && caller.status === 'returned') return { ...caller, status: 'resuming' };
    if (isNamed && caller.status === 'refused') return becomes(caller, 'gone');
    return { ...caller, mayBeErased: caller.validFor > 0 };
}
