import { evalsha } from '../ioredis/evalsha';
import type { Argument, RedisClient } from '../ioredis/RedisClient';
import type { Script } from './Script';

/** The number of uploads per round trip. More than one warms the shards of a Cluster or proxy in fewer rounds. */
const MAX_CONCURRENT_UPLOADS = 8;

/** A script invocation, with what the sender needs to know about its previous attempt. */
export interface Invocation {
    readonly script: Script;
    readonly keys: readonly string[];
    readonly args: readonly Argument[];
    /** The number of uploads that the connection had made when the invocation was last sent. */
    uploadsAtSend: number;
}

/**
 * Sends scripts by digest, and uploads their text after a cache miss.
 *
 * Uploads use EVAL rather than SCRIPT LOAD, because only a command with keys reaches the right shard of a Cluster or
 * proxy. When thousands of pipelined calls miss together, the first few upload the text and the others follow by
 * digest. Those that miss again belong to another shard, and repeat the procedure.
 */
export class ScriptSender {
    readonly #client: RedisClient;
    #uploads = 0;

    constructor(client: RedisClient) {
        this.#client = client;
    }

    send(invocation: Invocation): Promise<unknown> {
        const { script, keys, args } = invocation;
        invocation.uploadsAtSend = this.#uploads;
        return evalsha(this.#client, script.sha, keys, args);
    }

    /** Sends an invocation whose previous attempt failed with NOSCRIPT. */
    sendAfterMiss(invocation: Invocation): Promise<unknown> {
        if (this.#uploads - invocation.uploadsAtSend >= MAX_CONCURRENT_UPLOADS) return this.send(invocation);
        const { script, keys, args } = invocation;
        this.#uploads += 1;
        return this.#client.eval(script.text, keys.length, ...keys, ...args);
    }
}
