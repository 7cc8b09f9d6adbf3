import { EventEmitter } from 'node:events';
import type { FakeServer, ScriptCall, ServerObserver } from './FakeServer';
import type { Reply } from './lua';
import type { Machine, VirtualTime } from './VirtualTime';

/** The network between the clients and the servers. */
export interface Network {
    readonly time: VirtualTime;
    /** Returns the one-way latency of a message that follows this many others in flight, in milliseconds. */
    latency(messagesAhead: number): number;
    /** How long a reply waits in the client's socket before it is read, together with all that have arrived by then. */
    readonly readDelayMs: number;
    /** A client gives up a connection that has been silent for this long, or a quarter longer. */
    readonly commandTimeoutMs: number;
    /** The name of each script of the lock, by SHA and by source. */
    readonly scriptNames: ReadonlyMap<string, string>;
    readonly observer: ServerObserver | undefined;
}

/** A message that takes longer has been held up by a fault, and is waiting for its retransmission. */
const MAX_NORMAL_LATENCY_MS = 1.1;

/** One direction of a connection. */
interface Direction {
    inFlight: number;
    lastArrivalAt: number;
}

/** The socket that ioredis receives in a simulation. It delivers data in order, after a random latency. */
export class FakeSocket extends EventEmitter {
    connecting = true;
    destroyed = false;
    /** When the client learned that the connection is closed. */
    closedAt = Infinity;
    /** Whether it was closed by a fault, as opposed to the client. */
    wasBroken = false;
    bytesRead = 0;
    readonly remotePort = 6379;
    /** Whether all data is silently dropped, in both directions. */
    isBlackholed = false;
    readonly machine: Machine | null;
    readonly server: FakeServer;
    readonly openedAt: number;
    readonly #network: Network;
    readonly #time: VirtualTime;
    readonly #requests: Direction = { inFlight: 0, lastArrivalAt: 0 };
    readonly #replies: Direction = { inFlight: 0, lastArrivalAt: 0 };
    /** The commands that the server has received but not yet executed. */
    readonly #backlog: string[][] = [];
    /** The replies and messages that the server has sent but the client has not yet read. */
    readonly #unread: { data: string; arrivalAt: number }[] = [];
    /** The requests that would arrive after this time are lost, because the client has reset the connection. */
    #lastDeliveryAt = Infinity;
    #isBlockedByWait = false;
    /** The server's replication offset after the last write on this connection. */
    #writeOffset = 0;

