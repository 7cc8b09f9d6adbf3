import type { Socket } from 'node:net';
import { yieldToEventLoop } from '../../util/time';
import type { NodeClient } from './RedisClient';

/** Batching starts when this many commands await a reply. With fewer commands, batching would leave the server idle. */
const BATCH_THRESHOLD = 5;

/** The number of commands per socket write. Larger batches keep the client and the server from working in parallel. */
const BATCH_SIZE = 16;

/**
 * Combines the commands of one event loop turn into fewer socket writes, which dominate client time under load.
 *
 * The auto-pipelining of ioredis has the same purpose, but measured slower.
 */
export class WriteBatcher {
    readonly #client: NodeClient;
    #commandsThisTurn = 0;
    /** Remembered because the client replaces its socket when it reconnects. */
    #corkedSocket: Socket | undefined;

    constructor(client: NodeClient) {
        this.#client = client;
    }

    /** Must be called immediately before each command is sent. */
    beforeWrite(): void {
        if (this.#commandsThisTurn === 0) {
            if (this.#client.commandQueue.length < BATCH_THRESHOLD) return;
            void yieldToEventLoop().then(() => this.#endTurn());
        }
        if (this.#commandsThisTurn % BATCH_SIZE === 0) {
            this.#corkedSocket?.uncork();
            this.#corkedSocket = this.#client.stream;
            this.#corkedSocket?.cork();
        }
        this.#commandsThisTurn += 1;
    }

    #endTurn(): void {
        this.#commandsThisTurn = 0;
        this.#corkedSocket?.uncork();
        this.#corkedSocket = undefined;
    }
}

/**
 * Gives a Cluster node a batcher of its own. The batcher runs when ioredis has already chosen the node of a command, so
 * its cost does not depend on the number of nodes.
 */
export function batchWritesOf(node: NodeClient): void {
    const batcher = new WriteBatcher(node);
    const sendCommand = node.sendCommand.bind(node);
    node.sendCommand = (command, stream) => {
        batcher.beforeWrite();
        return sendCommand(command, stream);
    };
}
