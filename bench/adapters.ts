import { createHash, randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { Cluster, Redis } from 'ioredis';
import { RedisLock, type AcquireOptions } from '../src';
import { connectionSettings, toConfig, type Settings } from '../test/support/locks';

/** The TTL of every lock in the benchmark. */
export const TTL_MS = 10_000;

/** Ends the name of a lock whose connections have `enableAutoPipelining`. */
export const AUTO_PIPELINED = ', auto-pipelined';

const HOST = '127.0.0.1';

/** Gives the workloads one interface to every lock implementation. */
export interface LockAdapter {
    readonly name: string;
    connect(target: Target): Promise<LockClient>;
}

/** The servers that lock clients connect to. */
export interface Target {
    readonly topology: 'standalone' | 'cluster' | 'redlock';
    readonly ports: readonly number[];
}

/** A lock that uses the application's ioredis connections, so that its speed depends on their options. */
export interface IoredisAdapter extends LockAdapter {
    /** The same lock on connections with `enableAutoPipelining`. */
    readonly autoPipelined: LockAdapter;
}

export interface LockClient extends LockMethods {
    close(): Promise<unknown>;
}

interface LockMethods {
    /** Waits until it holds the lock. Only {@link thisLockGivingUp} looks at the signal of the caller's request. */
    readonly acquire: (key: string, signal?: AbortSignal) => Promise<Release>;
    /** Waits until it holds every key. */
    readonly acquireAll: (keys: readonly string[]) => Promise<Release>;
    /** Waits until it holds `weight` of a semaphore's `permits`. */
    readonly acquirePermits: (key: string, permits: number, weight: number) => Promise<Release>;
}

export type Release = () => Promise<unknown>;

/** `acquireAll` defaults to acquiring the keys one at a time, and `acquirePermits` to an error. */
type Implementation = Pick<LockMethods, 'acquire'> & Partial<LockMethods>;

export type Connection = Redis | Cluster;

/** One connection for each Redlock node. The other topologies have exactly one. */
type Connections = [Connection, ...Connection[]];

const COMPARE_AND_DELETE = `return redis.call('get', KEYS[1]) == ARGV[1] and redis.call('del', KEYS[1])`;
const COMPARE_AND_DELETE_SHA = createHash('sha1').update(COMPARE_AND_DELETE).digest('hex');

/** How often {@link bareLock} polls a contended key. This is the default `retry_timeout` of the toolkit's locks. */
export const BARE_POLL_INTERVAL_MS = 100;

/** `SET NX` and a release script. Uncontended, it sends the two commands that any Redis lock needs. */
export const bareLock = ioredisAdapter('bare SET NX', async ([redis]) => {
    // A Cluster client knows its nodes only once it has connected.
    await redis.ping();
    const servers = redis instanceof Cluster ? redis.nodes('master') : [redis];
    await Promise.all(servers.map((server) => server.script('LOAD', COMPARE_AND_DELETE)));
    const clientId = randomUUID();
    let sequence = 0;
    return {
        acquire: async (key) => {
            const token = `${clientId}:${sequence++}`;
            while ((await redis.set(key, token, 'PX', TTL_MS, 'NX')) === null) await sleep(BARE_POLL_INTERVAL_MS);
            return () => redis.evalsha(COMPARE_AND_DELETE_SHA, 1, key, token);
        },
    };
});

/** The state that all clients of {@link publishLimit} share. */
const localQueue: { readonly channel: string; readonly wake: () => void }[] = [];
let isLocallyHeld = false;

/** The limit for handoffs through Redis: one PUBLISH to the next waiter. It is not a distributed lock, as its queue is local. */
export const publishLimit = ioredisAdapter('PUBLISH limit (no lock)', async ([publisher]) => {
    if (publisher instanceof Cluster) throw new Error('The PUBLISH limit needs a standalone server.');
    const subscriber = publisher.duplicate();
    const channel = `bench:${await publisher.incr('bench')}`;
    subscriber.on('message', () => localQueue.shift()?.wake());
    await subscriber.subscribe(channel);
    publisher.once('end', () => subscriber.disconnect());
    const release = async (): Promise<void> => {
        const [next] = localQueue;
        if (next === undefined) isLocallyHeld = false;
        else await publisher.publish(next.channel, '');
    };
    return {
        acquire: async () => {
            if (isLocallyHeld) await new Promise<void>((wake) => localQueue.push({ channel, wake }));
            isLocallyHeld = true;
            return release;
        },
    };
});

export const thisLock = thisLockWith('this lock', {});

/** A Redis user that may use no channel. */
export const USER_WITHOUT_PUBSUB = { name: 'without-pubsub', password: 'benchmark' } as const;

export const thisLockWithoutPubSub = thisLockWith('this lock without pub/sub', {
    'credential.username': USER_WITHOUT_PUBSUB.name,
    'credential.password': USER_WITHOUT_PUBSUB.password,
});

export function thisLockWith(name: string, settings: Settings): LockAdapter {
    return redisLockAdapter(name, settings, (lock) => {
        const acquire = async (keys: string | readonly string[]): Promise<Release> => {
            const lease = await lock.acquire(null, keys, { timeout: Infinity });
            return () => lease.release();
        };
        const acquirePermits = async (key: string, permits: number, weight: number): Promise<Release> => {
            const lease = await lock.acquire(null, key, { timeout: Infinity, permits, weight });
            return () => lease.release();
        };
        return { acquire, acquireAll: acquire, acquirePermits };
    });
}

/** Rejects with `LOCK_TIMEOUT` or `LOCK_ABORTED` when the options end the wait. */
export function thisLockGivingUp(name: string, toOptions: (signal?: AbortSignal) => AcquireOptions): LockAdapter {
    return redisLockAdapter(name, {}, (lock) => ({
        acquire: async (key, signal) => {
            const lease = await lock.acquire(null, key, toOptions(signal));
            return () => lease.release();
        },
    }));
}

/** Adapts an implementation that is given ioredis connections. */
export function ioredisAdapter(
    name: string,
    implement: (connections: Connections) => Implementation | Promise<Implementation>,
): IoredisAdapter {
    const connect = async (target: Target, enableAutoPipelining: boolean): Promise<LockClient> => {
        const connections = openConnections(target, enableAutoPipelining);
        return toClient(await implement(connections), async () => {
            for (const redis of connections) redis.disconnect();
        });
    };
    return {
        name,
        connect: (target) => connect(target, false),
        autoPipelined: { name: name + AUTO_PIPELINED, connect: (target) => connect(target, true) },
    };
}

function openConnections({ topology, ports }: Target, enableAutoPipelining: boolean): Connections {
    const addresses = ports.map((port) => ({ host: HOST, port }));
    if (topology === 'cluster') return [new Cluster(addresses, { enableAutoPipelining })];
    return addresses.map((address) => new Redis({ ...address, enableAutoPipelining })) as Connections;
}

function redisLockAdapter(
    name: string,
    settings: Settings,
    implement: (lock: RedisLock) => Implementation,
): LockAdapter {
    return {
        name,
        connect: async ({ topology, ports }) => {
            const lock = new RedisLock();
            lock.configure(
                toConfig({
                    ...connectionSettings(ports.map((port) => ({ host: HOST, port }))),
                    'options.topology': topology,
                    'options.ttl': TTL_MS,
                    ...settings,
                }),
            );
            await lock.open(null);
            return toClient(implement(lock), () => lock.close(null));
        },
    };
}

function toClient(
    { acquire, acquireAll, acquirePermits = refusePermits }: Implementation,
    close: LockClient['close'],
): LockClient {
    // Sorted order prevents deadlocks.
    const acquireOneByOne = async (keys: readonly string[]): Promise<Release> => {
        const releases: Release[] = [];
        for (const key of keys.toSorted()) releases.push(await acquire(key));
        return releaseAll(releases);
    };
    return { acquire, acquireAll: acquireAll ?? acquireOneByOne, acquirePermits, close };
}

function refusePermits(): never {
    throw new Error('This adapter has no semaphore.');
}

function releaseAll(releases: readonly Release[]): Release {
    return () => Promise.all(releases.map((release) => release()));
}
