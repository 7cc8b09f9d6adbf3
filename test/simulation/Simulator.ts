import crypto from 'node:crypto';
import net from 'node:net';
import os from 'node:os';
import { Random } from '../support/Random';
import type { Snapshot } from './FakeRedis';
import { FakeServer, type ServerObserver } from './FakeServer';
import { FakeSocket } from './FakeSocket';
import { ReplicationLink } from './ReplicationLink';
import { Machine, VirtualTime } from './VirtualTime';

/** The longest TTL in a simulation, and the grace period if there is one. */
export const MAX_TTL_MS = 3000;

/** Faults begin during this period after the start. */
export const FAULT_WINDOW_MS = 3000;

/** After a fault, a client reconnects within 1 s, and retries its releases 200 ms later. */
export const RELEASE_RECOVERY_MS = 1500;

/** A client begins to reconnect at most this long after a fault. */
const MAX_RECONNECT_DELAY_MS = 1000;

/** A new connection is ready after a few round trips. */
const HANDSHAKE_MS = 20;

/**
 * After a fault, a waiter polls within 2 s, plus 10 ms for each position in the queue. Until that poll, the waiter may
 * not know that its turn has come, for one of these reasons:
 *
 * - The fault has lost its notification.
 * - A late request, or the undoing of a `resume`, has given it the lock. Neither sends a notification.
 * - The waiter ahead of it had to resend its request, and has thereby moved to the end of the queue.
 */
export const WAIT_RECOVERY_MS = 2500;

/** The guarantees assume that clocks drift by less than this. */
export const MAX_CLOCK_DRIFT = 0.01;

/** How long a client holds off after a restart without a grace period. */
const RESTART_HOLD_OFF_MS = 2000;

/**
 * Which faults a simulation injects. Safety is checked throughout, and progress whenever the faults have healed.
 *
 * - `mild`: faults that never cost a live holder its lock.
 * - `restarts`: a standalone server with a grace period loses its data.
 * - `network`: messages are delayed or lost, and clients are cut off for a moment, or scripts fail.
 * - `failover`: the same, while a primary's replica lags and is promoted once.
 * - `severe`: every fault.
 */
export type FaultLevel = 'none' | 'mild' | 'restarts' | 'network' | 'failover' | 'severe';

/**
 * What the callers of a simulation mostly do. A rare combination is likelier if some simulations concentrate on it.
 *
 * - `mixed`: every operation.
 * - `singleKey`: no multi-key calls.
 * - `multiKey`: multi-key calls.
 * - `jobs`: locks are handed to workers, which resume them.
 * - `privateKeys`: keys that have only one user.
 * - `nested`: calls that nest the keys in the reverse of their sorted order, beside multi-key calls.
 * - `deadlocks`: many callers do only that, for a long time and without faults. One of their holds lasts for seconds.
 * - `races`: all machines try a new key at the same moment.
 * - `saturated`: the keys stay busy for as long as the first multi-key calls wait.
 * - `longHolds`: the same, but each key has its own worker or overlapping readers, whose holds last several seconds.
 * - `brokenKey`: many calls each want a key of their own, and one key whose requests fail for a while.
 */
export const WORKLOADS = [
    'mixed',
    'singleKey',
    'multiKey',
    'jobs',
    'privateKeys',
    'nested',
    'deadlocks',
    'races',
    'saturated',
    'longHolds',
    'brokenKey',
] as const;

export type Workload = (typeof WORKLOADS)[number];

/**
 * What becomes of a primary when its replica is promoted. In the end, it is always a replica of the new primary.
 *
 * - `crash`: it is down until then.
 * - `splitBrain`: it goes on serving the clients that still reach it.
 * - `planned`: it is demoted at once with REPLICAOF, which leaves its connections open.
 */
export type FailoverKind = 'crash' | 'splitBrain' | 'planned';

