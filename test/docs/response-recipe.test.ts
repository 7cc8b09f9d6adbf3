/** Runs the guide's example of `fetch` under a lock as printed. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { assert } from 'chai';
import { MemoryStore } from '../../src/store/memory/MemoryStore';
import { afterTest } from '../support/hooks';
import { openLock } from '../support/locks';
import { blocksOf } from './pages';
import { runRecipe } from './runRecipe';

suite("The guide's example of fetch", () => {
    test('delivers the body, although the release aborts the signal of the request', async () => {
        const server = createServer((_, response) => response.setHeader('connection', 'close').end('{ "id": 42 }'));
        await once(server.listen(0, '127.0.0.1'), 'listening');
        afterTest(() => server.close());
        const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
        const example = blocksOf('docs/guide.md', 'js').find((block) => block.includes('fetch(')) ?? assert.fail();
        const scope = { lock: await openLock({}, new MemoryStore()), context: null, url };
        assert.deepEqual(await runRecipe(`${example} return order;`, scope), { id: 42 });
    });
});
