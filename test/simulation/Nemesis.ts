import type { RedisLock } from '../../src/index';
import { parseHolderId } from '../../src/store/holderId';
import { scriptKeysFor } from '../../src/store/redis/auxiliaryKeys';
import { CHANNEL_PREFIX } from '../../src/store/redis/scripts';
import { KEYS } from './Caller';
import type { Snapshot } from './FakeRedis';
import type { FakeServer, ScriptCall } from './FakeServer';
import type { InvariantChecker } from './InvariantChecker';
import type { Tenure } from './Ledger';
import type { Reply } from './lua';
import type { Simulator } from './Simulator';
import type { Machine } from './VirtualTime';

/** The randomly chosen subjects of a fault. Each fault uses only some of them. */
interface Target {
    readonly machine: Machine;
    readonly lock: RedisLock;
    readonly server: FakeServer;
    readonly key: string;
}

type Faults = Record<string, (target: Target) => unknown>;

const TRANSIENT_REPLIES = ['ERR internal error', 'LOADING Redis is loading', 'MOVED 1 server9:6379'];

/** Injects random faults into a simulation. */
export class Nemesis {
    readonly #simulator: Simulator;
    readonly #checker: InvariantChecker;
    readonly #locks: Map<Machine, RedisLock>;
    readonly #startMachine: () => void;

    /**
     * @param locks the lock client of each live machine
     * @param startMachine starts the replacement for a crashed machine
     */
    constructor(
        simulator: Simulator,
        checker: InvariantChecker,
        locks: Map<Machine, RedisLock>,
        startMachine: () => void,
    ) {
        this.#simulator = simulator;
        this.#checker = checker;
        this.#locks = locks;
        this.#startMachine = startMachine;
    }

