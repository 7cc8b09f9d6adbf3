/** Runs the recipes for HTTP routes as printed, on the real Express and Fastify. */
import { EventEmitter, once } from 'node:events';
import {
    Agent,
    createServer,
    request as httpRequest,
    type ClientRequest,
    type IncomingMessage,
    type Server,
    type ServerResponse,
} from 'node:http';
import { connect } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { assert } from 'chai';
import express, { type RequestHandler } from 'express';
import { fastify } from 'fastify';
import type { RedisLock } from '../../src';
import { errorCode } from '../../src/errors';
import { MemoryStore } from '../../src/store/memory/MemoryStore';
import { yieldToEventLoop } from '../../src/util/time';
import { Gate } from '../support/eventLoop';
import { afterTest } from '../support/hooks';
import { openLock } from '../support/locks';
import { isLocked, waitForWaiters } from '../support/lockState';
import { waitFor } from '../support/waitFor';
import { recipeWith, runRecipe } from './runRecipe';

const KEY = 'order:42';

/** Runs before the route. */
type Middleware = (response: ServerResponse) => Promise<unknown>;

/** Adds the route whose code contains `excerpt` to `scope.app`. */
function addRoute(excerpt: string, scope: object): Promise<unknown> {
    return runRecipe(['function disconnectSignal', 'function addItem', excerpt].map(recipeWith).join(''), scope);
}

async function onExpress(scope: object, middleware: Middleware): Promise<Server> {
    // In any other environment, Express prints the errors of its routes.
    const app = express().set('env', 'test');
    app.use((_request, response, next) => void middleware(response).then(() => next()));
    // Express 4 ignores the promise of a handler, so hide that promise from Express 5 too.
    const post = (path: string, parseBody: RequestHandler, handler: RequestHandler): unknown =>
        app.post(path, parseBody, (request, response, next) => void handler(request, response, next));
    await addRoute('express.json()', { ...scope, app: { post }, express });
    return createServer(app);
}

async function onFastify(scope: object, middleware: Middleware): Promise<Server> {
    const app = fastify();
    app.addHook('preHandler', async (_request, reply) => middleware(reply.raw));
    await addRoute('reply.raw', { ...scope, app });
    await app.ready();
    return app.server;
}

/** Starts the server, and returns a function that posts an item, by default to order 42. */
async function listen(server: Server, action = 'items'): Promise<(sku?: number, id?: string) => ClientRequest> {
    await once(server.listen(0, '127.0.0.1'), 'listening');
    afterTest(() => server.close().closeAllConnections());
    const { port } = server.address() as AddressInfo;
    const headers = { 'content-type': 'application/json' };
    const options = { host: '127.0.0.1', port, headers, method: 'POST', agent: new Agent({ keepAlive: true }) };
    return (sku = 1, id = '42') =>
        httpRequest({ ...options, path: `/orders/${id}/${action}` })
            .on('error', () => undefined)
            .end(JSON.stringify({ sku }));
}

async function responseTo(request: ClientRequest): Promise<{ status?: number; body: string }> {
    const [response] = (await once(request, 'response')) as [IncomingMessage];
    return { status: response.statusCode, body: await text(response) };
}

/** Answers a request whose route is still running, as a timeout middleware does. Returns that request. */
function answer(response: ServerResponse, status: number): IncomingMessage {
    response.writeHead(status).end();
    return response.req;
}

