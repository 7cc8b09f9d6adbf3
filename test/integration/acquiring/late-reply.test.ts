import { assert } from 'chai';
import type { Lease } from '../../../src';
import { FINAL_REPLY_TIMEOUT_MS } from '../../../src/acquire/Acquisition';
import { openLock } from '../../support/locks';
import { RedisServer } from '../../support/RedisServer';
import { realTime, stubTime } from '../../support/stubTime';
import { TcpProxy } from '../../support/TcpProxy';

/** Too long to pass during a test. */
const LONG_MS = 600_000;
/** Unlike the delay of any other timer. */
const TIMEOUT_MS = 3_600_001;

suite("A first reply that arrives just after a call's timeout", () => {
    let redis: RedisServer;

    setup(async () => (redis = await RedisServer.start()));

    /** The timeout passes while a proxy withholds the traffic. The wait for the final reply never ends. */
    async function tryWithLateReply(): Promise<Lease | null> {
        const proxy = await TcpProxy.start(redis.port);
        const lock = await openLock({ ...proxy.settings, 'options.command_timeout': LONG_MS });
        const actions = new Map<number, () => void>();
        stubTime({
            startTimer: (delay, action) => {
                actions.set(delay, action);
                return realTime.startTimer(delay === FINAL_REPLY_TIMEOUT_MS ? LONG_MS : delay, action);
            },
        });
        const timeOutAndReply = async (): Promise<void> => {
            await realTime.yieldToEventLoop();
            const onTimeout = actions.get(TIMEOUT_MS) ?? assert.fail();
            onTimeout();
            await realTime.yieldToEventLoop();
            proxy.heal();
        };

        proxy.partition();
        const call = lock.tryAcquire(null, 'key', { ttl: LONG_MS, timeout: TIMEOUT_MS });
        const [lease] = await Promise.all([call, timeOutAndReply()]);
        assert.isTrue(actions.has(FINAL_REPLY_TIMEOUT_MS));
        return lease;
    }

    test('gives the caller the lease of a free key', async () => {
        const lease = await tryWithLateReply();
        assert.isTrue(lease?.isHeld());
        assert.strictEqual(await redis.client.exists('key'), 1);
    });

    test('reports a busy key as busy, and not as an outage', async () => {
        await redis.client.set('key', 'another client');
        assert.isNull(await tryWithLateReply());
    });
});
