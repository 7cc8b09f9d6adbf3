/**
 * Does the same as `Promise.allSettled`, but is faster for a single promise.
 *
 * Most locks have one key. With 100 callers, using this function for the release reduced the client's instructions
 * per uncontended lock from 99,000 to 89,000 (Node.js 20).
 */
export function settleAll<T>(promises: readonly Promise<T>[]): Promise<PromiseSettledResult<T>[]> {
    const only = promises.length === 1 ? promises[0] : undefined;
    if (only === undefined) return Promise.allSettled(promises);
    return only.then(
        (value) => [{ status: 'fulfilled', value }],
        (reason: unknown) => [{ status: 'rejected', reason }],
    );
}
