import { isContextObject, traceIdOf } from '../../src/context';
import { errorCode } from '../../src/errors';
import { isTransientError, type AcquireOptions, type Lease, type LockContext, type RedisLock } from '../../src/index';
import type { InvariantChecker } from './InvariantChecker';
import type { Claim } from './ReportChecker';
import { MAX_CLOCK_DRIFT, MAX_TTL_MS, type Simulator, type Workload } from './Simulator';
import type { Machine } from './VirtualTime';

export const KEYS = ['a', 'b'];
const TTLS_MS = [200, 500, MAX_TTL_MS];
const OPERATIONS = ['acquire', 'tryAcquire', 'withLock', 'withLock', 'campaign', 'resume', 'ILock', 'ILock'] as const;
/** The share of calls that request all keys, among those that can. */
const MULTI_KEY_SHARE: Record<Workload, number> = {
    mixed: 0.2,
    singleKey: 0,
    multiKey: 0.6,
    jobs: 0,
    privateKeys: 0,
    nested: 0.5,
    deadlocks: 0,
    races: 0,
    saturated: 0.3,
    longHolds: 0,
    brokenKey: 0,
};
/** How often a job is tried while its calls fail. */
const MAX_JOB_ATTEMPTS = 30;
const NESTED_METHODS = ['acquire', 'tryAcquire', 'withLock'] as const;
/** Several times the initial patience of a multi-key call. */
const SATURATING_HOLD_MS = 500;

/** The parameters of one acquiring call. */
interface Request {
    /** A trace id that tells the call's holder ids from all others, or an enclosing lease. */
    readonly context: LockContext;
    readonly keys: string | readonly string[];
    /** How many permits the lock has. */
    readonly limit: number;
    readonly requestedAt: number;
    readonly options: AcquireOptions;
}

/** A critical section that the checker knows about. */
interface Section {
    /** The outer lease and the nested ones. The section relies on the lock while any of them is held. */
    readonly handles: Pick<Lease, 'isHeld'>[];
    finish(): void;
}

/** The workload: a sequence of random operations that use the public API as an application would. */
export class Caller {
    readonly #simulator: Simulator;
    readonly #checker: InvariantChecker;
    readonly #lock: RedisLock;
    readonly #peers: ReadonlyMap<Machine, RedisLock>;
    /** Nested calls that may outlive the call that started them. */
    readonly #nestedCalls: Promise<void>[] = [];
    /** For each heartbeat that this caller has sent, whether it is still on its way. */
    readonly #heartbeats: (() => boolean)[] = [];

    /** @param peers the lock client of each live machine, including this one */
    constructor(
        simulator: Simulator,
        checker: InvariantChecker,
        lock: RedisLock,
        peers: ReadonlyMap<Machine, RedisLock>,
    ) {
        this.#simulator = simulator;
        this.#checker = checker;
        this.#lock = lock;
        this.#peers = peers;
    }