/** The deterministic environment of the lock: time, randomness, machines, the network and Redis servers. */
export class Simulator {
    readonly time = new VirtualTime();
    random = new Random(0);
    faultLevel: FaultLevel = 'none';
    workload: Workload = 'mixed';
    /** One standalone server, the current primary, or the nodes of a Redlock. */
    servers: FakeServer[] = [];
    /** The host names of the servers, in the same order. A failover moves the name to the new primary. */
    hosts: readonly string[] = [];
    /** The clients' machines, including those that have crashed. */
    machines: Machine[] = [];
    /** The holder limits that callers choose from: 1 is exclusive, and Infinity is shared. */
    limits: readonly number[] = [];
    /** Whether the callers of the semaphore take a random number of its permits. */
    hasWeights = false;
    /** `options.grace_period` of all clients. */
    gracePeriodMs = 0;
    /** `options.command_timeout` of all clients. A reply that is delayed for longer is lost. */
    commandTimeoutMs = 0;
    /** `options.replicas` of all clients. */
    replicas = 0;
    /** How long a reply waits to be read. The longer, the more replies share a chunk, and so settle in one tick. */
    readDelayMs = 0;
    restartCount = 0;
    readonly scriptNames = new Map<string, string>();
    observer: ServerObserver | undefined;
    /** A simulation either suspends machines or steps their wall clocks. With both, elapsed time is unknowable. */
    #clockFault: 'suspend' | 'step' = 'step';
    #startedAt = 0;
    #nonceCount = 0;
    #sockets: FakeSocket[] = [];
    /** The machines for which the address of the primary still leads to a deposed one. */
    readonly #staleRoutes = new Map<Machine | null, FakeServer>();

