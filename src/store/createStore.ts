import type { ConnectionFactory } from '../connect/ConnectionFactory';
import type { RedisConnection } from '../connect/RedisConnection';
import type { LockContext } from '../context';
import type { LockStore } from './LockStore';
import { RedisStore } from './redis/RedisStore';
import { REDLOCK_NODE_POLICY, RedlockStore } from './redlock/RedlockStore';

/** Creates the store for the configured topology. It is not connected yet. */
export async function createStore(connectionFactory: ConnectionFactory, context: LockContext): Promise<LockStore> {
    const connections = await connectionFactory.resolve(context);
    const { settings } = connectionFactory;
    if (settings.topology !== 'redlock') return new RedisStore(connections[0] as RedisConnection, settings);
    return new RedlockStore(connections.map((connection) => new RedisStore(connection, settings, REDLOCK_NODE_POLICY)));
}
