import { Cluster, Command, Redis } from 'ioredis';
import { canAssignArguments } from './internals';
import type { Argument, RedisClient } from './RedisClient';

/** Sends one EVALSHA command, and resolves to its reply. */
export type Evalsha = (sha: string, keys: readonly string[], args: readonly Argument[]) => Promise<unknown>;

/**
 * Returns the fastest way to send EVALSHA through a client.
 *
 * The `evalsha` method of ioredis passes its arguments to the constructor of `Command`, which copies them with the slow
 * `Array.prototype.flat`. Our arguments are already flat, so we assign them to an empty command instead. With 100
 * callers, that reduced the client's instructions per uncontended lock from 114,000 to 99,000 (Node.js 20).
 *
 * Both ways end in `sendCommand`, which is where a Cluster routes a command and where tracing libraries observe it.
 * The faster way ignores `showFriendlyErrorStack`. That loses nothing, because a lock error keeps only the message of
 * an ioredis error.
 */
export function createEvalsha(client: RedisClient): Evalsha {
    // An application's client can come from another copy of ioredis, which needs commands of its own class.
    const isFromOurCopy = client instanceof Redis || client instanceof Cluster;
    if (!isFromOurCopy || !canAssignArguments(client)) {
        return (sha, keys, args) => client.evalsha(sha, keys.length, ...keys, ...args);
    }
    return (sha, keys, args) => {
        const command = new Command('evalsha', [], { replyEncoding: 'utf8' });
        command.args = [sha, String(keys.length), ...keys, ...args.map(String)];
        return client.sendCommand(command) as Promise<unknown>;
    };
}
