import { Cluster, Command, Redis } from 'ioredis';
import type { Argument, RedisClient } from './RedisClient';

const DECODE_AS_TEXT = { replyEncoding: 'utf8' } as const;

/**
 * Equivalent to `client.evalsha`, which passes the arguments through `Array.prototype.flat`. That is slow in V8, and
 * avoiding it gains 10 to 15% of throughput under load.
 */
export function evalsha(
    client: RedisClient,
    sha: string,
    keys: readonly string[],
    args: readonly Argument[],
): Promise<unknown> {
    const commandArgs = [sha, keys.length, ...keys, ...args] as const;
    // The application's client may come from another version of ioredis, with a different Command class.
    if (!(client instanceof Redis || client instanceof Cluster)) return client.evalsha(...commandArgs);
    const command = new Command('evalsha', undefined, DECODE_AS_TEXT);
    command.args = commandArgs.map(String);
    return client.sendCommand(command) as Promise<unknown>;
}