    injectFault(): void {
        const { random, servers, time } = this.#simulator;
        const [machine, lock] = random.pick([...this.#locks]);
        const target = { machine, lock, server: random.pick(servers), key: random.pick(KEYS) };
        const [name, inject] = random.pick(Object.entries(this.#applicableFaults()));
        time.trace('fault', name, machine.name, target.server.machine.name, target.key);
        inject(target);
    }

    /** Schedules the only failover. The guarantee does not cover a second one before the replica is back in sync. */
    planFailover(windowMs: number): void {
        const { random, servers, time } = this.#simulator;
        const primary = random.pick(servers);
        if (random.chance(0.5)) primary.redis.call('config', 'resetstat');
        if (random.chance(0.5)) {
            const failOverAt = random.between(10, windowMs);
            const lagsFrom = failOverAt - random.pick([0, random.between(0, 500)]);
            const lag = (): void => {
                primary.link?.delay(windowMs);
                primary.machine.disturb(time.now + windowMs);
            };
            time.after(lagsFrom, lag, null);
            time.after(failOverAt, () => this.#failOver(primary), null);
            return;
        }
        // The worst moment: the replica misses a grant, and its client continues only after the failover.
        const scripts = random.pick([['ACQUIRE', 'TRANSFER'], ['ACQUIRE', 'TRANSFER'], ['RELEASE']]);
        primary.afterScript.add(({ key, script, socket }, reply) => {
            // A release counts if it has passed the lock to a waiter.
            const isHeld = isGrant(reply) && primary.redis.call('exists', key) === 1;
            if (!scripts.includes(script) || !isHeld || random.chance(0.5)) return false;
            socket.delay('replies', random.between(0, 50));
            time.after(0, () => this.#failOver(primary), null);
            return true;
        });
    }

    #applicableFaults(): Faults {
        const { faultLevel, gracePeriodMs, servers } = this.#simulator;
        if (faultLevel === 'mild') return this.#mildFaults;
        // There is no downtime, so that every renewing holder can reclaim its lock in time.
        if (faultLevel === 'restarts') return { restart: ({ server }) => this.#restart(server, 0) };
        const networkFaults = { ...this.#networkFaults };
        // Only the holder of a standalone server's lock can reclaim it.
        if (servers.length === 1 && gracePeriodMs > 0 && this.#simulator.workload === 'multiKey') {
            networkFaults['restartAfterLateGrant'] = ({ server }) => this.#restartAfterLateGrant(server);
        }
        if (servers.length === 1) Object.assign(networkFaults, this.#standbyFaults);
        // A split vote is rare, so the simulations that can have one concentrate on it.
        if (servers.length > 1 && this.#simulator.workload === 'races' && this.#simulator.random.chance(0.5)) {
            return { delayRefusal: () => this.#delayCoordinatorsRefusal() };
        }
        if (faultLevel === 'network') return networkFaults;
        if (faultLevel === 'failover') return { ...this.#networkFaults, ...this.#replicationFaults };
        const faults = { ...this.#mildFaults, ...networkFaults, ...this.#severeFaults };
        // Redlock assumes that a node keeps its keys for as long as it runs.
        if (servers.length === 1) faults['deleteKey'] = ({ key, server }) => this.#deleteKey(server, key);
        // Other libraries observe neither a grace period nor the Redlock algorithm.
        if (gracePeriodMs === 0) faults['foreignLock'] = ({ key, server }) => this.#holdForeignLock(server, key);
        return faults;
    }

    readonly #mildFaults: Faults = {
        crash: ({ machine }) => {
            this.#simulator.crash(machine);
            this.#locks.delete(machine);
            this.#startMachine();
        },
        // The callers open the client again.
        close: ({ lock, machine }) => this.#simulator.time.after(0, () => void this.#close(lock, machine), machine),
        forceRelease: ({ key, lock, machine }) =>
            this.#simulator.time.after(0, () => void this.#forceRelease(lock, key), machine),
        dropRelease: ({ server }) => this.#dropNextRelease(server),
        flushScripts: ({ server }) => server.redis.call('script', 'flush'),
        delayBriefly: ({ machine }) => this.#simulator.delay(machine, 'replies', 50),
    };

    readonly #networkFaults: Faults = {
        delay: ({ machine }) =>
            this.#simulator.delay(machine, this.#simulator.random.pick(['requests', 'replies']), 1500),
        partition: ({ machine }) => this.#simulator.partition(machine),
        cutOff: ({ machine }) => this.#simulator.cutOff(machine),
        dropPackets: ({ server }) => this.#dropPacketsAfterRelease(server),
        failScripts: ({ server }) =>
            this.#simulator.failScripts(server, this.#simulator.random.pick(TRANSIENT_REPLIES)),
        loseRequest: ({ server }) => server.beforeScript.add(this.#cutOffAt(['RELEASE', 'RELEASE', 'TRANSFER'])),
        loseReply: ({ server }) =>
            server.afterScript.add(this.#cutOffAt(['ACQUIRE', 'RELEASE', 'TRANSFER', 'TRANSFER'])),
    };

    readonly #standbyFaults: Faults = {
        delayHandoff: ({ server }) =>
            this.#onStandby(
                server,
                ({ socket: { machine } }) => machine && this.#simulator.delay(machine, 'replies', 300),
            ),
        dropPollConnection: ({ server }) => this.#onStandby(server, ({ socket }) => socket.reset()),
        forgeHandoff: ({ server }) =>
            this.#onStandby(server, ({ args: [holderId] }, channel) =>
                server.redis.call(
                    'publish',
                    channel,
                    `${Math.floor(this.#simulator.time.now * 1000)} nonce0 ${holderId}`,
                ),
            ),
        relaySubscriber: ({ server }) =>
            this.#onStandby(server, (_poll, channel) => {
                server.redis.relayedChannels.add(channel);
                server.machine.disturb(this.#simulator.time.now + 500);
                this.#simulator.time.after(500, () => server.redis.relayedChannels.delete(channel), null);
            }),
    };

    readonly #replicationFaults: Faults = {
        lagReplica: ({ server }) => {
            const lagMs = this.#simulator.random.between(10, 1000);
            server.link?.delay(lagMs);
            server.machine.disturb(this.#simulator.time.now + lagMs);
        },
        resetStats: ({ server }) => server.redis.call('config', 'resetstat'),
    };

    readonly #severeFaults: Faults = {
        pause: ({ machine }) => this.#simulator.pause(machine),
        disruptClock: ({ machine }) => this.#simulator.disruptClock(machine),
        pauseServer: ({ server }) => this.#simulator.pause(server.machine),
        restartServers: () => this.#restartServers(),
        deleteQueue: ({ key, server }) => {
            server.redis.call('del', scriptKeysFor(key)[1]);
            server.machine.disturb(this.#simulator.time.now);
        },
    };

    async #close(lock: RedisLock, machine: Machine): Promise<void> {
        machine.closedAt = this.#simulator.time.now;
        await lock.close(null);
        // Nested calls are admitted until the client has drained.
        machine.closedAt = this.#simulator.time.now;
    }

    #dropNextRelease(server: FakeServer): void {
        server.beforeScript.add(({ script, socket }) => {
            if (script === 'RELEASE') socket.reset();
            return script === 'RELEASE';
        });
    }

    /** The next request of a client is retransmitted only after the client has given up its connection. */
    #dropPacketsAfterRelease(server: FakeServer): void {
        const { commandTimeoutMs, random, time } = this.#simulator;
        server.afterScript.add(({ script, socket }) => {
            if (script !== 'RELEASE') return false;
            time.trace('fault strikes', socket.machine?.name, 'after', script);
            socket.delay('requests', 1.25 * commandTimeoutMs + random.between(0, 2000));
            return true;
        });
    }

    /** A Redlock try that the coordinator refuses learns of it late, and meanwhile keeps the votes of the other nodes. */
    #delayCoordinatorsRefusal(): void {
        const { random, servers, time } = this.#simulator;
        const [coordinator, ...others] = servers;
        coordinator?.afterScript.add(({ args: [holderId], key, script, socket }, reply) => {
            const votes = others.filter(({ redis }) => redis.call('get', key) === holderId).length;
            if (script !== 'ACQUIRE' || isGrant(reply) || votes < servers.length / 2) return false;
            time.trace('fault strikes', socket.machine?.name, 'at', script, key);
            socket.delay('replies', random.between(0, this.#simulator.commandTimeoutMs));
            return true;
        });
    }

    /** Strikes just after the next waiter that stands by for a handoff has received the reply to its poll. */
    #onStandby(server: FakeServer, strike: (poll: ScriptCall, channel: string) => unknown): void {
        server.afterScript.add((call, reply) => {
            const [holderId = '', , , nonce] = call.args;
            const isFirstWaiter = Array.isArray(reply) && reply[0] === 'contended' && reply[2] === 0;
            if (call.script !== 'ACQUIRE' || !nonce || !isFirstWaiter) return false;
            const channel = CHANNEL_PREFIX + parseHolderId(holderId)?.clientId;
            this.#simulator.time.trace('fault strikes', call.socket.machine?.name, 'in standby for', call.key);
            this.#simulator.time.after(2, () => void strike(call, channel), null);
            return true;
        });
    }

    /** Returns an ambush that cuts off the next client that sends a script, which is chosen from the given ones. */
    #cutOffAt(scripts: readonly string[]): (call: ScriptCall) => boolean {
        const awaitedScript = this.#simulator.random.pick(scripts);
        return ({ key, script, socket: { machine } }) => {
            if (script !== awaitedScript || machine === null || isProbeKey(key)) return false;
            this.#simulator.time.trace('fault strikes', machine.name, 'at', script, key);
            this.#simulator.cutOff(machine);
            return true;
        };
    }

    /**
     * Delays the grant of a further key to a multi-key call, which meanwhile renews only its earlier keys. Then the
     * requests of its client stall until that key has expired and the server has restarted, which lets it reclaim both.
     */
    #restartAfterLateGrant(server: FakeServer): void {
        const { random, time } = this.#simulator;
        const { ledger } = this.#checker;
        server.afterScript.add(({ args: [holderId], key, script, socket }, reply) => {
            if (script !== 'ACQUIRE' || !isGrant(reply)) return false;
            // Keys that are requested together are granted within one round trip.
            const hasWaited = (tenure: Tenure): boolean =>
                tenure.holderId === holderId && tenure.startedAt < time.now - 5;
            if (!KEYS.some((other) => other !== key && ledger.tenures(server, other).some(hasWaited))) return false;
            time.trace('fault strikes', socket.machine?.name, 'at', script, key);
            const ttl = Number(server.redis.call('pttl', key));
            const delayMs = ttl * (0.3 + 0.3 * random.next());
            socket.delay('replies', delayMs);
            time.after(delayMs - 1, () => socket.delay('requests', ttl), null);
            time.after(ttl + random.between(1, 10), () => this.#restart(server, 0), null);
            return true;
        });
    }

    #failOver(primary: FakeServer): void {
        const { random, replicas, time } = this.#simulator;
        const kind = random.pick(['crash', 'splitBrain', 'planned'] as const);
        const demotionDelayMs = kind === 'planned' ? 0 : random.between(0, 3000);
        time.trace('fault failOver', kind, demotionDelayMs);
        this.#simulator.failOver(primary, kind, demotionDelayMs);
        if (replicas > 0) return;
        // Without options.replicas, leases can overlap with those of the deposed primary for as long as it grants any.
        if (kind !== 'splitBrain') return this.#checker.revokeGrants();
        this.#checker.beginRevocation();
        time.after(demotionDelayMs, () => this.#checker.revokeGrants(), null);
    }

    #deleteKey(server: FakeServer, key: string): void {
        server.redis.call('del', key);
        server.machine.disturb(this.#simulator.time.now);
        this.#checker.ledger.onDataReplaced(server);
        this.#checker.revokeGrantsOf(key);
    }

    /** Restarts all servers, together or one after another, with no data or with a stale snapshot. */
    #restartServers(): void {
        const { random, servers, time } = this.#simulator;
        const intervalMs = random.pick([0, 1500, 4000, 60_000]);
        for (const [index, server] of servers.entries()) {
            const snapshot = random.chance(0.3) ? server.redis.snapshot() : undefined;
            const restart = (): void => this.#restart(server, random.pick([0, 500]), snapshot);
            time.after(index * intervalMs + random.between(0, 500), restart, null);
        }
    }

    #restart(server: FakeServer, downtimeMs: number, snapshot?: Snapshot): void {
        if (server.machine.isOffline) return;
        this.#simulator.time.trace(
            server.machine.name,
            'restarts',
            snapshot === undefined ? 'empty' : 'from a snapshot',
        );
        this.#simulator.restart(server, downtimeMs, snapshot);
        this.#checker.recordRestart(downtimeMs);
    }

