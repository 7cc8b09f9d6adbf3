import { assert } from 'chai';
import { MemoryStore } from '../../src/store/MemoryStore';
import { RedlockStore } from '../../src/store/redlock/RedlockStore';
import { waitForWaiters } from '../support/lockState';
import { openLock } from '../support/locks';
import { waitFor } from '../support/waitFor';

suite('acquiredAt', () => {
    test('is the time of the grant for a holder that had to wait', async () => {
        const lock = await openLock({}, new MemoryStore());
        const first = await lock.acquire(null, 'key');
        const waiting = lock.acquire(null, 'key');
        await waitForWaiters(lock, 'key', 1);
        const queuedBy = Date.now();
        await waitFor(() => Date.now() > queuedBy);
        await first.release();
        await waiting;
        const [holder] = (await lock.inspect(null, 'key')).holders.filter((candidate) => !candidate.foreign);
        assert.isAbove(Number(holder?.acquiredAt), queuedBy);
    });

    test('is the earliest time that a Redlock node reports', async () => {
        const nodes = [[2000], [1000], []].map((times) => {
            const node = new MemoryStore();
            const inspect = node.inspect.bind(node);
            const acquiredAt = new Map(times.map((time) => ['holder', time]));
            node.inspect = async (key) => ({ ...(await inspect(key)), holderIds: ['holder'], acquiredAt });
            return node;
        });
        assert.strictEqual((await new RedlockStore(nodes).inspect('key')).acquiredAt.get('holder'), 1000);
    });
});