    async run(): Promise<void> {
        const { random, time, workload } = this.#simulator;
        if (workload === 'saturated') {
            const keys = random.chance(MULTI_KEY_SHARE[workload]) ? KEYS : random.pick(KEYS);
            return this.saturate(keys, 1, SATURATING_HOLD_MS);
        }
        for (let round = random.between(1, 4); round > 0; round -= 1) {
            while (!(await this.#completes(this.#runOperation()))) await time.sleep(100);
            await time.sleep(random.between(0, 500));
        }
        await Promise.all(this.#nestedCalls);
        while (this.#heartbeats.some((isPending) => isPending())) await time.sleep(100);
    }

    /** Tries the keys once, and again after each error. Resolves to whether it ever got the lock. */
    async race(keys: readonly string[]): Promise<boolean> {
        let hasWon = false;
        const tryOnce = async (): Promise<void> => {
            await this.#open();
            await this.#holdFor(50, 'tryAcquire', this.#request(keys, 1, {}), () => (hasWon = true));
        };
        while (!(await this.#completes(tryOnce()))) await this.#simulator.time.sleep(100);
        return hasWon;
    }

    /** Takes the same keys back to back, for as long as one of the early multi-key calls has not been served. */
    async saturate(keys: Request['keys'], limit: number, holdMs: number): Promise<void> {
        const { faultsEndAt, time } = this.#simulator;
        do {
            await this.holdOnce(keys, limit, holdMs);
        } while (time.now < faultsEndAt || this.#checker.progress.hasMultiKeyWaitBefore(faultsEndAt));
    }

    /** Waits for the keys without a timeout, and holds them for the given time. It starts over after an error. */
    async holdOnce(keys: Request['keys'], limit: number, holdMs: number): Promise<void> {
        const hold = async (): Promise<void> => {
            await this.#open();
            await this.#holdFor(holdMs, 'withLock', this.#request(keys, limit, { timeout: Infinity }));
        };
        while (!(await this.#completes(hold()))) await this.#simulator.time.sleep(100);
    }

    /** Takes the outer keys, and then the inner key if there is one, and works under them. It never times out. */
    async workOnce(outerKeys: Request['keys'], innerKey: string | undefined, work: () => Promise<void>): Promise<void> {
        await this.#open();
        const hold = (request: Request, callback: (lease: Lease) => Promise<void>): Promise<void> =>
            this.#callWith('withLock', request, async (lease) => {
                const section = this.#beginSection(lease, request);
                await callback(lease);
                section.finish();
            });
        const requestFor = (keys: Request['keys']): Request => this.#request(keys, 1, { timeout: Infinity });
        await hold(requestFor(outerKeys), (lease) =>
            innerKey === undefined ? work() : hold({ ...requestFor(innerKey), context: lease }, work),
        );
    }

    /** Runs a critical section that does nothing but last. */
    #holdFor(
        durationMs: number,
        method: (typeof NESTED_METHODS)[number],
        request: Request,
        onGrant?: () => unknown,
    ): Promise<void> {
        return this.#callWith(method, request, async (lease) => {
            onGrant?.();
            const section = this.#beginSection(lease, request);
            await this.#simulator.time.sleep(durationMs);
            section.finish();
        });
    }

    #request(keys: Request['keys'], limit: number, options: AcquireOptions): Request {
        const { random, time } = this.#simulator;
        const context = `call${random.between(0, 1e9)}`;
        return { context, keys, limit, options: { ...limitOptions(limit), ...options }, requestedAt: time.now };
    }

    /** Reports unexpected errors, and returns false if the operation failed and should be retried. */
    async #completes(operation: Promise<unknown>): Promise<boolean> {
        const requestedAt = this.#simulator.time.now;
        try {
            await operation;
            return true;
        } catch (error) {
            this.#checker.checkError(error, requestedAt);
            return false;
        }
    }

    /** Before a client has ever been open, it rightly takes a redirection for a wrong topology. */
    async #open(): Promise<void> {
        try {
            await this.#lock.open(null);
        } catch (error) {
            if (isTransientError(error) || !(error as Error).message.includes('MOVED')) throw error;
            await this.#simulator.time.sleep(100);
            await this.#open();
        }
    }

    async #runOperation(): Promise<void> {
        const { limits, random, time } = this.#simulator;
        await this.#open();
        const method = this.#randomOperation();
        const request = this.#randomRequest(random.pick(limits));
        time.trace(time.machine?.name, method, request.keys, JSON.stringify(request.options));
        if (method === 'campaign') return this.#withClaim(request, () => this.#campaign(request));
        if (method === 'reuse') return this.#reusePrivateKey(request.limit);
        if (method === 'edit') return this.#edit();
        if (method === 'resume') return this.#handOver();
        if (method === 'ILock') {
            // Every operation has its own context object, but they all share one trace id.
            const ownContext = { get: (name: string) => (name === 'trace_id' ? 'request' : undefined) };
            const context: LockContext = random.pick([null, 'request', ownContext, ownContext]);
            const options = { timeout: request.options.timeout };
            const plainRequest = { ...request, context, keys: random.pick(KEYS), limit: 1, options };
            return this.#withClaim(plainRequest, (claim) => this.#useILock(plainRequest, claim));
        }
        return this.#callWith(method, request, (lease) => this.#criticalSection(lease, request));
    }

