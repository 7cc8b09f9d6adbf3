/** Runs the block on the toolkit's `ILock` as printed. */
import { assert } from 'chai';
import { errorCode } from '../../src/errors';
import { openLock } from '../support/locks';
import { waitForWaiters } from '../support/lockState';
import { RedisServer } from '../support/RedisServer';
import { blocksOf } from './pages';
import { runRecipe } from './runRecipe';
import { replyOrGiveUp } from './toolkitClient';

const BLOCK = blocksOf('docs/toolkit.md', 'ts').find((block) => block.includes('acquireLock(')) ?? assert.fail();

suite('The ILock block', () => {
    test("ships once if the toolkit's client waits behind a crashed holder, and then retries", async () => {
        const server = await RedisServer.start();
        const lock = await openLock(server.settings);
        const shipped: number[] = [];
        const orders = { ship: (id: number) => shipped.push(id) };
        const request = (): Promise<string> => runRecipe(BLOCK, { lock, orders }).then(() => 'shipped', errorCode);

        await server.client.set('order:42', 'crashed holder');
        const first = request();
        await waitForWaiters(lock, 'order:42', 1);
        const reply = await replyOrGiveUp(first);
        await server.client.del('order:42');
        await Promise.all([first, request()]);
        assert.deepEqual({ reply, shipped }, { reply: 'LOCK_TIMEOUT', shipped: [42] });
    });
});