    /** Replaces the timers, clocks, sockets and randomness of the whole process. */
    constructor() {
        this.time.install(() => this.random);
        Object.assign(net, { createConnection: (options: net.TcpNetConnectOpts) => this.#connect(options) });
        // Holder ids and nonces must depend on the seed alone.
        const randomUUID = (): string => `nonce${(this.#nonceCount += 1)}`;
        Object.assign(crypto, { randomBytes: (size: number) => Buffer.alloc(size), randomUUID });
        os.hostname = () => this.time.machine?.name ?? '';
    }

    /** Prepares the environment for the simulation with this seed. */
    reset(seed: number): void {
        this.random = new Random(seed);
        this.faultLevel = this.random.pick([
            'none',
            'mild',
            'restarts',
            'network',
            'network',
            'failover',
            'failover',
            'severe',
            'severe',
        ]);
        this.workload = this.random.pick([
            'mixed',
            'mixed',
            'singleKey',
            'singleKey',
            'multiKey',
            'jobs',
            'privateKeys',
            'nested',
            'races',
            'saturated',
        ]);
        if (this.workload === 'saturated') {
            const variants: Workload[] = ['saturated', 'longHolds'];
            // The broken key is a network fault, and the only fault of its simulation.
            this.workload = this.random.pick(this.faultLevel === 'network' ? [...variants, 'brokenKey'] : variants);
        }
        if (this.workload === 'nested' && this.faultLevel === 'none' && this.random.chance(0.5)) {
            this.workload = 'deadlocks';
        }
        this.#clockFault = this.random.chance(0.5) ? 'suspend' : 'step';
        this.time.reset();
        this.restartCount = 0;
        this.#startedAt = this.time.now;
        this.machines = [];
        this.#nonceCount = 0;
        this.#sockets = [];
        this.#staleRoutes.clear();
        const hasReplica = this.faultLevel === 'failover';
        const isStandalone = this.faultLevel === 'restarts' || hasReplica || this.workload === 'deadlocks';
        const serverCount = isStandalone ? 1 : this.random.pick([1, 1, 1, 1, 3, 5]);
        this.replicas = hasReplica && this.random.chance(0.7) ? 1 : 0;
        const needsGracePeriod = this.faultLevel === 'restarts' || serverCount > 1 || this.replicas > 0;
        this.gracePeriodMs = needsGracePeriod || this.random.chance(0.5) ? MAX_TTL_MS : 0;
        this.commandTimeoutMs = this.faultLevel === 'network' ? this.random.pick([300, 3000]) : 300;
        this.limits = this.random.pick([[1], [1, Infinity], serverCount === 1 ? [3] : [1]]);
        // Two in five semaphores. A random choice would change all later ones, and with them the mutants' known seeds.
        this.hasWeights = this.limits.includes(3) && seed % 5 >= 3;
        this.hosts = Array.from({ length: serverCount }, (_, index) => `server${index}`);
        this.servers = this.hosts.map(
            (name) => new FakeServer(this.time, name, serverCount === 1 ? 0 : this.random.between(-5, 5)),
        );
        for (const primary of hasReplica ? this.servers : []) {
            this.#attachReplica(primary, new FakeServer(this.time, 'replica', 0));
        }
        this.readDelayMs = this.random.chance(0.5) ? this.random.next() : 0;
    }

    /** Whether the faults can keep a live client from Redis for so long that its leases expire. */
    get isDisruptive(): boolean {
        return ['network', 'failover', 'severe'].includes(this.faultLevel);
    }

    /** Whether the locks that have an owner are also renewed by that owner, which Redlock does not support. */
    get hasHeartbeats(): boolean {
        return this.servers.length === 1 && ['mixed', 'jobs'].includes(this.workload);
    }

    /** The end of the fault window. */
    get faultsEndAt(): number {
        return this.#startedAt + FAULT_WINDOW_MS;
    }

    /** The end of the latest fault so far. One that lies in ambush counts only once it has struck. */
    get disturbedUntil(): number {
        const machines = [...this.machines, ...this.servers.map(({ machine }) => machine)];
        return Math.max(...machines.map(({ disturbedUntil }) => disturbedUntil));
    }

    /** Whether a fault has been in progress since that time, or the clients may still have been reconnecting after one. */
    wasDisturbedSince(time: number): boolean {
        return this.disturbedUntil + RELEASE_RECOVERY_MS >= time;
    }

    /**
     * The length of the longest outage that a machine has had since that time. An outage begins with a fault of the
     * machine or of a server, and lasts until the client has reconnected.
     *
     * @param minGapMs two outages count as one if less time lies between them
     */
    longestOutageSince(machine: Machine, time: number, minGapMs: number): number {
        const sockets = this.#socketsOf(machine);
        const servers = new Set([...this.servers, ...sockets.map(({ server }) => server)]);
        const disturbances = [
            ...machine.disturbances,
            ...[...servers].flatMap((server) => server.machine.disturbances),
        ];
        let [longestMs, startedAt, endedAt] = [0, time, -Infinity];
        for (const { from, until } of disturbances.sort((a, b) => a.from - b.from)) {
            const reconnectsBy = until + MAX_RECONNECT_DELAY_MS / machine.clockRate;
            const reconnectTimes = sockets
                .filter(({ closedAt }) => closedAt >= from && closedAt <= reconnectsBy)
                .map((closed) => Math.min(this.#replacedAt(closed), reconnectsBy) + HANDSHAKE_MS);
            if (from > endedAt + minGapMs) startedAt = Math.max(from, time);
            endedAt = Math.max(endedAt, until, ...reconnectTimes);
            longestMs = Math.max(longestMs, endedAt - startedAt);
        }
        return longestMs;
    }

    /** Whether any client has been unable to use a server since that time. A mere delay does not count. */
    hasFailedSince(server: FakeServer, time: number): boolean {
        const wasClosed = (socket: FakeSocket): boolean =>
            socket.server === server && socket.destroyed && socket.closedAt >= time;
        return server.machine.disturbedUntil >= time || this.#sockets.some(wasClosed);
    }

    createMachine(): Machine {
        // Leases tolerate a clock drift of 1%.
        const clockRate = this.faultLevel === 'none' ? 1 : 1 + this.random.between(-8, 8) / 1000;
        const machine = new Machine(
            this.time,
            `machine${this.machines.length + 1}`,
            clockRate,
            this.random.between(-5000, 5000),
        );
        this.machines.push(machine);
        return machine;
    }

    /** Kills a process. The servers detect that immediately, or never if the whole host is gone. */
    crash(machine: Machine): void {
        machine.crashedAt = this.time.now;
        machine.disturb(this.time.now);
        if (this.random.chance(0.5)) for (const socket of this.#socketsOf(machine)) socket.closeServerSide();
    }

    /** Kills a server, and starts it again after the downtime, with the data of the snapshot or none. */
    restart(server: FakeServer, downtimeMs: number, snapshot?: Snapshot): void {
        this.restartCount += 1;
        server.machine.isOffline = true;
        // The uptime is rounded, which can add a second.
        server.machine.disturb(this.time.now + downtimeMs + (this.gracePeriodMs || RESTART_HOLD_OFF_MS) + 1000);
        for (const socket of this.#sockets.filter((candidate) => candidate.server === server)) {
            socket.reset();
            // Requests in flight do not reach the new process.
            socket.isBlackholed = true;
        }
        const start = (): void => {
            server.redis.restart(snapshot);
            this.observer?.onDataReplaced(server);
            server.machine.isOffline = false;
        };
        this.time.after(downtimeMs, start, null);
    }

    /** Promotes the replica, and demotes the old primary after the delay. */
    failOver(deposed: FakeServer, kind: FailoverKind, demotionDelayMs: number): void {
        const promoted = deposed.replica;
        if (promoted === undefined) throw new Error(`${deposed.machine.name} has no replica`);
        promoted.redis.isReplica = false;
        this.servers = [promoted];
        // Clients can stay connected to the deposed primary, so a fault that is still in progress there affects them.
        promoted.machine.disturb(Math.max(this.time.now + demotionDelayMs, deposed.machine.disturbedUntil));
        this.observer?.onFailover(deposed, promoted);
        if (kind === 'planned') return this.#attachReplica(promoted, deposed);
        if (kind === 'crash') this.restart(deposed, demotionDelayMs);
        // Connections move one by one, so a subscriber can stay behind while its client uses the new primary.
        const sockets = this.#sockets.filter(({ server }) => server === deposed);
        const moveProbability = this.random.pick([0, 0.5, 1]);
        for (const socket of sockets) if (this.random.chance(moveProbability)) socket.reset();
        for (const machine of new Set(sockets.map((socket) => socket.machine))) {
            if (this.random.chance(0.3)) this.#staleRoutes.set(machine, deposed);
        }
        const demote = (): void => {
            this.time.trace(deposed.machine.name, 'is demoted');
            this.#staleRoutes.clear();
            this.#attachReplica(promoted, deposed);
            // Sentinel disconnects the clients of a server that it demotes. A plain REPLICAOF does not.
            if (this.random.chance(0.5)) return;
            for (const socket of this.#sockets) if (socket.server === deposed) socket.reset();
        };
        this.time.after(demotionDelayMs, demote, null);
    }

    pause(machine: Machine): void {
        machine.pausedUntil = this.time.now + this.random.between(10, 3000);
        machine.disturb(machine.pausedUntil);
    }

    /** Makes a server answer every script with an error for a while, as a proxy does during a failover. */
    failScripts(server: FakeServer, message: string): void {
        const durationMs = this.random.between(10, 2000);
        server.scriptError = new Error(message);
        server.machine.disturb(this.time.now + durationMs);
        this.time.after(durationMs, () => (server.scriptError = undefined), null);
    }

    /** Makes all scripts on one key fail for a while, as if its Cluster primary were down. The other keys keep working. */
    breakKey(key: string, durationMs: number): void {
        for (const server of this.servers) {
            server.brokenKey = key;
            server.machine.disturb(this.time.now + durationMs);
            this.time.after(durationMs, () => (server.brokenKey = undefined), null);
        }
    }

    /** Steps the wall clock of a machine, or suspends the machine, which stops its monotonic clock. */
    disruptClock(machine: Machine): void {
        machine.disturb(this.time.now);
        if (this.#clockFault === 'step') {
            const stepMs = this.random.between(-5000, 5000);
            machine.clockSkewMs += stepMs;
            if (stepMs > 0) machine.clockJumpedAt = this.time.now;
        } else if (machine.pausedUntil <= this.time.now) {
            this.pause(machine);
            machine.suspendedMs += machine.pausedUntil - this.time.now;
        }
    }

    /** Resets or blackholes some connections of a machine, and may refuse new ones for a while. */
    partition(machine: Machine): void {
        for (const socket of this.#socketsOf(machine)) {
            const outcome = this.random.pick(['blackholed', 'reset', 'unaffected']);
            if (outcome === 'blackholed') socket.isBlackholed = true;
            if (outcome === 'reset') socket.reset();
        }
        if (this.random.chance(0.5)) this.#refuseConnections(machine, this.random.between(10, 3000));
    }

    /** Resets all connections of a machine, and refuses new ones for a while. */
    cutOff(machine: Machine): void {
        for (const socket of this.#socketsOf(machine)) socket.reset();
        this.#refuseConnections(machine, this.random.between(50, 2000));
    }

    /** Holds up one direction of all connections of a machine, as the retransmission of a lost packet does. */
    delay(machine: Machine, direction: 'requests' | 'replies', maxDelayMs: number): void {
        for (const socket of this.#socketsOf(machine)) socket.delay(direction, this.random.between(0, maxDelayMs));
    }

    /** A burst of messages shares a few packets, so only its first messages can meet a latency spike. */
    latency(messagesAhead: number): number {
        const latency = 0.1 + this.random.next();
        const isSpike =
            this.faultLevel === 'severe' &&
            this.time.now < this.faultsEndAt &&
            messagesAhead < 3 &&
            this.random.chance(0.04);
        return isSpike ? latency * this.random.pick([10, 100, 1000]) : latency;
    }

    #attachReplica(primary: FakeServer, replica: FakeServer): void {
        replica.demote();
        primary.replica = replica;
        primary.link = new ReplicationLink({
            time: this.time,
            primary: primary.redis,
            replica: replica.redis,
            latency: () => this.latency(0),
            onApplied: () => this.observer?.onDataReplaced(replica),
            onAcknowledged: () => primary.checkWaits(),
        });
    }

    #refuseConnections(machine: Machine, durationMs: number): void {
        machine.isOffline = true;
        machine.disturb(this.time.now + durationMs);
        this.time.after(durationMs, () => (machine.isOffline = false), null);
    }

    #connect({ host = '' }: net.TcpNetConnectOpts): FakeSocket {
        const server = this.#staleRoutes.get(this.time.machine) ?? this.servers[this.hosts.indexOf(host)];
        if (server === undefined) throw new Error(`Unknown host ${host}`);
        const socket = new FakeSocket(this, server);
        this.#sockets.push(socket);
        return socket;
    }

    /** When the client next tried to connect to the host of a closed socket, or Infinity. */
    #replacedAt(closed: FakeSocket): number {
        const isSuccessor = ({ machine, openedAt, server }: FakeSocket): boolean =>
            machine === closed.machine &&
            openedAt >= closed.closedAt &&
            (server === closed.server || this.hosts.length === 1);
        return this.#sockets.find(isSuccessor)?.openedAt ?? Infinity;
    }

    #socketsOf(machine: Machine): FakeSocket[] {
        return this.#sockets.filter((socket) => socket.machine === machine);
    }
}
