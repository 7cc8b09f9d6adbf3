/* The interleavings that a test cannot arrange on a real server. integration/acquiring/handoff has the other cases. */
import { setImmediate as nextIteration } from 'node:timers/promises';
import { assert } from 'chai';
import type { Lease, RedisLock } from '../../../src';
import { ConnectionFactory } from '../../../src/connect/ConnectionFactory';
import type { ConnectionListener } from '../../../src/connect/OutageTracker';
import type { RedisConnection } from '../../../src/connect/RedisConnection';
import type { Script } from '../../../src/connect/Script';
import { ACQUIRE } from '../../../src/store/redis/scripts';
import { afterTest } from '../../support/hooks';
import { openLock } from '../../support/locks';
import { outageError } from '../../support/outageError';
import { realTime, stubTime } from '../../support/stubTime';
import { waitFor } from '../../support/waitFor';

const HOUR = 3_600_000;
const TTL_MS = 9000;

/** The token in the handoff message, and the token in the reply to any later request. */
const [HANDOFF_TOKEN, POLL_TOKEN] = [1, 2];

const CONTENDED = ['contended', 7, 0, HOUR, 'another holder'];

/** A waiter's first poll for the key `busy`, which the test answers. */
interface Poll {
    readonly holderId: string;
    readonly nonce: string;
    readonly reply: (value: unknown) => void;
}

suite('A waiter that is sent a handoff with the nonce of its poll', () => {
    let lock: RedisLock;
    let connectionListener: ConnectionListener;
    let publish: (message: string) => void;
    let firstPoll: Poll | undefined;
    let lease: Promise<Lease>;
    /** The clocks stand still, and a timer fires only if the test calls it. */
    let clocks: { monotonic: number; wallClock: number };
    let timers: { readonly delay: number; readonly fire: () => void }[];

    setup(async () => {
        [firstPoll, timers] = [undefined, []];
        clocks = { monotonic: realTime.monotonicNow(), wallClock: realTime.wallClockNow() };
        stubTime({
            monotonicNow: () => clocks.monotonic,
            wallClockNow: () => clocks.wallClock,
            startTimer: (delay, fire) => (timers.push({ delay, fire }), realTime.startTimer(HOUR, fire)),
        });
        const connection = {
            isSubscribed: true,
            checkRelay: () => undefined,
            open: async (_probe: unknown, listener: ConnectionListener) => void (connectionListener = listener),
            close: () => undefined,
            subscribe: async (_channel: string, onMessage: typeof publish) => void (publish = onMessage),
            mayHaveRunSince: () => true,
            currentAddressOf: (address: string) => address,
            run: async () => 1,
            runReplicated,
        };
        // oxlint-disable-next-line typescript/unbound-method -- it is only put back
        const { resolve } = ConnectionFactory.prototype;
        ConnectionFactory.prototype.resolve = async () => [connection as unknown as RedisConnection];
        afterTest(() => (ConnectionFactory.prototype.resolve = resolve));
        lock = await openLock({ 'options.ttl': TTL_MS });
    });

    async function runReplicated(script: Script, [key]: string[], args: string[]): Promise<unknown> {
        if (script !== ACQUIRE) return 1;
        if (key !== 'busy' || firstPoll !== undefined) return POLL_TOKEN;
        const [holderId = '', , ticket, nonce = ''] = args;
        return ticket === undefined ? CONTENDED : new Promise((reply) => (firstPoll = { holderId, nonce, reply }));
    }

    /** Starts a call, and returns when its poll is in flight. */
    async function sendPoll(keys = ['busy']): Promise<void> {
        lease = lock.acquire(null, keys);
        await waitFor(() => firstPoll);
    }

    async function answerPoll(reply: unknown = CONTENDED): Promise<void> {
        firstPoll?.reply(reply);
        await nextIteration();
    }

    async function standBy(keys?: string[]): Promise<void> {
        await sendPoll(keys);
        await answerPoll();
    }

    function handOff(): void {
        publish(`${HANDOFF_TOKEN} ${firstPoll?.nonce} ${firstPoll?.holderId}`);
    }

    function loseConnection(): void {
        connectionListener.onConnectionLost('server', outageError(), false);
    }

    async function token(): Promise<number> {
        return (await lease).fencingTokenFor('busy');
    }

    test('accepts it after the reply to the poll', async () => {
        await standBy();
        handOff();
        assert.strictEqual(await token(), HANDOFF_TOKEN);
    });

    test('accepts it if it overtakes that reply', async () => {
        await sendPoll();
        handOff();
        await answerPoll();
        assert.strictEqual(await token(), HANDOFF_TOKEN);
    });

    test('accepts it for the last of several keys', async () => {
        await standBy(['a', 'busy']);
        handOff();
        assert.strictEqual(await token(), HANDOFF_TOKEN);
    });

    test('polls again if it has renewed its other keys meanwhile, which may then outlast that key', async () => {
        await standBy(['a', 'busy']);
        const renewal = timers.find(({ delay }) => delay > TTL_MS / 4 && delay <= TTL_MS / 3) ?? assert.fail();
        renewal.fire();
        handOff();
        assert.strictEqual(await token(), POLL_TOKEN);
    });

    test('polls again if the poll has failed', async () => {
        await sendPoll();
        handOff();
        await answerPoll(Promise.reject(outageError()));
        assert.strictEqual(await token(), POLL_TOKEN);
    });

    test('polls again if it has lost its connection between the handoff and the reply to the poll', async () => {
        await sendPoll();
        handOff();
        loseConnection();
        await answerPoll();
        assert.strictEqual(await token(), POLL_TOKEN);
    });

    test('polls again if it has lost its connection since that reply', async () => {
        await standBy();
        loseConnection();
        handOff();
        assert.strictEqual(await token(), POLL_TOKEN);
    });

    test('polls again if it has reconnected since that reply', async () => {
        await standBy();
        loseConnection();
        connectionListener.onConnectionRestored('server', 0);
        handOff();
        assert.strictEqual(await token(), POLL_TOKEN);
    });

    for (const [clock, situation] of [
        ['monotonic', 'although the wall clock was set back'],
        ['wallClock', 'because the machine was suspended'],
    ] as const) {
        test(`polls again if the poll is older than 10% of the TTL, ${situation}`, async () => {
            await standBy();
            clocks[clock] += TTL_MS / 10 + 1;
            handOff();
            assert.strictEqual(await token(), POLL_TOKEN);
        });
    }
});