    async #forceRelease(lock: RedisLock, key: string): Promise<void> {
        const requestedAt = this.#simulator.time.now;
        const wasOpen = lock.isOpen();
        try {
            const [holder] = (await lock.inspect(null, key)).holders;
            if (holder === undefined || holder.foreign) return;
            this.#checker.recordForcedRelease(key, holder.holderId);
            await lock.forceRelease(null, key, { holderId: holder.holderId });
        } catch (error) {
            // The fault can come before a caller has opened the client. That caller checks the errors of `open`.
            if (wasOpen) this.#checker.checkError(error, requestedAt);
        }
    }

    /** Acts as another lock library, which acquires with SET NX and releases with compare-and-delete. */
    async #holdForeignLock(server: FakeServer, key: string): Promise<void> {
        const { machine, redis } = server;
        const { random, time } = this.#simulator;
        const ttl = random.between(100, 2000);
        const token = `foreign${random.next()}`;
        while (machine.isOffline || redis.call('set', key, token, 'px', String(ttl), 'nx') === null) {
            await time.sleep(50);
        }
        this.#checker.ledger.update(server, key);
        const validUntil = time.now + ttl * 0.99;
        const finish = this.#checker.recordGrant({
            key,
            limit: 1,
            fencingToken: time.now * 1000,
            requestedAt: time.now,
            isHeld: () => time.now < validUntil,
        });
        await time.sleep(random.between(0, 2000));
        finish();
        if (redis.call('get', key) === token) redis.call('del', key);
        this.#checker.ledger.update(server, key);
    }
}

/** Whether the reply of ACQUIRE or TRANSFER is a fencing token. */
function isGrant(reply: Reply): boolean {
    return typeof reply === 'number' && reply > 0;
}

/** A client runs scripts on these keys to test a new connection. */
function isProbeKey(key: string): boolean {
    return key.startsWith('redis-lock:');
}
