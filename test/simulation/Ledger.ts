import { parseHolderId } from '../../src/store/holderId';
import { scriptKeysFor } from '../../src/store/redis/auxiliaryKeys';
import { isSharedValue } from '../../src/store/redis/scripts';
import type { FakeServer, ScriptCall, ServerObserver } from './FakeServer';
import { MAX_CLOCK_DRIFT } from './Simulator';
import type { Machine, VirtualTime } from './VirtualTime';

/** After a reconnect, a client repeats the releases of this period before it lost its connection. */
const REPEATED_PERIOD_MS = 5000;

/** An uninterrupted period during which a server had a key held or reserved under one holder id. In true time. */
export interface Tenure {
    readonly holderId: string;
    /** What the holder id says. Undefined for a foreign lock. */
    readonly holder: ReturnType<typeof parseHolderId>;
    readonly startedAt: number;
    /** When the holder id got the lock itself. Infinity while it has only a reservation. */
    grantedAt: number;
    /** The expiry, while the tenure lasts. */
    endsAt: number;
    /** When a release for this holder id first found the key, or Infinity. */
    releasedAt: number;
    /** When `RedisLock.renew` last changed the expiry, if it has. */
    renewedByOwnerAt?: number;
    /** If the server has lost the key or an extension of it, the latest expiry that it has forgotten. Otherwise 0. */
    lostExpiry: number;
    /** The holder ids that have requested the key since the grant, or since the release if there has been one. */
    readonly seenBy: Set<string>;
    /** The waiter that was first in the queue after the release. Only that one is notified of a retention. */
    nextWaiterId?: string;
}

/** What has happened on one server. */
class ServerRecord {
    /** When it last ran a script for each machine, and when the newest connection that sent one was opened. */
    readonly clients = new Map<Machine | null, { readonly servedAt: number; readonly connectedAt: number }>();

    /** @param tenures by key, oldest first */
    constructor(
        readonly tenures = new Map<string, Tenure[]>(),
        readonly strays = new Set<string>(),
    ) {}
}

/** The truth with which the clients' claims are compared: who had which key on which server, and when. */
export class Ledger implements ServerObserver {
    /**
     * Calls that arrived after a call from the client's next connection, although theirs had been broken from outside.
     * They stand for what a proxy has accepted, which no client can recall. A socket that the client gave up is no excuse.
     */
    readonly overtakenCalls: ScriptCall[] = [];
    /** The holder ids for which `forceRelease` has been called. */
    readonly forcedHolderIds = new Set<string>();
    /** The holder ids to which a restart or a failover has given back a lock that they had released or passed on. */
    readonly restoredHolderIds = new Set<string>();
    readonly #time: VirtualTime;
    readonly #records = new Map<FakeServer, ServerRecord>();
    #failover: { readonly deposed: FakeServer; readonly promoted: FakeServer } | undefined;
    readonly #splitHolderIds = new Set<string>();
    /** By holder id and key. */
    readonly #lastPolls = new Map<string, { readonly call: ScriptCall; readonly ranAt: number }>();
    /** By holder id and key. */
    readonly #lastReleases = new Map<string, { readonly call: ScriptCall; readonly ranAt: number }>();
    /** By holder id. */
    readonly #firstPollTimes = new Map<string | undefined, number>();

    constructor(time: VirtualTime) {
        this.#time = time;
    }

    tenures(server: FakeServer, key: string): readonly Tenure[] {
        return this.#recordOf(server).tenures.get(key) ?? [];
    }

