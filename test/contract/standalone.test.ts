import { assert } from 'chai';
import { Redis } from 'ioredis';
import { openLock } from '../support/locks';
import { recordClients } from '../support/recordClients';
import { RedisServer } from '../support/RedisServer';
import { waitFor } from '../support/waitFor';
import { assertHandoff, rotationContract, scriptCacheContract } from './connectionContract';
import { lockContract } from './lockContract';

suite('Standalone server', () => {
    let redis: RedisServer;

    setup(async () => {
        redis = await RedisServer.start();
    });

    lockContract(() => openLock(redis.settings));

    rotationContract(
        () => [redis],
        () => redis.settings,
        100,
    );

    scriptCacheContract(
        () => [redis],
        () => redis.settings,
    );

    suite('when the subscriber silently stops receiving', () => {
        /** The command connection, followed by each subscriber. */
        let clients: Redis[];

        async function handOff(breakSubscriber: (subscriber: Redis) => unknown): Promise<void> {
            const client = new Redis(redis.port, { lazyConnect: true });
            clients = recordClients(client);
            const waiter = await openLock({ 'options.command_timeout': 500 }, client);
            await assertHandoff(await openLock(redis.settings), waiter, () =>
                breakSubscriber(clients[1] ?? assert.fail('There is no subscriber')),
            );
        }

        test('serves the waiter through its periodic poll', () =>
            handOff((subscriber) => subscriber.removeAllListeners('message')));

        test('replaces the subscriber', async () => {
            await handOff((subscriber) => subscriber.stream.pause());
            await waitFor(() => clients.length > 2);
            assert.isTrue(clients[1]?.stream.destroyed);
        });
    });
});
