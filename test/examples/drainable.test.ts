import { once } from 'node:events';
import { Agent, createServer, get, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { mock } from 'node:test';
import { assert } from 'chai';
import { drainable } from '../../examples/shop/drainable';
import { testInOwnProcess } from '../support/ownProcess';
import { waitFor } from '../support/waitFor';

/** More than the operating system buffers for a client that is not reading. */
const RESPONSE_BYTES = 48_000_000;

suite('drainable', () => {
    for (const moment of ['before', 'during']) {
        // The mock would also replace the timers of other tests in the same process.
        testInOwnProcess(`delivers a large response, sent ${moment} the shutdown, to a slow client`, async () => {
            const server = createServer({ keepAliveTimeout: 0 });
            const drain = drainable(server, 600_000);
            await once(server.listen(0, '127.0.0.1'), 'listening');
            mock.timers.enable({ apis: ['setInterval'] });
            const { port } = server.address() as AddressInfo;
            const request = get({ host: '127.0.0.1', port, agent: new Agent({ keepAlive: true }) });
            const [, response] = (await once(server, 'request')) as [IncomingMessage, ServerResponse];

            let isDrained = false;
            if (moment === 'before') response.end(Buffer.alloc(RESPONSE_BYTES));
            void drain().then(() => (isDrained = true));
            if (moment === 'during') response.end(Buffer.alloc(RESPONSE_BYTES));
            const [download] = (await once(request, 'response')) as [IncomingMessage];
            assert.isFalse(response.writableFinished);
            mock.timers.tick(5000);
            assert.strictEqual((await buffer(download)).length, RESPONSE_BYTES);

            // A connection that was kept alive is idle now, and must close within a second.
            await waitFor(() => response.writableFinished);
            mock.timers.tick(1000);
            await waitFor(() => isDrained);
        });
    }
});
