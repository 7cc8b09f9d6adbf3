import type { ConnectionFactory } from '../connect/ConnectionFactory';
import type { LockContext } from '../context';
import type { LockStore } from './LockStore';
import { RedisStore } from './RedisStore';
import { RedlockStore } from './redlock/RedlockStore';

/** Creates the store for the configured topology. It is not connected yet. */
export async function createStore(connectionFactory: ConnectionFactory, context: LockContext): Promise<LockStore> {
    const connections = await connectionFactory.resolve(context);
    const { settings } = connectionFactory;
    const stores = connections.map((connection) => new RedisStore(connection, settings));
    return settings.topology === 'redlock' ? new RedlockStore(stores) : (stores[0] as LockStore);
}