    #randomOperation(): (typeof OPERATIONS)[number] | 'reuse' | 'edit' {
        const { random, servers, workload } = this.#simulator;
        const canResume = servers.length === 1;
        if (workload === 'privateKeys' && random.chance(0.7)) return 'reuse';
        if (this.#simulator.hasHeartbeats && random.chance(0.15)) return 'edit';
        if (workload === 'jobs' && canResume && random.chance(0.6)) return 'resume';
        return random.pick(OPERATIONS.filter((name) => name !== 'resume' || canResume));
    }

    #randomRequest(limit: number): Request {
        const { faultLevel, hasWeights, random, time, workload } = this.#simulator;
        const controller = new AbortController();
        if (random.chance(0.1)) time.after(random.between(0, 2000), () => controller.abort());
        const ttl = random.pick(TTLS_MS);
        const options = {
            timeout: random.pick([Infinity, Infinity, Infinity, Infinity, 0, random.between(1, 1000)]),
            maxWaiters: random.chance(0.1) ? random.between(1, 3) : Infinity,
            ttl,
            renewDeadline: this.#randomRenewDeadline(ttl),
            autoRenew: faultLevel === 'none' || random.chance(0.7),
            minHoldTime: random.chance(0.2) ? random.between(1, 1000) : 0,
            owner: random.pick([undefined, 'owner']),
            signal: controller.signal,
            weight: hasWeights ? random.between(1, limit) : undefined,
        };
        const keys = random.chance(MULTI_KEY_SHARE[workload]) ? KEYS : random.pick(KEYS);
        return this.#request(keys, limit, options);
    }

    #randomRenewDeadline(ttl: number): number | undefined {
        const { random } = this.#simulator;
        return random.chance(0.25) ? random.between(Math.floor(ttl / 3) + 1, ttl - 1) : undefined;
    }

    /** Runs the callback under a lock that it takes with the given method. */
    #callWith(
        method: (typeof NESTED_METHODS)[number],
        request: Request,
        callback: (lease: Lease) => Promise<void>,
    ): Promise<void> {
        const { context, keys, options } = request;
        return this.#withClaim(request, async (claim) => {
            if (method === 'withLock') return this.#callWithLock(request, callback);
            const lease = await this.#waitFor(request, this.#lock[method](context, keys, options));
            if (lease === null) return this.#checker.reports.checkContention(claim);
            await callback(lease);
            await this.#release(lease);
        });
    }

    async #callWithLock(request: Request, callback: (lease: Lease) => Promise<void>): Promise<void> {
        const { context, keys, options } = request;
        const endWait = this.#beginWait(request);
        let leaseHeldToTheEnd: Lease | undefined;
        try {
            await this.#lock.withLock(context, keys, options, async (lease) => {
                endWait();
                await callback(lease);
                if (lease.isHeld()) leaseHeldToTheEnd = lease;
            });
        } catch (error) {
            const isLost = errorCode(error) === 'LOCK_LOST';
            if (isLost && leaseHeldToTheEnd !== undefined) this.#checker.reports.checkLoss(leaseHeldToTheEnd);
            throw error;
        } finally {
            endWait();
        }
    }

    #beginWait({ context, keys, limit, options: { weight = 1 } }: Request): () => void {
        return this.#checker.progress.beginWait([keys].flat(), limit, weight, traceIdOf(context));
    }

    #waitFor<T>(request: Request, acquiring: Promise<T>): Promise<T> {
        return acquiring.finally(this.#beginWait(request));
    }

    async #release(lease: Lease): Promise<void> {
        const wasHeld = lease.isHeld();
        if (!(await lease.release()) && wasHeld) this.#checker.reports.checkLoss(lease);
    }

    /** Runs a call under a claim. A timeout or an abort that the request has asked for counts as a regular end. */
    #withClaim({ context, keys, options, requestedAt }: Request, call: (claim: Claim) => Promise<void>): Promise<void> {
        const { reports } = this.#checker;
        const { maxWaiters = Infinity, signal, timeout = Infinity } = options;
        const terms = {
            keys: [keys].flat(),
            traceId: traceIdOf(context),
            owner: options.owner,
            isResumption: false,
            requestedAt,
        };
        const mayTimeOut = (): boolean =>
            maxWaiters < Infinity || this.#simulator.time.now >= requestedAt + timeout * (1 - MAX_CLOCK_DRIFT);
        return reports.withClaim(terms, (claim) =>
            call(claim).catch((error: unknown) => {
                const code = errorCode(error);
                if (code === 'LOCK_TIMEOUT' && mayTimeOut()) reports.checkContention(claim);
                else if (code !== 'LOCK_ABORTED' || !signal?.aborted) throw error;
            }),
        );
    }

    async #campaign(request: Request): Promise<void> {
        const { random, time } = this.#simulator;
        const {
            limit,
            options: { owner, renewDeadline, signal, ttl, weight },
        } = request;
        const options = { ...limitOptions(limit), owner, renewDeadline, signal, ttl, weight };
        let { requestedAt } = request;
        let endWait = this.#beginWait(request);
        let hasLeft = false;
        const resignLater = (): void =>
            void time.after(random.between(0, 2000), () => {
                hasLeft = true;
                void election.resign();
            });
        // A candidate that stays until it is elected shows whether the election outlasts the faults.
        const staysUntilElected = random.chance(0.3);
        const election = this.#lock.campaign(request.context, request.keys, options, async (lease) => {
            endWait();
            if (staysUntilElected) resignLater();
            // A leader has a renew deadline by default.
            const terms = { ...options, renewDeadline: renewDeadline ?? (lease.ttl * 2) / 3 };
            const section = this.#beginSection(lease, { ...request, options: terms, requestedAt });
            const endTerm = (): void => {
                section.finish();
                // The wait for the next term starts when this one ends.
                requestedAt = time.now;
                endWait = this.#beginWait(request);
            };
            if (random.chance(0.7)) return endTerm;
            await time.sleep(random.between(0, 200));
            endTerm();
            hasLeft = true;
            await this.#release(lease);
            return undefined;
        });
        if (!staysUntilElected) resignLater();
        await election.done.catch(() => undefined);
        endWait();
        const wasClosed = (time.machine?.closedAt ?? 0) >= request.requestedAt || !this.#lock.isOpen();
        if (!hasLeft && !signal?.aborted && !wasClosed) {
            this.#checker.reportViolation(
                `a live candidate left the election for lock ${[request.keys].flat().join()}`,
            );
        }
    }

    /** Locks a key that no other caller uses, twice in a row. Only the caller's own earlier calls can be in its way. */
    async #reusePrivateKey(limit: number): Promise<void> {
        const { random, time } = this.#simulator;
        const keys = `private${random.next()}`;
        const tryOnce = (): Promise<void> =>
            this.#holdFor(random.between(0, 200), 'tryAcquire', this.#request(keys, limit, {}));
        for (let round = 0; round < 2; round += 1) {
            while (!(await this.#completes(tryOnce()))) {
                if (!this.#lock.isOpen()) return;
                await time.sleep(100);
            }
        }
    }

    /** Keeps a lock beyond the end of its lease with heartbeats, as an editor does, and then releases it by its owner. */
    #edit(): Promise<void> {
        const { random, time } = this.#simulator;
        const [key, owner, ttl] = [random.pick(KEYS), `editor${random.next()}`, random.pick([200, 500])];
        const request = this.#request(key, 1, { owner, autoRenew: false, timeout: Infinity, ttl });
        return this.#withClaim(request, async () => {
            const lease = await this.#waitFor(request, this.#lock.acquire(request.context, key, request.options));
            const section = this.#beginSection(lease, request);
            let renewedUntil = 0;
            section.handles.push({ isHeld: () => time.now < renewedUntil });
            for (let count = random.between(1, 4); count > 0; count -= 1) {
                this.#sendHeartbeat(key, owner, 0, (until) => (renewedUntil = Math.max(renewedUntil, until)));
                await time.sleep(random.between(0, 300));
            }
            section.finish();
            this.#checker.reports.dispossess(lease.holderId);
            this.#checker.ledger.forcedHolderIds.add(lease.holderId);
            const release = (): Promise<boolean> =>
                this.#open().then(() => this.#lock.forceRelease(null, key, { owner }));
            while (!(await this.#completes(release()))) await time.sleep(100);
        });
    }

    /**
     * Renews a lock by its owner, on a random machine.
     * @param onRenewed receives the time until which the lock is now promised to last
     */
    #sendHeartbeat(key: string, owner: string, delayMs: number, onRenewed?: (until: number) => unknown): void {
        const { random, time } = this.#simulator;
        const renew = async (lock: RedisLock): Promise<void> => {
            const renewal = { key, owner, ttl: random.pick(TTLS_MS), requestedAt: time.now };
            if (!(await lock.renew(null, key, owner, renewal.ttl))) return this.#checker.renewals.checkRefusal(renewal);
            this.#checker.renewals.checkSuccess(renewal);
            onRenewed?.(renewal.requestedAt + renewal.ttl);
        };
        this.#heartbeats.push(this.#deliver(renew, delayMs));
    }

    /** Takes a lock for a job, and delivers that job twice. At most one delivery may resume the lock. */
    #handOver(): Promise<void> {
        const { random } = this.#simulator;
        const key = random.pick(KEYS);
        const options = {
            owner: `job${random.next()}`,
            autoRenew: false,
            timeout: Infinity,
            ttl: random.pick(TTLS_MS),
        };
        const request = this.#request(key, 1, options);
        return this.#withClaim(request, async () => {
            const original = await this.#waitFor(request, this.#lock.acquire(request.context, key, options));
            await this.#deliverTwice(original, options.owner, request);
        });
    }

    async #deliverTwice(original: Lease, owner: string, request: Request): Promise<void> {
        const { faultLevel, random, time } = this.#simulator;
        const { reports } = this.#checker;
        const { key } = original;
        const section = this.#beginSection(original, request);
        // From here on, the jobs are responsible for the lock.
        section.handles.length = 0;
        reports.dispossess(original.holderId);
        let resumeCount = 0;
        const traceId = `job-of-${traceIdOf(request.context)}`;
        const runJob = (lock: RedisLock): Promise<void> =>
            reports.withClaim(
                { keys: [key], traceId, owner, isResumption: true, requestedAt: time.now },
                async (claim) => {
                    const ttl = random.pick(TTLS_MS);
                    const options = { ttl, renewDeadline: this.#randomRenewDeadline(ttl) };
                    const lease = await lock.resume(traceId, key, owner, options);
                    if (lease === null) {
                        if (resumeCount === 0) reports.checkRefusedResume(claim, original);
                        return;
                    }
                    resumeCount += 1;
                    if (resumeCount > 1) reports.checkSecondResume(key, owner);
                    await this.#criticalSection(lease, { ...request, options });
                    await this.#release(lease);
                },
            );
        const deliveries = [this.#deliver(runJob), this.#deliver(runJob)];
        // Awaiting a promise of another machine would continue this code on that machine.
        while (resumeCount === 0 && deliveries.some((isPending) => isPending())) await time.sleep(20);
        if (faultLevel === 'none' && resumeCount === 0) this.#checker.reportViolation(`lock ${key} was not resumed`);
        section.finish();
        // If the lock has been resumed, this must not affect it.
        await original.release();
        while (deliveries.some((isPending) => isPending())) await time.sleep(100);
    }

    /**
     * Starts a job on a random machine, which retries it after an error.
     * @returns a function that tells whether it is still running
     */
    #deliver(job: (lock: RedisLock) => Promise<void>, delayMs = 0): () => boolean {
        const { random, time } = this.#simulator;
        const openPeers = [...this.#peers].filter(([, lock]) => lock.isOpen());
        if (openPeers.length === 0) return () => false;
        const [machine, lock] = random.pick(openPeers);
        let isDone = false;
        const work = async (): Promise<void> => {
            for (let attempt = 0; attempt < MAX_JOB_ATTEMPTS && lock.isOpen(); attempt += 1) {
                if (await this.#completes(job(lock))) return;
                await time.sleep(random.pick([1, 100]));
            }
        };
        const start = (): void => void work().then(() => (isDone = true));
        time.after(delayMs + random.pick([0, random.between(0, 100)]), start, machine);
        return () => !isDone && !machine.isDead;
    }

    #beginSection(lease: Lease, { limit, options, requestedAt }: Request): Section {
        const { hasHeartbeats, random } = this.#simulator;
        const { autoRenew = true, minHoldTime = 0, owner, renewDeadline, weight = 1 } = options;
        // Whatever the kind of lock, these meet its holder at work, its release, or the holders that follow.
        if (hasHeartbeats && owner !== undefined) {
            for (const delayMs of [0, random.between(0, 400)]) this.#sendHeartbeat(lease.key, owner, delayMs);
        }
        this.#checker.reports.watch(lease, minHoldTime);
        const handles: Section['handles'] = [lease];
        const isHeld = (): boolean => handles.some((handle) => handle.isHeld());
        const grant = { limit, weight, requestedAt, minHoldTime, isHeld, lease, autoRenew, renewDeadline };
        const finishers = lease.keys.map((key) =>
            this.#checker.recordGrant({ ...grant, key, fencingToken: lease.fencingTokenFor(key) }),
        );
        const finish = (): void => {
            for (const finishKey of finishers) finishKey();
        };
        return { handles, finish };
    }

    async #criticalSection(lease: Lease, request: Request): Promise<void> {
        const { random, time } = this.#simulator;
        const section = this.#beginSection(lease, request);
        // A fencing token that fails to increase is only detectable if the next grant follows closely.
        const maxPauseMs = random.pick([0, 200]);
        await time.sleep(random.between(0, maxPauseMs));
        // If the renewal fails, the previous deadline still applies.
        if (random.chance(0.2)) await this.#completes(lease.renew(random.pick(TTLS_MS)));
        // Only the client that issued a lease recognizes it, and a resumed one may come from another machine.
        const canNest = time.machine !== null && this.#peers.get(time.machine) === this.#lock;
        const nestedCall =
            canNest && random.chance(this.#simulator.workload === 'nested' ? 0.8 : 0.3)
                ? this.#completes(
                      this.#checker.reports.keepInUse(lease, this.#callNested(lease, request.limit, section)),
                  )
                : undefined;
        if (random.chance(0.5)) await nestedCall;
        if (request.options.autoRenew === false && random.chance(0.3) && !lease.signal.aborted) {
            await new Promise((resolve) => lease.signal.addEventListener('abort', resolve));
        }
        await time.sleep(random.between(0, maxPauseMs));
        // This renewal is still in flight when the caller releases, so it may find the lease ended.
        if (random.chance(0.3)) void this.#completes(lease.renew(MAX_TTL_MS).catch(ignoreLoss));
        if (nestedCall === undefined) section.finish();
        else this.#nestedCalls.push(nestedCall.then(() => section.finish()));
    }

    /** Acquires the same key or another one, with the lease as the context. */
    async #callNested(outer: Lease, limit: number, outerSection: Section): Promise<void> {
        const { faultLevel, random, time } = this.#simulator;
        const key = random.pick(KEYS);
        const isReentrant = outer.keys.includes(key);
        const wasHeld = outer.isHeld();
        if (isReentrant && wasHeld && limit === 1 && random.chance(0.3)) {
            return this.#reenterILock(outer, key, outerSection);
        }
        // Callers that nest in one order cannot deadlock, even if it is not that of a multi-key call. Others must time out.
        const timeout = key === 'a' && random.chance(0.7) ? Infinity : 300;
        const request = { ...this.#request(key, limit, { timeout }), context: outer };
        await this.#callWith(random.pick(NESTED_METHODS), request, async (nested) => {
            if (isReentrant && !wasHeld) this.#checker.reportViolation(`a lost lease re-entered lock ${key}`);
            if (isReentrant !== (nested.holderId === outer.holderId)) {
                this.#checker.reportViolation(`a nested call did not share the grant of lock ${key}`);
            }
            if (isReentrant) {
                this.#checker.reports.watch(nested);
                outerSection.handles.push(nested);
            }
            const section = isReentrant ? undefined : this.#beginSection(nested, request);
            await time.sleep(random.between(0, 200));
            if (faultLevel === 'none' && !nested.isHeld()) {
                this.#checker.reportViolation(`lock ${key} was released during a nested call`);
            }
            section?.finish();
        });
    }

    async #reenterILock(outer: Lease, key: string, outerSection: Section): Promise<void> {
        const { faultLevel, isDisruptive, random, time } = this.#simulator;
        let isHeld = await this.#lock.tryAcquireLock(outer, key, MAX_TTL_MS);
        if (!isHeld) this.#checker.reportViolation('a reentrant tryAcquireLock failed');
        outerSection.handles.push({ isHeld: () => isHeld && !isDisruptive });
        // The nested hold keeps other callers waiting.
        await time.sleep(random.between(0, faultLevel === 'none' ? 200 : 1000));
        isHeld = false;
        await this.#lock.releaseLock(outer, key);
    }

    /** Uses the methods of the toolkit's `ILock` interface. */
    async #useILock(request: Request, claim: Claim): Promise<void> {
        const { isDisruptive, random, time } = this.#simulator;
        const [key = ''] = claim.keys;
        const { context, options, requestedAt } = request;
        let isAcquired = false;
        try {
            const acquiring = random.chance(0.5)
                ? this.#lock.tryAcquireLock(context, key, MAX_TTL_MS)
                : this.#lock.acquireLock(context, key, MAX_TTL_MS, options.timeout).then(() => true);
            isAcquired = await this.#waitFor(request, acquiring);
            if (!isAcquired) return this.#checker.reports.checkContention(claim);
            // If the reply can be arbitrarily old, the caller can only count the TTL from the start of its call.
            const isHeld = (): boolean => !isDisruptive || time.now < requestedAt + MAX_TTL_MS;
            const finish = this.#checker.recordGrant({ key, limit: 1, requestedAt, isHeld });
            await time.sleep(random.between(0, 200));
            finish();
        } finally {
            // After a failure, releasing with a shared context could free the lock of another caller.
            if (isAcquired || isContextObject(context)) await this.#lock.releaseLock(context, key);
        }
    }
}

function ignoreLoss(error: unknown): void {
    if (errorCode(error) !== 'LOCK_LOST') throw error;
}

function limitOptions(limit: number): Pick<AcquireOptions, 'mode' | 'permits'> {
    if (limit === 1) return {};
    return limit === Infinity ? { mode: 'shared' } : { permits: limit };
}
