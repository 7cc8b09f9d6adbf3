/* The interleavings that a real server produces too rarely. integration/faults/undelivered-releases has the outages. */
import { setImmediate as nextIteration } from 'node:timers/promises';
import { assert } from 'chai';
import { ConfigParams } from 'pip-services4-components-node';
import { readSettings } from '../../../src/config/settings';
import type { ConnectionListener } from '../../../src/connect/OutageTracker';
import type { RedisConnection } from '../../../src/connect/RedisConnection';
import type { Script } from '../../../src/connect/Script';
import { badOption, serverError } from '../../../src/errors';
import { forcedRelease, type Release } from '../../../src/store/LockStore';
import { RedisStore } from '../../../src/store/redis/RedisStore';
import { ACQUIRE } from '../../../src/store/redis/scripts';
import { LinkedList } from '../../../src/util/LinkedList';
import { RETRY_BATCH_SIZE } from '../../../src/util/retry';
import { monotonicNow } from '../../../src/util/time';
import { assertRejects } from '../../support/assertRejects';
import { afterTest } from '../../support/hooks';
import { outageError } from '../../support/outageError';
import { realTime, stubTime } from '../../support/stubTime';
import { waitFor } from '../../support/waitFor';

/** A message that has been sent, and that the test answers. */
interface Message {
    readonly name: string;
    reply(value: boolean): void;
    fail(error: Error): void;
}

