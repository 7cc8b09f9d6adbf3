import { assert } from 'chai';
import { Dialer } from '../../../src/connect/ioredis/cluster/Dialer';
import type { Location } from '../../../src/connect/ioredis/cluster/SlotMap';
import type { NodeClient } from '../../../src/connect/ioredis/RedisClient';
import { waitFor } from '../../support/waitFor';
import { FakeNetwork, PORT } from './FakeNetwork';

const SEED = { host: 'seed.invalid', port: PORT, tls: {} };
const TIMEOUT_MS = 20;

suite('A seed with its own options', () => {
    let dialer: Dialer;
    let dialled: Location[];
    let lookups: number;
    let isResolverSilent: boolean;

    setup(() => {
        [dialled, lookups, isResolverSilent] = [[], 0, false];
        const createClient = (location: Location): NodeClient => {
            dialled.push(location);
            return new FakeNetwork().createClient(location);
        };
        dialer = new Dialer([SEED], TIMEOUT_MS, createClient, {
            // Each lookup gives another address.
            dnsLookup: (_name, callback) => {
                lookups += 1;
                if (!isResolverSilent) callback(null, `10.0.0.${lookups}`);
            },
        });
    });

    test('is looked up only once for concurrent connections', async () => {
        await Promise.all([dialer.resolveSeed(SEED), dialer.resolveSeed(SEED)]);
        assert.strictEqual(lookups, 1);
    });

    test('keeps its options at an address to which its name no longer leads', async () => {
        const former = await dialer.resolveSeed(SEED);
        await waitFor(async () => (await dialer.resolveSeed(SEED)).host !== former.host);
        dialer.createClient({ host: former.host, port: PORT });
        assert.deepEqual(dialled, [{ ...SEED, host: former.host }]);
    });

    test('is looked up again after a lookup that never returns', async () => {
        isResolverSilent = true;
        void dialer.resolveSeed(SEED);
        await waitFor(() => lookups > 0);
        isResolverSilent = false;
        let isResolved = false;
        await waitFor(() => {
            void dialer.resolveSeed(SEED).then(() => (isResolved = true));
            return isResolved;
        });
    });
});
