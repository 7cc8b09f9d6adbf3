import { Command } from 'ioredis';
import type { Argument, RedisClient } from './RedisClient';

/**
 * Sends one EVALSHA command, and resolves to its reply.
 *
 * The `evalsha` method of ioredis passes its arguments to the constructor of `Command`, which copies them with the slow
 * `Array.prototype.flat`. Our arguments are already flat, so we assign them to an empty command instead. With 100
 * callers, that reduced the client's instructions per uncontended lock from 114,000 to 99,000 (Node.js 20).
 *
 * Both ways end in `sendCommand`, which is where a Cluster routes a command and where tracing libraries observe it.
 * The faster way ignores `showFriendlyErrorStack`. That loses nothing, because a lock error keeps only the message of
 * an ioredis error.
 */
export function sendEvalsha(
    client: RedisClient,
    sha: string,
    keys: readonly string[],
    args: readonly Argument[],
): Promise<unknown> {
    const command = new Command('evalsha', [], { replyEncoding: 'utf8' });
    command.args = [sha, String(keys.length), ...keys, ...args.map(String)];
    return client.sendCommand(command) as Promise<unknown>;
}
