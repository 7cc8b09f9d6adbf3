/** At the start of a scenario, these hash tags belong to the first, second and third primary. */
export const TAGS = ['b', 'c', 'a'] as const;

/** The number of clients that go through a fault. The control client, which connects afterwards, has the next index. */
export const CLIENT_COUNT = 8;

/**
 * A guard key is held in our Cluster from start to end, so a client that is granted one has become a second holder.
 * Each client has its own, so that clients which stray to the same server cannot refuse each other there.
 */
export function guardKey(tag: string, clientIndex: number): string {
    return `{${tag}}guard:${clientIndex}`;
}
