interface Client {
    duplicate(...overrides: never[]): unknown;
    once(event: 'connecting', listener: () => void): unknown;
}

/**
 * Reveals the ioredis clients that a lock derives from an application's client.
 *
 * @returns a list that receives each one when it connects: the command connection, followed by each subscriber
 */
export function recordClients<T extends Client>(original: T, clients: T[] = []): T[] {
    const duplicate = original.duplicate.bind(original);
    original.duplicate = (...overrides) => {
        const copy = duplicate(...overrides) as T;
        copy.once('connecting', () => clients.push(copy));
        recordClients(copy, clients);
        return copy;
    };
    return clients;
}
