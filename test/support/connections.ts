import { assert } from 'chai';
import { readConfiguration } from '../../src/config/Configuration';
import { ConnectionFactory, type IoredisClient } from '../../src/connect/ConnectionFactory';
import type { RedisConnection } from '../../src/connect/RedisConnection';
import { defineScript } from '../../src/connect/Script';
import { assertRejects } from './assertRejects';
import { afterTest } from './hooks';
import { toConfig, type Settings } from './locks';
import type { RedisServer } from './RedisServer';
import { waitFor } from './waitFor';

/** Appends ARGV[1] to a list, and returns the new length. Not idempotent, so that it reveals every execution. */
export const APPEND = defineScript(`return redis.call('rpush', KEYS[1], ARGV[1])`);

const PROBE = defineScript(`return redis.call('del', KEYS[1])`);

export interface ObservedConnection {
    readonly connection: RedisConnection;
    /** `lost` and `restored`, in the order in which the listener received them. */
    readonly events: readonly string[];
}

/** Opens a connection without a lock on top of it. It is closed after the test. */
export async function openConnection(settings: Settings, client?: IoredisClient): Promise<ObservedConnection> {
    const connectionFactory = new ConnectionFactory(readConfiguration(toConfig(settings)), { client });
    const [connection] = (await connectionFactory.resolve(null)) as [RedisConnection];
    afterTest(() => connection.close());
    const events: string[] = [];
    await connection.open(() => connection.run(PROBE, ['probe'], []), {
        onConnectionLost: () => void events.push('lost'),
        onConnectionRestored: () => void events.push('restored'),
        onWarning: () => undefined,
    });
    return { connection, events };
}

/**
 * Sends a request to a paused server, lets the client give it up, and asserts that the server never executes it.
 *
 * The request is larger than the server's receive window, so its end stays with the client's kernel, as lost packets do.
 *
 * @param giveUp makes the client abandon its socket; by default, the stall does
 */
export async function assertAbandonedRequestIsDiscarded(
    connection: RedisConnection,
    server: RedisServer,
    giveUp?: () => unknown,
): Promise<void> {
    const key = 'abandoned';
    await server.client.del(key);
    await connection.run(APPEND, [key], ['cached']);
    const primary = (await connection.primaries()).find(({ address }) => address === connection.addressOf(key));
    const clientId = Number(await primary?.call('client', 'id'));
    server.pause();
    const request = connection.run({ ...APPEND, hasIdempotentReply: false }, [key], ['x'.repeat(1_000_000)]);
    await Promise.all([assertRejects(request, 'CONNECTION_FAILED'), giveUp?.()]);
    server.resume();
    await waitFor(() => server.client.client('LIST', 'ID', clientId), '');
    assert.strictEqual(await server.client.llen(key), 1, 'the abandoned request was executed');
}
