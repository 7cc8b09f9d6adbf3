/* Interprets the arguments of the constructor of `RedisLock`. */
import type { ConfigParams } from 'pip-services4-components-node';
import { isRedisClient, toConfigParams } from '../config/plainConfig';
import { validateClient, type IoredisClient } from '../connect/ConnectionFactory';
import { badArgument } from '../errors';
import type { MemoryStore } from '../store/memory/MemoryStore';

export type Source =
    | { readonly kind: 'none' }
    | { readonly kind: 'config'; readonly config: ConfigParams }
    | { readonly kind: 'client'; readonly client: IoredisClient }
    | { readonly kind: 'store'; readonly store: MemoryStore };

/**
 * Determines what the constructor has received. An error never quotes an argument, because a URI or a configuration can
 * contain a password.
 *
 * @param extraArguments the arguments after the first, which are rejected. Users of ioredis and redlock may pass them
 * out of habit.
 * @throws BadRequestException `BAD_ARGUMENT`
 * @throws ConfigException `BAD_OPTION`
 */
export function readSource(source: unknown, extraArguments: readonly unknown[]): Source {
    if (Array.isArray(source)) {
        throw badArgument(
            'source',
            'must not be an array. Pass one ioredis client or URI. For several servers, pass a configuration such as ' +
                "{ connections: [{ uri }, …], options: { topology: 'redlock' } }.",
        );
    }
    if (extraArguments.some((argument) => argument !== undefined)) {
        throw badArgument(
            'source',
            'must be the only argument of the constructor. Pass { connection: { uri }, options: { … } }. ' +
                'To set options beside an ioredis client, call configure({ options: { … } }).',
        );
    }
    if (source === undefined) return { kind: 'none' };
    if (typeof source === 'string') return { kind: 'config', config: toConfigParams({ connection: { uri: source } }) };
    if (typeof source !== 'object' || source === null) {
        throw badArgument('source', 'must be a URI such as redis://host:6379, a configuration, or an ioredis client.');
    }
    // `instanceof` would fail for a store from another copy of this package, as after `jest.resetModules()`.
    if ('loseLock' in source) return { kind: 'store', store: source as MemoryStore };
    if (!isRedisClient(source)) return { kind: 'config', config: toConfigParams(source) };
    // `isRedisClient` also accepts a client of another library, such as node-redis. `validateClient` then rejects
    // that client with an error that asks for ioredis, which helps more than an error about an invalid configuration.
    validateClient(source);
    return { kind: 'client', client: source as IoredisClient };
}
