import { assert } from 'chai';
import { Redis } from 'ioredis';
import { SentinelConnection } from '../../../src/connect/ioredis/sentinel/SentinelConnection';
import { afterTest } from '../../support/hooks';
import { RedisServer } from '../../support/RedisServer';
import { stubTime } from '../../support/stubTime';
import { TcpProxy } from '../../support/TcpProxy';
import { waitFor } from '../../support/waitFor';

function connectTo({ host, port }: { host: string; port: number }, tls?: object): [SentinelConnection, Redis] {
    const client = new Redis({ host, port, tls, lazyConnect: true, retryStrategy: null });
    const connection = new SentinelConnection(client, 'locks', 60_000);
    afterTest(() => connection.close());
    return [connection, client];
}

suite('A connection to a Sentinel', () => {
    for (const isReplica of [false, true]) {
        test(`reports that the Sentinel names a ${isReplica ? 'replica' : 'primary'}`, async () => {
            const { host, port } = await RedisServer.start(isReplica ? ['--replicaof', '127.0.0.1', '1'] : []);
            const sentinel = await RedisServer.start(['--sentinel'], `sentinel monitor locks ${host} ${port} 1`);
            // The Sentinel learns the server's id together with its role.
            await waitFor(async () =>
                /runid,\w/.test(String(await sentinel.client.call('SENTINEL', 'MASTER', 'locks'))),
            );
            const [connection] = connectTo(sentinel);
            assert.strictEqual((await connection.ask()).namesReplica, isReplica);
        });
    }

    test('takes no further questions if the Sentinel lacks RESP3', async () => {
        const config = 'sentinel monitor locks 127.0.0.1 1 1\nrename-command hello ""';
        const [connection] = connectTo(await RedisServer.start(['--sentinel'], config));
        await connection.ask();
        assert.isFalse(connection.takesQuestions);
    });

    for (const usesTls of [true, false]) {
        test(`${usesTls ? 'reports a' : 'without TLS, reports no'} stalled handshake if the Sentinel stays silent`, async () => {
            const proxy = await TcpProxy.start(1);
            proxy.partition();
            const [connection, client] = connectTo(proxy, usesTls ? {} : undefined);
            // The time is up as soon as the connection has been accepted.
            stubTime({ waitAtMost: () => waitFor(() => client.stream?.connecting, false).then(() => undefined) });
            assert.match(await connection.ask().then(() => '', String), /no reply/);
            assert.strictEqual(connection.isStalledOnTls, usesTls);
        });
    }
});
