/** At the start of a Cluster scenario, these hash tags belong to the first, second and third primary. */
export const TAGS = ['b', 'c', 'a'] as const;

/** The most clients that can go through a fault. */
export const MAX_CLIENT_COUNT = 24;

/** The index of the control client, which connects after the fault. */
export const CONTROL_INDEX = MAX_CLIENT_COUNT;

/**
 * A guard key is held in our deployment from start to end, so a client that is granted one has become a second holder.
 * Each client has its own, so that clients which stray to the same server cannot refuse each other there.
 */
export function guardKey(tag: string, clientIndex: number): string {
    return `{${tag}}guard:${clientIndex}`;
}

export function guardKeys(tag: string): string[] {
    return Array.from({ length: CONTROL_INDEX + 1 }, (_, index) => guardKey(tag, index));
}
