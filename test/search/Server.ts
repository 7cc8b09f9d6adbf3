import {
    ACQUIRE,
    CHANNEL_PREFIX,
    INSPECT,
    RELEASE,
    RENEW,
    RENEW_ACQUIRED,
    RENEW_BY_OWNER,
    TRANSFER,
} from '../../src/store/redis/scripts';
import { FakeRedis } from '../simulation/FakeRedis';
import { WRITE_COMMANDS, type Reply } from '../simulation/lua';
import { MemoizedScript } from './MemoizedScript';
import type { Edit } from './mutants';
import { POSTCONDITIONS, type Run } from './postconditions';
import { encode, fingerprintOfRequest, type Request } from './requests';
import { afterPause, fingerprintOf, NOW_MS, ServerState, withEarlierNonce, type ServerData } from './ServerState';

/** No TTL may exceed it. */
export const GRACE_PERIOD_MS = 3000;

const SCRIPTS = { ACQUIRE, TRANSFER, RENEW, RENEW_BY_OWNER, RENEW_ACQUIRED, RELEASE, INSPECT };

/** What a request has done. */
export interface Outcome extends Pick<Run, 'after' | 'reply' | 'messages'> {
    /** The first postcondition that does not hold. */
    readonly violation: string | undefined;
}

/**
 * Runs the real scripts on any state, and checks their postconditions. Many schedules send the same request to the
 * same state, so equal states are one object, and each outcome is computed once.
 */
export class Server {
    readonly #scripts = new Map<string, MemoizedScript>();
    readonly #postconditions: [statement: string, holds: (run: Run) => boolean][];
    readonly #states = new Map<string, ServerState>();
    readonly #outcomes = new Map<ServerState, Map<string, Outcome>>();
    readonly #pauses = new Map<ServerState, Map<number, ServerState>>();
    #micros = 0;
    readonly #redis = new FakeRedis(() => NOW_MS * 1000 + this.#micros);

    /**
     * @param edits replacements in the scripts
     * @param isChecked selects the postconditions by their statement
     */
    constructor(edits: readonly Edit[], isChecked: (statement: string) => boolean) {
        const unmatched = new Set(edits.map(([original]) => original));
        for (const [name, { text }] of Object.entries(SCRIPTS)) {
            let source = text;
            for (const [original, replacement] of edits) {
                if (source.includes(original)) unmatched.delete(original);
                source = source.replaceAll(original, replacement);
            }
            this.#scripts.set(name, new MemoizedScript(source));
        }
        if (unmatched.size > 0) throw new Error(`The mutant is out of date. Not found: ${[...unmatched].join(', ')}`);
        this.#postconditions = Object.entries(POSTCONDITIONS).filter(([statement]) => isChecked(statement));
    }

    stateOf(data: ServerData): ServerState {
        return cached(this.#states, fingerprintOf(data), () => new ServerState(this.#states.size, data));
    }

    pause(state: ServerState, duration: number): ServerState {
        const pauses = cached(this.#pauses, state, () => new Map<number, ServerState>());
        return cached(pauses, duration, () => this.stateOf(afterPause(state.data, duration)));
    }

    /** @param gracePeriod the client's setting, or 0 */
    run(state: ServerState, request: Request, gracePeriod: number): Outcome {
        const outcomes = cached(this.#outcomes, state, () => new Map<string, Outcome>());
        return cached(outcomes, fingerprintOfRequest(request, gracePeriod), () => {
            const isNewPoll = request.script === 'ACQUIRE' && request.nonce === 'latest';
            const isReplaced = isNewPoll && state.standby?.holderId === request.holderId;
            const run = this.#execute(
                isReplaced ? this.stateOf(withEarlierNonce(state.data)) : state,
                request,
                gracePeriod,
            );
            const violation = this.#postconditions.find(([, holds]) => !holds(run))?.[0];
            return { after: run.after, reply: run.reply, messages: run.messages, violation };
        });
    }

    #execute(before: ServerState, request: Request, gracePeriod: number): Run {
        const { entries, graceLeft, deadClients } = before.data;
        const messages: string[] = [];
        let firstWrite: string | undefined;
        const call = (command: string, ...args: string[]): Reply => {
            if (WRITE_COMMANDS.has(command)) firstWrite ??= command;
            // Redis reports whole seconds. This is the highest uptime that it can report, one second too much at most.
            if (command === 'info') return `uptime_in_seconds:${Math.ceil((GRACE_PERIOD_MS + 1 - graceLeft) / 1000)}`;
            if (command !== 'publish') return this.#redis.call(command, ...args);
            const [channel = '', message = ''] = args;
            const clientId = channel.slice(CHANNEL_PREFIX.length);
            if (message !== '' && message.split(' ').at(-1)?.startsWith(`${clientId}:`)) messages.push(message);
            const client = clientId.charAt(0);
            // An undetectable client has an upper-case name. It subscribes where PUBLISH does not count it.
            return deadClients.includes(client) || client === client.toUpperCase() ? 0 : 1;
        };
        this.#micros = request.script === 'ACQUIRE' ? request.micros : 0;
        this.#redis.load(entries);
        const { offset } = this.#redis;
        const [keys, args] = encode(request, gracePeriod);
        const reply = this.#scripts.get(request.script)?.run(call, keys, args.map(String)) ?? null;
        const after = this.stateOf({ ...before.data, entries: this.#redis.snapshot() });
        const nowMicros = NOW_MS * 1000 + this.#micros;
        return {
            before,
            request,
            after,
            reply,
            messages,
            nowMicros,
            firstWrite,
            hasWritten: this.#redis.offset > offset,
        };
    }
}

function cached<Key, Value>(cache: Map<Key, Value>, key: Key, compute: () => Value): Value {
    let value = cache.get(key);
    if (value === undefined) cache.set(key, (value = compute()));
    return value;
}
