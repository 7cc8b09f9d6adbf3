/** Runs the recipes for HTTP routes as printed, on node:http with a stand-in for Express's router. */
import { EventEmitter, once } from 'node:events';
import { createServer, request as httpRequest } from 'node:http';
import type { ClientRequest, IncomingMessage, ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { assert } from 'chai';
import type { RedisLock } from '../../src';
import { errorCode } from '../../src/errors';
import { MemoryStore } from '../../src/store/memory/MemoryStore';
import { yieldToEventLoop } from '../../src/util/time';
import { afterTest } from '../support/hooks';
import { openLock } from '../support/locks';
import { isLocked, waitForWaiters } from '../support/lockState';
import { waitFor } from '../support/waitFor';
import { recipeWith, runRecipe } from './runRecipe';

type Handler = (request: IncomingMessage, response: ServerResponse) => Promise<unknown>;

const KEY = 'order:42';

for (const [title, route] of [
    ['The recipe that cancels a wait', '/orders/:id/ship'],
    ['The recipe that locks a route', '/orders/:id/cancel'],
] as const) {
    suite(title, () => {
        let lock: RedisLock;
        let port: number;
        let work: () => Promise<unknown>;
        let authenticate: (response: ServerResponse) => Promise<unknown>;
        let responses: ServerResponse[];
        /** For each handler that has ended, `completed` or the code of its error. */
        let outcomes: string[];

        function post(): ClientRequest {
            const request = httpRequest({ host: '127.0.0.1', port, method: 'POST', agent: false });
            return request.on('error', () => undefined).end('{}');
        }

        async function serve(handler: Handler, request: IncomingMessage, response: ServerResponse): Promise<void> {
            await text(request);
            responses.push(response);
            await authenticate(response);
            Object.assign(request, { params: { id: 42 } });
            Object.assign(response, { send: () => response.end() });
            try {
                await handler(request, response);
                outcomes.push('completed');
            } catch (error) {
                outcomes.push(errorCode(error));
                response.writeHead(500).end();
            }
        }

        setup(async () => {
            lock = await openLock({}, new MemoryStore());
            [work, authenticate, responses, outcomes] = [yieldToEventLoop, yieldToEventLoop, [], []];
            const server = createServer();
            const app = {
                post: (_path: string, handler: Handler) =>
                    server.on('request', (request, response) => void serve(handler, request, response)),
            };
            const code = ['function disconnectSignal', 'function lockedRoute', route].map(recipeWith).join('');
            await runRecipe(code, { app, lock, orders: { ship: () => work(), cancel: () => work() } });
            await once(server.listen(0, '127.0.0.1'), 'listening');
            afterTest(() => server.close().closeAllConnections());
            ({ port } = server.address() as AddressInfo);
        });

        test('serves POST requests that have to wait after their body has been read', async () => {
            const holder = await lock.acquire(null, KEY);
            for (let count = 0; count < 3; count++) post();
            await waitForWaiters(lock, KEY, 3);
            await holder.release();
            await waitFor(() => outcomes.length, 3);
            assert.deepEqual(outcomes, ['completed', 'completed', 'completed']);
        });

        test('leaves the key free if the client leaves while it waits', async () => {
            const holder = await lock.acquire(null, KEY);
            const client = post();
            await waitForWaiters(lock, KEY, 1);
            client.destroy();
            await waitFor(() => outcomes.length);
            await holder.release();
            assert.deepEqual(outcomes, ['LOCK_ABORTED']);
            assert.isFalse(await isLocked(lock, KEY));
        });

        test('does no work for a client that has left before the handler starts', async () => {
            authenticate = (response) => once(response, 'close');
            const client = post();
            await waitFor(() => responses.length);
            client.destroy();
            await waitFor(() => outcomes.length);
            assert.deepEqual(outcomes, ['LOCK_ABORTED']);
        });

        test('holds the lock until the work has ended, although the client has left', async () => {
            const gate = new EventEmitter();
            work = () => once(gate, 'open');
            const client = post();
            await waitFor(() => gate.listenerCount('open'));
            client.destroy();
            await waitFor(() => responses[0]?.destroyed);
            await yieldToEventLoop();
            assert.isTrue(await isLocked(lock, KEY));
            gate.emit('open');
            await waitFor(() => outcomes.length);
            assert.isFalse(await isLocked(lock, KEY));
        });
    });
}
