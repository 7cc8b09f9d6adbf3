import { FakeRedis } from './FakeRedis';
import type { FakeSocket } from './FakeSocket';
import type { Reply } from './lua';
import { Machine } from './VirtualTime';
import type { VirtualTime } from './VirtualTime';

/** A call of one of the lock's scripts. */
export interface ScriptCall {
    readonly socket: FakeSocket;
    /** The name under which `scripts.ts` exports the script. */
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

/** A Redis server and its host. */
export class FakeServer {
    readonly machine: Machine;
    readonly redis: FakeRedis;
    /** These strike when a script call arrives, which is then lost. */
    readonly beforeScript = new Ambushes<[call: ScriptCall]>();
    /** These strike when a script has run, before its reply is sent. */
    readonly afterScript = new Ambushes<[call: ScriptCall, reply: Reply]>();

    constructor(time: VirtualTime, name: string, clockSkewMs: number) {
        this.machine = new Machine(name, 1, clockSkewMs);
        this.redis = new FakeRedis(() => Math.floor((time.now + clockSkewMs) * 1000));
    }
}
