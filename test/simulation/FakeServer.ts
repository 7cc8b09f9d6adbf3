import { scriptKeysFor } from '../../src/store/redis/auxiliaryKeys';
import { FakeRedis } from './FakeRedis';
import type { Reply } from './lua';
import type { ReplicationLink } from './ReplicationLink';
import { Machine, type VirtualTime } from './VirtualTime';

/** A client's connection, as far as faults and checks are concerned with it. */
interface Connection {
    readonly machine: Machine | null;
    readonly openedAt: number;
    readonly closedAt: number;
    readonly wasBroken: boolean;
    reset(): void;
    delay(direction: 'requests' | 'replies', delayMs: number): void;
}

/** A call of one of the lock's scripts. */
export interface ScriptCall {
    readonly server: FakeServer;
    readonly socket: Connection;
    /** The name under which `scripts/index.ts` exports the script. */
    readonly script: string;
    readonly key: string;
    readonly args: readonly string[];
}

/** Is told about everything that can change the locks on a server, except their expiry. */
export interface ServerObserver {
    /** Called after the script has run. */
    onScript(call: ScriptCall): void;
    /** The data has changed behind the back of the lock's clients. */
    onDataReplaced(server: FakeServer): void;
    /** The replica has become the primary, with the data that it had received. */
    onFailover(deposed: FakeServer, promoted: FakeServer): void;
}

/** A fault that waits for a certain step of the protocol. Returns true if it has struck, which uses it up. */
type Ambush<Step extends unknown[]> = (...step: Step) => boolean;

export class Ambushes<Step extends unknown[]> {
    readonly #pending: Ambush<Step>[] = [];

    add(ambush: Ambush<Step>): void {
        this.#pending.push(ambush);
    }

    /** Lets at most one ambush strike, and returns whether one did. */
    spring(...step: Step): boolean {
        const index = this.#pending.findIndex((ambush) => ambush(...step));
        if (index >= 0) this.#pending.splice(index, 1);
        return index >= 0;
    }
}

/** A WAIT command that blocks its connection. */
interface Wait {
    readonly replicas: number;
    /** The replication offset of the connection's last write. */
    readonly offset: number;
    readonly reply: (reply: Reply | Error) => void;
}

/** A Redis server and its host. */
export class FakeServer {
    readonly machine: Machine;
    readonly redis: FakeRedis;
    /** These strike when a script call arrives, which is then lost. */
    readonly beforeScript = new Ambushes<[call: ScriptCall]>();
    /** These strike when a script has run, before its reply is sent. */
    readonly afterScript = new Ambushes<[call: ScriptCall, reply: Reply]>();
    /** While it is set, every script gets this error reply instead of running. */
    scriptError: Error | undefined;
    /** While it is set, every script on this lock key gets an error reply instead of running. */
    brokenKey: string | undefined;
    /** Its replica and the link to it, if it has ever had one. */
    replica: FakeServer | undefined;
    link: ReplicationLink | undefined;
    readonly #time: VirtualTime;
    readonly #waits = new Set<Wait>();

    constructor(time: VirtualTime, name: string, clockSkewMs: number) {
        this.#time = time;
        this.machine = new Machine(time, name, 1, clockSkewMs);
        this.redis = new FakeRedis(() => Math.floor((time.now + clockSkewMs) * 1000));
    }

    /** A reservation's score is its negated expiry time, and it still exists during that millisecond. */
    hasReservation(key: string, holderId: string): boolean {
        const expiresAt = -Number(this.redis.call('zscore', scriptKeysFor(key)[1], holderId));
        return expiresAt >= Math.floor(this.#time.now + this.machine.clockSkewMs);
    }

    /** Executes WAIT. */
    wait(wait: Wait, timeoutMs: number): void {
        if (this.redis.isReplica) return wait.reply(new Error('ERR WAIT cannot be used with replica instances.'));
        this.#waits.add(wait);
        this.#time.after(timeoutMs, () => this.#endWait(wait, this.#acknowledgements(wait)), null);
        this.checkWaits();
    }

    /** Replies to the WAIT commands that enough replicas have acknowledged. */
    checkWaits(): void {
        for (const wait of this.#waits) {
            if (this.#acknowledgements(wait) >= wait.replicas) this.#endWait(wait, this.#acknowledgements(wait));
        }
    }

    /** Turns a primary into a replica. Its connections stay open. */
    demote(): void {
        this.redis.isReplica = true;
        const error = new Error('UNBLOCKED force unblock from blocking operation, instance state changed');
        for (const wait of this.#waits) this.#endWait(wait, error);
    }

    #acknowledgements({ offset }: Wait): number {
        return (this.link?.acknowledgedOffset ?? -1) >= offset ? 1 : 0;
    }

    #endWait(wait: Wait, reply: Reply | Error): void {
        if (this.#waits.delete(wait)) wait.reply(reply);
    }
}