for (const [framework, createApp] of [
    ['Express', onExpress],
    ['Fastify', onFastify],
] as const) {
    suite(`The recipe that locks an HTTP route, on ${framework}`, () => {
        let lock: RedisLock;
        let store: MemoryStore;
        let post: (sku?: number, id?: string) => ClientRequest;
        let savedOrder: { items: { sku: number }[] };
        /** Runs between the read of the order and its write. */
        let work: (signal: AbortSignal) => Promise<unknown>;
        let authenticate: Middleware;
        let responses: ServerResponse[];
        /** For each call of `withLock` that has ended, `completed` or the code of its error. */
        let outcomes: string[];

        function withLock(...args: Parameters<RedisLock['withLock']>): Promise<unknown> {
            const call = lock.withLock(...args);
            void call.then(() => 'completed', errorCode).then((outcome) => outcomes.push(outcome));
            return call;
        }

        setup(async () => {
            store = new MemoryStore();
            lock = await openLock({}, store);
            [work, authenticate, responses, outcomes] = [yieldToEventLoop, yieldToEventLoop, [], []];
            savedOrder = { items: [] };
            const orders = {
                async load(_id: number, { signal }: { signal: AbortSignal }): Promise<unknown> {
                    const order = structuredClone(savedOrder);
                    await work(signal);
                    return order;
                },
                async save(order: typeof savedOrder): Promise<void> {
                    await yieldToEventLoop();
                    savedOrder = order;
                },
            };
            const server = await createApp({ lock: { withLock }, orders }, (response) => {
                responses.push(response);
                return authenticate(response);
            });
            post = await listen(server);
        });

        test('sends the data that the callback returns', async () => {
            assert.deepEqual(await responseTo(post(7)), { status: 200, body: '{"items":[{"sku":7}]}' });
        });

        test('takes the same lock for another spelling of the id', async () => {
            work = async () => assert.isTrue(await isLocked(lock, KEY));
            assert.strictEqual((await responseTo(post(1, '042'))).status, 200);
        });

        test('answers an id that is no integer with 400', async () => {
            assert.strictEqual((await responseTo(post(1, 'tea'))).status, 400);
        });

        test('keeps the updates of all concurrent requests', async () => {
            const skus = Array.from({ length: 10 }, (_, sku) => sku);
            work = () => waitFor(() => responses.length, skus.length);
            await Promise.all(skus.map((sku) => responseTo(post(sku))));
            assert.sameMembers(
                savedOrder.items.map(({ sku }) => sku),
                skus,
            );
        });

        test('answers with the status of an error that the work throws', async () => {
            work = () => Promise.reject(Object.assign(new Error('No such order'), { status: 404 }));
            assert.include(await responseTo(post()), { status: 404 });
        });

        test('answers LOCK_TIMEOUT with 409', async () => {
            await lock.acquire(null, KEY);
            assert.include(await responseTo(post()), { status: 409 });
            assert.deepEqual(outcomes, ['LOCK_TIMEOUT']);
        });

        test('saves nothing, and answers with 500, if the order is loaded after the lock has been lost', async () => {
            work = (signal) => {
                store.loseLock(KEY);
                return waitFor(() => signal.aborted);
            };
            assert.include(await responseTo(post()), { status: 500 });
            assert.deepEqual(outcomes, ['LOCK_LOST']);
            assert.isEmpty(savedOrder.items);
        });

        test('serves POST requests that have to wait after their body has been read', async () => {
            const holder = await lock.acquire(null, KEY);
            for (let count = 0; count < 3; count++) post();
            await waitForWaiters(lock, KEY, 3);
            await holder.release();
            await waitFor(() => outcomes.length, 3);
            assert.deepEqual(outcomes, ['completed', 'completed', 'completed']);
        });

        test('leaves no waiter and no holder if the client leaves while it waits', async () => {
            const holder = await lock.acquire(null, KEY);
            const client = post();
            await waitForWaiters(lock, KEY, 1);
            client.destroy();
            await waitForWaiters(lock, KEY, 0);
            await holder.release();
            await waitFor(() => outcomes.length);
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

        test('adds the item once, and keeps the connection, if a timeout answers 503 and the client retries', async () => {
            const holder = await lock.acquire(null, KEY);
            const first = responseTo(post());
            await waitForWaiters(lock, KEY, 1);
            const { socket } = answer(responses[0] ?? assert.fail(), 503);
            assert.include(await first, { status: 503 });
            const retry = responseTo(post());
            await waitFor(() => responses.length, 2);
            await holder.release();
            assert.include(await retry, { status: 200 });
            assert.lengthOf(savedOrder.items, 1);
            assert.strictEqual(responses[1]?.req.socket, socket);
        });

        test('keeps the connection if a timeout answers 503 during the work', async () => {
            const gate = new EventEmitter();
            work = () => once(gate, 'open');
            const reply = responseTo(post());
            await waitFor(() => gate.listenerCount('open'));
            const { socket } = answer(responses[0] ?? assert.fail(), 503);
            await reply;
            gate.emit('open');
            await waitFor(() => outcomes.length);
            work = yieldToEventLoop;
            assert.include(await responseTo(post()), { status: 200 });
            assert.strictEqual(responses[1]?.req.socket, socket);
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

suite('The Express route of the page on shutdown', () => {
    for (const mishap of ['a timeout answers 503', 'the client gives up']) {
        test(`refunds once if ${mishap}, and the client retries`, async () => {
            const lock = await openLock({}, new MemoryStore());
            const holder = await lock.acquire(null, KEY);
            const refunds: number[] = [];
            const app = express().set('env', 'test');
            await runRecipe(['function disconnectSignal', 'app.listen(3000)'].map(recipeWith).join(''), {
                lock,
                payments: { refund: (id: number) => refunds.push(id) },
                app: { post: app.post.bind(app), listen: () => undefined },
                closeServerOnSignal: () => undefined,
            });
            const responses: ServerResponse[] = [];
            const server = createServer(app).on('request', (_, response) => responses.push(response));
            const post = await listen(server, 'refund');

            const first = post();
            await waitForWaiters(lock, KEY, 1);
            const firstResponse = responses[0] ?? assert.fail();
            if (mishap === 'the client gives up') {
                first.destroy();
                await once(firstResponse, 'close');
            } else {
                answer(firstResponse, 503);
                await responseTo(first);
            }
            const retry = responseTo(post());
            await waitFor(() => responses.length, 2);
            await holder.release();
            assert.include(await retry, { status: 200 });
            assert.deepEqual(refunds, [42]);
            assert.strictEqual(firstResponse.req.socket.destroyed, mishap === 'the client gives up');
        });
    }
});

suite('disconnectSignal', () => {
    for (const [status, isAborted] of [
        [202, false],
        [400, true],
        [503, true],
    ] as const) {
        test(`${isAborted ? 'aborts' : 'does not abort'} after ${status}, whether it is called before or after that response`, async () => {
            const code = `${recipeWith('function disconnectSignal')} return disconnectSignal;`;
            const disconnectSignal = (await runRecipe(code, {})) as (response: ServerResponse) => AbortSignal;
            const server = createServer();
            (await listen(server))();
            const [, response] = (await once(server, 'request')) as [IncomingMessage, ServerResponse];
            const earlySignal = disconnectSignal(response);
            answer(response, status);
            await once(response, 'close');
            assert.deepEqual([earlySignal.aborted, disconnectSignal(response).aborted], [isAborted, isAborted]);
        });
    }
});

suite('The recipe that locks an HTTP route, under HTTP/2', () => {
    for (const moment of ['before the handler starts', 'while it waits']) {
        test(`cancels the call of a client that leaves ${moment}`, async () => {
            const lock = await openLock({}, new MemoryStore());
            await lock.acquire(null, KEY);
            const app = fastify({ http2: true });
            const arrival = new Gate();
            app.addHook('preHandler', async (_request, reply) => {
                arrival.open();
                if (moment === 'before the handler starts') await once(reply.raw, 'close');
            });
            const failure = new Promise(
                (resolve) => void app.addHook('onError', async (_request, _reply, error) => resolve(error)),
            );
            await addRoute('reply.raw', { lock, app });
            const session = connect(await app.listen({ host: '127.0.0.1', port: 0 }));
            afterTest(() => app.close());
            afterTest(() => session.destroy());

            session.request({ ':method': 'POST', ':path': '/orders/42/items' }).end();
            await arrival.opened;
            if (moment === 'while it waits') await waitForWaiters(lock, KEY, 1);
            session.destroy();
            assert.strictEqual(errorCode(await failure), 'LOCK_ABORTED');
        });
    }
});