    currentTenures(server: FakeServer, key: string): Tenure[] {
        return this.tenures(server, key).filter(({ endsAt }) => endsAt > this.#time.now);
    }

    /** Every key that has been requested from the server. */
    keys(server: FakeServer): Iterable<string> {
        return this.#recordOf(server).tenures.keys();
    }

    /** The holder ids that the server may have although their clients have done everything to remove them. */
    strays(server: FakeServer): ReadonlySet<string> {
        return this.#recordOf(server).strays;
    }

    /**
     * If only the deposed primary has run the last release of a holder id, returns when its client lost that connection.
     * The client must then repeat the release. Returns Infinity if it need not, as docs/design.md explains under
     * "Releases that a failover undoes".
     */
    mustRepeatReleaseAfter(holderId: string, key: string): number {
        const release = this.#lastReleases.get(`${holderId} ${key}`);
        if (release === undefined || release.call.server !== this.#failover?.deposed) return Infinity;
        if (this.forcedHolderIds.has(holderId)) return Infinity;
        if (this.overtakenCalls.some((call) => holderIdsOf(call).includes(holderId))) return Infinity;
        const { closedAt } = release.call.socket;
        return closedAt - release.ranAt < REPEATED_PERIOD_MS * (1 - MAX_CLOCK_DRIFT) ? closedAt : Infinity;
    }

    /** Whether a deposed primary has changed or confirmed anything for this holder id, unknown to the new primary. */
    isSplit(holderId: string): boolean {
        return this.#splitHolderIds.has(holderId);
    }

    /** If a lease was granted after its holder's last request, and so by a handoff, returns that request. */
    pollBeforeHandoff(holderId: string, key: string, fencingToken: number): ScriptCall | undefined {
        const poll = this.#lastPolls.get(`${holderId} ${key}`);
        return poll !== undefined && fencingToken > poll.ranAt * 1000 + 1 ? poll.call : undefined;
    }

    /** When a holder id first asked to join a wait queue, or Infinity. */
    joinedQueueAt(holderId: string): number {
        return this.#firstPollTimes.get(holderId) ?? Infinity;
    }

    /** The servers that have run a script for the machine since that time. */
    serversOf(machine: Machine | null, since: number): FakeServer[] {
        const hasServed = ({ clients }: ServerRecord): boolean => (clients.get(machine)?.servedAt ?? 0) >= since;
        return [...this.#records].filter(([, record]) => hasServed(record)).map(([server]) => server);
    }

    onScript(call: ScriptCall): void {
        const { args, key, script, server, socket } = call;
        const { clients, strays } = this.#recordOf(server);
        const connectedAt = Math.max(socket.openedAt, clients.get(socket.machine)?.connectedAt ?? 0);
        clients.set(socket.machine, { servedAt: this.#time.now, connectedAt });
        if (script === 'ACQUIRE' && args[3]) this.#lastPolls.set(`${args[0]} ${key}`, { call, ranAt: this.#time.now });
        else if (script === 'ACQUIRE') this.#lastPolls.delete(`${args[0]} ${key}`);
        if (script === 'ACQUIRE' && args[2] && !this.#firstPollTimes.has(args[0])) {
            this.#firstPollTimes.set(args[0], this.#time.now);
        }
        if (script === 'RELEASE') {
            this.#lastReleases.set(`${args[0]} ${key}`, { call, ranAt: this.#time.now });
            // As for the script, a key in its last millisecond is no longer held.
            const isHeld = ({ endsAt, holderId }: Tenure): boolean =>
                holderId === args[0] && endsAt > this.#time.now + 1;
            for (const tenure of this.tenures(server, key).filter(isHeld)) {
                tenure.releasedAt = Math.min(tenure.releasedAt, this.#time.now);
                tenure.seenBy.clear();
                [tenure.nextWaiterId] = server.redis.call(
                    'zrangebyscore',
                    scriptKeysFor(key)[1],
                    '1',
                    '+inf',
                ) as string[];
            }
        } else if (socket.wasBroken && socket.openedAt < connectedAt) {
            this.overtakenCalls.push(call);
            for (const holderId of holderIdsOf(call)) strays.add(holderId);
        }
        const expiries = new Map(this.currentTenures(server, key).map((tenure) => [tenure, tenure.endsAt]));
        this.update(server, key);
        for (const tenure of script === 'RENEW_BY_OWNER' ? this.currentTenures(server, key) : []) {
            if (tenure.endsAt !== expiries.get(tenure)) tenure.renewedByOwnerAt = this.#time.now;
        }
        for (const { grantedAt, seenBy } of script === 'ACQUIRE' ? this.currentTenures(server, key) : []) {
            if (grantedAt < Infinity) seenBy.add(args[0] ?? '');
        }
        if (server !== this.#failover?.deposed || server.redis.isReplica) return;
        for (const holderId of holderIdsOf(call)) {
            this.#splitHolderIds.add(holderId);
            this.#recordOf(this.#failover.promoted).strays.add(holderId);
        }
        // A release can also grant the lock to a waiter.
        for (const { holderId } of this.currentTenures(server, key)) this.#splitHolderIds.add(holderId);
    }

    onFailover(deposed: FakeServer, promoted: FakeServer): void {
        this.#failover = { deposed, promoted };
        const { strays, tenures } = this.#recordOf(deposed);
        this.#records.set(promoted, new ServerRecord(structuredClone(tenures), new Set(strays)));
        this.onDataReplaced(promoted);
    }

    onDataReplaced(server: FakeServer): void {
        const { strays, tenures } = this.#recordOf(server);
        for (const key of tenures.keys()) {
            const restored = this.#readHolders(server, key);
            for (const tenure of this.currentTenures(server, key)) {
                const restoredExpiry = restored.get(tenure.holderId) ?? 0;
                if (restoredExpiry < tenure.endsAt) tenure.lostExpiry = Math.max(tenure.lostExpiry, tenure.endsAt);
                // A release that retains the lock only shortens it, and that can be undone too.
                if (tenure.releasedAt === Infinity || restoredExpiry <= tenure.endsAt) restored.delete(tenure.holderId);
            }
            // Old data brings back holders and waiters whose releases have already been confirmed.
            const waiters = server.redis.call('zrange', scriptKeysFor(key)[1], '0', '-1') as string[];
            for (const holderId of [...restored.keys(), ...waiters]) strays.add(holderId);
            for (const holderId of restored.keys()) this.restoredHolderIds.add(holderId);
            this.update(server, key);
        }
    }

    /** Must be called after a command that is not one of the lock's scripts has written the key. */
    update(server: FakeServer, key: string): void {
        const { now } = this.#time;
        const expiries = this.#readHolders(server, key);
        for (const tenure of this.currentTenures(server, key)) {
            tenure.endsAt = expiries.get(tenure.holderId) ?? now;
            expiries.delete(tenure.holderId);
        }
        const { tenures } = this.#recordOf(server);
        const history = tenures.get(key) ?? [];
        tenures.set(key, history);
        for (const [holderId, endsAt] of expiries) {
            history.push({
                holderId,
                holder: parseHolderId(holderId),
                startedAt: now,
                grantedAt: Infinity,
                endsAt,
                releasedAt: Infinity,
                lostExpiry: 0,
                seenBy: new Set(),
            });
        }
        for (const tenure of this.currentTenures(server, key)) {
            // Old data can turn a lock back into a reservation.
            tenure.grantedAt = server.hasReservation(key, tenure.holderId) ? Infinity : Math.min(tenure.grantedAt, now);
        }
    }

    /** Returns the holder ids that hold or have reserved the key, with their expiry times. */
    #readHolders({ machine, redis }: FakeServer, key: string): Map<string, number> {
        const expiries = new Map<string, number>();
        const value = redis.call('get', key);
        if (typeof value !== 'string') return expiries;
        // A key still exists during the millisecond in which its TTL is 0.
        const keyExpiry = Math.floor(this.#time.now) + Number(redis.call('pttl', key)) + 1;
        if (!isSharedValue(value)) return expiries.set(value, keyExpiry);
        const [, , holdersKey] = scriptKeysFor(key);
        for (const holderId of redis.call('zrange', holdersKey, '0', '-1') as string[]) {
            const expiry = Number(redis.call('zscore', holdersKey, holderId)) - machine.clockSkewMs + 1;
            if (expiry > this.#time.now) expiries.set(holderId, Math.min(expiry, keyExpiry));
        }
        return expiries;
    }

    #recordOf(server: FakeServer): ServerRecord {
        const record = this.#records.get(server) ?? new ServerRecord();
        this.#records.set(server, record);
        return record;
    }
}

function holderIdsOf({ args, script }: ScriptCall): readonly string[] {
    return args.slice(0, script === 'TRANSFER' ? 2 : 1);
}