suite('The release queue of a RedisStore', () => {
    let store: RedisStore;
    let connectionListener: ConnectionListener;
    let blocker: string;
    let sent: Message[];
    let mayHaveRun: boolean;

    const send = (name: string, refusal: unknown = 0): Promise<unknown> =>
        new Promise((resolve, fail) => void sent.push({ name, reply: (isYes) => resolve(isYes ? 1 : refusal), fail }));
    const names = (): string[] => sent.map(({ name }) => name);

    setup(async () => {
        [sent, mayHaveRun] = [[], true];
        const connection = {
            open: async (_probe: unknown, listener: ConnectionListener) => void (connectionListener = listener),
            close: () => undefined,
            mayHaveRunSince: () => mayHaveRun,
            run: (_script: unknown, _keys: unknown, [holderId]: string[]) => send(`release ${holderId}`),
            runReplicated: (script: Script, _keys: unknown, [holderId]: string[]) =>
                send(`request ${holderId}`, script === ACQUIRE ? ['contended', 0, 0, 0, blocker] : 0),
        };
        store = new RedisStore(connection as unknown as RedisConnection, readSettings(new ConfigParams()));
        await store.open({ onConnectionLost() {}, onConnectionRestored() {}, onNotification() {}, onWarning() {} });
        afterTest(() => store.close());
    });

    function release(holderId: string, terms: Partial<Release> = {}): Promise<boolean> {
        return store.release({ key: 'key', holderId, requestedAt: 0, retainUntil: 0, expiresAt: Infinity, ...terms });
    }

    /** @param namedBlocker the holder that a refusal names, as that of an acquire does. Without it, sends a renewal. */
    async function request(holderId: string, namedBlocker?: string): Promise<boolean> {
        if (namedBlocker === undefined) return store.renew('key', holderId, 1000);
        blocker = namedBlocker;
        return (await store.acquire('key', holderId, 1000)).status === 'granted';
    }

    /** Waits for the message with this index, answers it, and lets the queue react. */
    async function answer(index: number, outcome: boolean | Error): Promise<void> {
        await waitFor(() => sent[index]);
        if (typeof outcome === 'boolean') sent[index]?.reply(outcome);
        else sent[index]?.fail(outcome);
        await nextIteration();
    }

    async function failToRelease(holderId: string, terms?: Partial<Release>, error = outageError()): Promise<void> {
        const failure = assertRejects(release(holderId, terms));
        sent.at(-1)?.fail(error);
        await failure;
    }

    /** Simulates the loss of a server that was alive until now, and the end of its outage. */
    function reconnect(): void {
        connectionListener.onWritesAtRisk?.('server', { lastSeenAt: monotonicNow(), servedKey: () => true });
        connectionListener.onConnectionRestored('server', 0);
    }

    test('sends nothing twice if replies arrive in order', async () => {
        const results = Promise.all([request('a'), release('a'), request('b', 'another holder')]);
        for (const [index, reply] of [true, true, false].entries()) sent[index]?.reply(reply);
        assert.deepEqual(await results, [true, true, false]);
        assert.deepEqual(names(), ['request a', 'release a', 'request b']);
        assert.isFalse(store.hasPendingReleases);
    });

    test('repeats a refused request after the release that it overtook, which is not sent twice', async () => {
        const results = Promise.all([release('a'), request('b')]);
        await answer(1, false);
        assert.lengthOf(sent, 2);
        await answer(0, true);
        await answer(2, true);
        assert.deepEqual(await results, [true, true]);
        assert.deepEqual(names(), ['release a', 'request b', 'request b']);
    });

    test('repeats a refused transfer after the release that it overtook', async () => {
        void release('a');
        const fencingToken = store.transfer('key', 'previous holder', 'b', 1000);
        await answer(1, false);
        await answer(0, true);
        await answer(2, true);
        assert.isDefined(await fencingToken);
    });

    test('repeats a refused request although the retry of the release that it overtook has finished first', async () => {
        await failToRelease('a');
        const result = request('b', 'a');
        await answer(2, true);
        await answer(1, false);
        await answer(3, true);
        assert.isTrue(await result);
    });

    test('fails a refused request while the release that it overtook cannot be delivered', async () => {
        await failToRelease('a');
        const failure = assertRejects(request('b'), 'CONNECTION_FAILED');
        await answer(1, false);
        await answer(2, outageError());
        await failure;
    });

    test('lets a refusal stand if the release is of another key, or began later', async () => {
        void release('a', { key: 'another key' });
        const result = request('b');
        void release('c');
        await answer(1, false);
        assert.isFalse(await result);
    });

    test('repeats a release if a request of its holder was given up meanwhile, and so may run after it', async () => {
        const failure = assertRejects(request('a'));
        const released = release('a');
        await answer(0, outageError());
        await answer(1, false);
        await answer(2, true);
        await Promise.all([failure, released]);
        assert.deepEqual(names(), ['request a', 'release a', 'release a']);
        assert.isFalse(store.hasPendingReleases);
    });

    test('repeats a release after the request of its holder that it overtook, and reports the first reply', async () => {
        void request('a');
        const released = release('a');
        await answer(1, true);
        assert.isTrue(await released);
        assert.lengthOf(sent, 2);
        await answer(0, true);
        await answer(2, false);
        assert.deepEqual(names(), ['request a', 'release a', 'release a']);
        assert.isFalse(store.hasPendingReleases);
    });

    test('repeats a release that overtook a request of its holder, also if both replies arrive together', async () => {
        void request('a');
        void release('a');
        for (const index of [1, 0]) sent[index]?.reply(true);
        await answer(2, true);
        assert.deepEqual(names(), ['request a', 'release a', 'release a']);
    });

    test('repeats only delivered releases after a reconnect, and each only once at a time', async () => {
        void release('delivered');
        void release('in flight');
        await answer(0, true);
        reconnect();
        reconnect();
        await answer(2, false);
        await answer(1, true);
        await waitFor(() => !store.hasPendingReleases);
        assert.deepEqual(names(), ['release delivered', 'release in flight', 'release delivered']);
    });

    for (const wasHeld of [true, false]) {
        test(`a later failover ${wasHeld ? 'repeats a repetition that found its lock' : 'ignores a needless repetition'}`, async () => {
            let elapsed = 0;
            stubTime({ monotonicNow: () => elapsed });
            void release('a');
            await answer(0, true);
            elapsed = 4000;
            reconnect();
            await answer(1, wasHeld);
            elapsed = 8000;
            reconnect();
            assert.strictEqual(store.hasPendingReleases, wasHeld);
        });
    }

    test('probes with one release, and then delivers the others in batches', async () => {
        const count = 3 * RETRY_BATCH_SIZE;
        for (let index = 0; index < count; index++) await failToRelease(String(index));
        await answer(count, outageError());
        await answer(count + 1, true);
        assert.lengthOf(sent, count + 2 + RETRY_BATCH_SIZE);
    });

    test('does not let an unresponsive server delay the releases of another', async () => {
        await failToRelease('a', {}, outageError('first'));
        await failToRelease('b', { key: 'another key' }, outageError('second'));
        await waitFor(() => sent.length, 4);
    });

    test('does not let a migrating slot delay the other releases of its server', async () => {
        const migration = serverError('CONNECTION_FAILED', 'memory', 'is unavailable', { reason: 'TRYAGAIN' });
        await failToRelease('a', {}, migration);
        await failToRelease('b', { key: 'another key' });
        await waitFor(() => sent.length, 4);
    });

    test('does not keep a forced release that has failed', async () => {
        await failToRelease('a', forcedRelease('key', 'a'));
        assert.isFalse(store.hasPendingReleases);
    });

    test('drops a release once its key has expired', async () => {
        const expiresAt = realTime.monotonicNow() + 60_000;
        await failToRelease('a', { expiresAt });
        stubTime({ monotonicNow: () => expiresAt });
        await waitFor(() => !store.hasPendingReleases);
        assert.lengthOf(sent, 1);
    });

    test('drops a release that is rejected permanently', async () => {
        await failToRelease('a', {}, badOption('credential', 'is wrong.'));
        assert.isFalse(store.hasPendingReleases);
    });

    test('sends no release if no request of the holder can have run', async () => {
        mayHaveRun = false;
        assert.isFalse(await release('a'));
        assert.isEmpty(sent);
    });

    test('drops a failed release if the request ahead of it turned out not to have run', async () => {
        mayHaveRun = false;
        const failures = [assertRejects(request('a')), assertRejects(release('a'))];
        for (const message of sent) message.fail(outageError());
        await Promise.all(failures);
        assert.lengthOf(sent, 2);
        assert.isFalse(store.hasPendingReleases);
    });

    test('does not retry a release if the request ahead of it failed later, and cannot have run either', async () => {
        mayHaveRun = false;
        const failure = assertRejects(request('a'));
        await failToRelease('a');
        await answer(0, outageError());
        await failure;
        await waitFor(() => !store.hasPendingReleases);
        assert.lengthOf(sent, 2);
    });

    test('does not search all pending requests of a hot key for each release', () => {
        const count = 2000;
        // oxlint-disable-next-line typescript/unbound-method -- it is applied to the right receiver below
        const { toArray } = LinkedList.prototype;
        let visits = 0;
        LinkedList.prototype.toArray = function (matches, limit) {
            visits += toArray.call(this).length;
            return toArray.call(this, matches, limit);
        };
        afterTest(() => (LinkedList.prototype.toArray = toArray));
        mayHaveRun = false;
        for (let index = 0; index < count; index++) void request(`holder ${index}`);
        for (let index = 0; index < count; index++) void release(`holder ${index}`);
        assert.lengthOf(sent, 2 * count);
        assert.isBelow(visits, count ** 2 / 50);
    });
});
