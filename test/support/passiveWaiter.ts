import type { Redis } from 'ioredis';
import { createHolderId } from '../../src/store/holderId';
import { NEW_TICKET } from '../../src/store/LockStore';
import { scriptKeysFor } from '../../src/store/redis/auxiliaryKeys';
import { ACQUIRE, type ContendedReply } from '../../src/store/redis/scripts';

const TTL_MS = 3_600_000;

/** A waiter that Redis regards as alive but that never reacts on its own, as if its process were paused. */
export interface PassiveWaiter {
    readonly holderId: string;
    /** Resolves to the reply of the ACQUIRE script. */
    poll(): Promise<unknown>;
}

/** Queues a passive waiter for a key that is held. The server must have the ACQUIRE script in its cache. */
export async function enqueuePassiveWaiter(
    redis: Redis,
    key: string,
    clientId: string,
    permits: number,
): Promise<PassiveWaiter> {
    const attributes = { clientId, permits, weight: 1, isLivenessDetectable: false, isResumed: false };
    const holderId = createHolderId({ ...attributes, traceId: undefined, owner: undefined }, Date.now());
    const keys = scriptKeysFor(key);
    const request = (ticket: number): Promise<unknown> =>
        redis.evalsha(ACQUIRE.sha, keys.length, ...keys, holderId, TTL_MS, ticket);
    const [, ticket] = (await request(NEW_TICKET)) as ContendedReply;
    return { holderId, poll: () => request(ticket) };
}
