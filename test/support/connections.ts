import { ConnectionFactory } from '../../src/connect/ConnectionFactory';
import type { RedisConnection } from '../../src/connect/RedisConnection';
import { defineScript } from '../../src/connect/Script';
import { afterTest } from './hooks';
import { toConfig } from './locks';
import type { Settings } from './locks';

/** Appends ARGV[1] to a list, and returns the new length. Not idempotent, so that it reveals every execution. */
export const APPEND = defineScript(`return redis.call('rpush', KEYS[1], ARGV[1])`);

const PROBE = defineScript(`return redis.call('del', KEYS[1])`);

export interface ObservedConnection {
    readonly connection: RedisConnection;
    /** `lost` and `restored`, in the order in which the listener received them. */
    readonly events: readonly string[];
}

/** Opens a connection without a lock on top of it. It is closed after the test. */
export async function openConnection(settings: Settings): Promise<ObservedConnection> {
    const connectionFactory = new ConnectionFactory();
    connectionFactory.configure(toConfig(settings));
    const [connection] = (await connectionFactory.resolve(null)) as [RedisConnection];
    afterTest(() => connection.close());
    const events: string[] = [];
    await connection.open(() => connection.run(PROBE, ['probe'], []), {
        onConnectionLost: () => void events.push('lost'),
        onConnectionRestored: () => void events.push('restored'),
    });
    return { connection, events };
}