    constructor(network: Network, server: FakeServer) {
        super();
        this.server = server;
        this.#network = network;
        this.#time = network.time;
        this.machine = this.#time.machine;
        this.openedAt = this.#time.now;
        const latency = network.latency(0);
        if (latency > MAX_NORMAL_LATENCY_MS) this.machine?.disturb(this.openedAt + latency);
        this.#time.after(latency, () => {
            this.connecting = false;
            if (this.machine?.isOffline || server.machine.isOffline) this.destroy(new Error('connect ECONNREFUSED'));
            else if (!this.destroyed) this.emit('connect');
        });
    }

    get writable(): boolean {
        return !this.destroyed;
    }

    write(data: string): boolean {
        const serve = (): void => {
            if (arrivalAt <= this.#lastDeliveryAt) this.#serve(data);
        };
        const arrivalAt = this.#transmit(this.#requests, this.server.machine, serve);
        return true;
    }

    end(): void {
        this.destroy();
    }

    /** Closes the connection. Requests in flight still reach the server, because the kernel retransmits them. */
    destroy(error?: Error): void {
        if (this.destroyed) return;
        this.destroyed = true;
        if (error !== undefined) this.machine?.disturb(this.#time.now);
        if (!this.isBlackholed) this.closeServerSide();
        const close = (): void => {
            this.closedAt = this.#time.now;
            if (error !== undefined) this.emit('error', error);
            this.emit('close');
        };
        this.#time.after(0, close, this.machine);
    }

    /** Closes the connection, and discards the requests that are not yet on the wire. */
    resetAndDestroy(): void {
        this.#lastDeliveryAt = this.#time.now + MAX_NORMAL_LATENCY_MS;
        this.destroy();
    }

    /** Breaks the connection. That is not the client's doing, so it bypasses the `destroy` that the client installs. */
    reset(): void {
        this.wasBroken ||= !this.destroyed;
        FakeSocket.prototype.destroy.call(this, new Error('read ECONNRESET'));
    }

    /** Nothing that is sent in this direction from now on arrives before the delay has passed. */
    delay(name: 'requests' | 'replies', delayMs: number): void {
        const direction = name === 'requests' ? this.#requests : this.#replies;
        direction.lastArrivalAt = Math.max(direction.lastArrivalAt, this.#time.now + delayMs);
    }

    /** Lets the server detect that the connection is closed. */
    closeServerSide(): void {
        this.server.redis.unsubscribe(this.#onMessage);
    }

    // ioredis calls these methods, but they have no effect in a simulation.
    cork(): void {}
    uncork(): void {}
    resume(): void {}
    setKeepAlive(): void {}
    setNoDelay(): void {}
    setTimeout(): void {}

    #serve(data: string): void {
        // A minimal RESP parser: no argument contains CRLF.
        for (const request of data.split(/\*\d+\r\n/).slice(1)) {
            this.#backlog.push(request.split('\r\n').filter((_, index) => index % 2 === 1));
        }
        this.#executeBacklog();
    }

    #executeBacklog(): void {
        while (!this.#isBlockedByWait && !this.isBlackholed && this.#backlog.length > 0) {
            const [name = '', ...args] = this.#backlog.shift() ?? [];
            const call = this.#toScriptCall(args);
            if (name === 'wait') this.#wait(Number(args[0]), Number(args[1]));
            else if (call === undefined) this.#send(encode(this.#execute(name, args)));
            else if (this.server.scriptError !== undefined) this.#send(encode(this.server.scriptError));
            else if (call.key === this.server.brokenKey) {
                this.#send(encode(new Error('CLUSTERDOWN Hash slot not served')));
            } else if (this.server.beforeScript.spring(call)) this.#backlog.length = 0;
            else this.#runScript(call, name, args);
        }
    }

    #wait(replicas: number, timeoutMs: number): void {
        const unblock = (): void => {
            this.#isBlockedByWait = false;
            this.#executeBacklog();
        };
        const reply = (result: Reply | Error): void => {
            this.#time.trace(this.server.machine.name, 'WAIT', this.machine?.name, replicas, '→', result);
            this.#send(encode(result));
            this.#time.after(0, unblock, this.server.machine);
        };
        this.#isBlockedByWait = true;
        this.server.wait({ replicas, offset: this.#writeOffset, reply }, timeoutMs);
    }

    /** Returns undefined unless the arguments are those of EVAL or EVALSHA with one of the lock's scripts. */
    #toScriptCall([source = '', keyCount, ...rest]: string[]): ScriptCall | undefined {
        const script = this.#network.scriptNames.get(source);
        if (script === undefined) return undefined;
        return { server: this.server, socket: this, script, key: rest[0] ?? '', args: rest.slice(Number(keyCount)) };
    }

    #runScript(call: ScriptCall, name: string, args: string[]): void {
        const { link, redis } = this.server;
        const { offset } = redis;
        const reply = this.#execute(name, args);
        if (redis.offset > offset) this.#writeOffset = redis.offset;
        this.#time.trace(this.server.machine.name, call.script, call.key, ...call.args, '→', reply);
        if (!(reply instanceof Error)) {
            this.#network.observer?.onScript(call);
            this.server.afterScript.spring(call, reply);
        }
        link?.propagate();
        this.#send(encode(reply));
    }

    #execute(name: string, args: string[]): Reply | Error {
        const { redis } = this.server;
        if (name === 'hello' || name === 'ping') return 'OK';
        if (name === 'subscribe') {
            redis.subscribe(args[0] ?? '', this.#onMessage);
            return ['subscribe', ...args, 1];
        }
        try {
            return redis.call(name, ...args);
        } catch (error) {
            return error as Error;
        }
    }

    readonly #onMessage = (channel: string, message: string): void => {
        this.#send(encode(['message', channel, message]));
    };

    #send(data: string): void {
        const arrivalAt = this.#transmit(this.#replies, this.machine, () => this.#read(), this.#network.readDelayMs);
        this.#unread.push({ data, arrivalAt });
    }

    /** Emits all that has arrived as one chunk, whose replies ioredis settles before any of their continuations runs. */
    #read(): void {
        const count = this.#unread.filter(({ arrivalAt }) => arrivalAt <= this.#time.now).length;
        const chunk = this.#unread.splice(0, count).reduce((text, { data }) => text + data, '');
        if (chunk === '' || this.destroyed || this.isBlackholed) return;
        this.bytesRead += chunk.length;
        this.emit('data', Buffer.from(chunk));
    }

    /** Returns the time at which the message arrives. */
    #transmit(direction: Direction, receiver: Machine | null, receive: () => void, readDelayMs = 0): number {
        const arrivalAt = this.#time.now + this.#network.latency(direction.inFlight);
        direction.lastArrivalAt = Math.max(direction.lastArrivalAt, arrivalAt);
        direction.inFlight += 1;
        const isLate = direction.lastArrivalAt > this.#time.now + MAX_NORMAL_LATENCY_MS;
        if (isLate && !this.destroyed) this.machine?.disturb(direction.lastArrivalAt);
        const arrive = (): void => {
            direction.inFlight -= 1;
            const noticedAt = this.#time.now + 1.25 * this.#network.commandTimeoutMs;
            if (this.isBlackholed && !this.destroyed) this.machine?.disturb(noticedAt);
            receive();
        };
        this.#time.at(direction.lastArrivalAt + readDelayMs, arrive, receiver);
        return direction.lastArrivalAt;
    }
}

/** Encodes a reply in RESP2, which the lock's connections use. */
function encode(reply: Reply | Error): string {
    if (reply instanceof Error) return `-${reply.message}\r\n`;
    if (reply === null) return '$-1\r\n';
    if (typeof reply === 'number') return `:${reply}\r\n`;
    if (typeof reply === 'string') return `$${reply.length}\r\n${reply}\r\n`;
    return `*${reply.length}\r\n${reply.map(encode).join('')}`;
}
