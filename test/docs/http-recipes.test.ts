/** Runs the recipes for HTTP routes as printed, on the real Express and Fastify. */
import { EventEmitter, once } from 'node:events';
import { createServer, request as httpRequest } from 'node:http';
import type { ClientRequest, IncomingMessage, Server, ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { PassThrough } from 'node:stream';
import { text } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';
import { assert } from 'chai';
import express from 'express';
import { fastify, type FastifyReply } from 'fastify';
import type { RedisLock } from '../../src';
import { errorCode } from '../../src/errors';
import { MemoryStore } from '../../src/store/memory/MemoryStore';
import { yieldToEventLoop } from '../../src/util/time';
import { afterTest } from '../support/hooks';
import { openLock } from '../support/locks';
import { isLocked, waitForWaiters } from '../support/lockState';
import { waitFor } from '../support/waitFor';
import { recipeWith, runRecipe } from './runRecipe';

const KEY = 'order:42';

/** Runs after the framework has read the request's body, and before the route. */
type Middleware = (response: ServerResponse) => Promise<unknown>;

/** Runs code that adds a route to `scope.app`, and that can use the helpers of the recipes. */
function addRoute(code: string, scope: object): Promise<unknown> {
    return runRecipe(recipeWith('function disconnectSignal') + recipeWith('function lockedRoute') + code, scope);
}

async function onExpress(code: string, scope: object, middleware: Middleware): Promise<Server> {
    // In any other environment, Express prints the errors of its routes.
    const app = express().set('env', 'test');
    app.use(express.json(), (_request, response, next) => void middleware(response).then(() => next()));
    await addRoute(code, { ...scope, app });
    return createServer(app);
}

async function onFastify(code: string, scope: object, middleware?: Middleware): Promise<Server> {
    const app = fastify();
    app.addHook('preHandler', async (_request, reply) => middleware?.(reply.raw));
    await addRoute(code, { ...scope, app });
    await app.ready();
    return app.server;
}

/** Starts the server, and returns a function that sends a POST request to `path`. */
async function listen(server: Server, path: string): Promise<() => ClientRequest> {
    await once(server.listen(0, '127.0.0.1'), 'listening');
    afterTest(() => server.close().closeAllConnections());
    const { port } = server.address() as AddressInfo;
    const headers = { 'content-type': 'application/json' };
    return () => {
        const request = httpRequest({ host: '127.0.0.1', port, path, headers, method: 'POST', agent: false });
        return request.on('error', () => undefined).end('{}');
    };
}

async function responseTo(request: ClientRequest): Promise<{ status?: number; body: string }> {
    const [response] = (await once(request, 'response')) as [IncomingMessage];
    return { status: response.statusCode, body: await text(response) };
}

for (const [title, createApp, route, body] of [
    ['The recipe that cancels a wait, on Express', onExpress, '/orders/:id/ship', ''],
    ['The recipe that locks a route, on Express', onExpress, '/orders/:id/cancel', '{"cancelled":true}'],
    ['The recipe that locks a route, on Fastify', onFastify, '/orders/:id/cancel', '{"cancelled":true}'],
] as const) {
    suite(title, () => {
        let lock: RedisLock;
        let store: MemoryStore;
        let post: () => ClientRequest;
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
            const change = (_id: string, { signal }: { signal: AbortSignal }): unknown => work(signal);
            const scope = { lock: { withLock }, orders: { ship: change, cancel: change } };
            const server = await createApp(recipeWith(route), scope, (response) => {
                responses.push(response);
                return authenticate(response);
            });
            post = await listen(server, route.replace(':id', '42'));
        });

        test('sends the response of the handler', async () => {
            assert.deepEqual(await responseTo(post()), { status: 200, body });
        });

        test('answers LOCK_TIMEOUT with 409', async () => {
            work = () => lock.acquire(null, KEY, { timeout: 0 });
            assert.include(await responseTo(post()), { status: 409 });
        });

        test('answers with 500 if the work completes after the lock has been lost', async () => {
            work = (signal) => {
                store.loseLock(KEY);
                return waitFor(() => signal.aborted);
            };
            assert.include(await responseTo(post()), { status: 500 });
            assert.deepEqual(outcomes, ['LOCK_LOST']);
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

suite('A locked route whose client falls silent during an upload', () => {
    for (const [framework, createApp, parser] of [
        ['Express', onExpress, ''],
        ['Fastify', onFastify, "app.addContentTypeParser('*', async () => undefined);"],
    ] as const) {
        test(`frees its key on ${framework}`, async () => {
            const lock = await openLock({}, new MemoryStore());
            // Makes the recipe's limit pass a hundred times as fast.
            const withLock = (...[context, key, options, callback]: Parameters<RedisLock['withLock']>): unknown =>
                lock.withLock(
                    context,
                    key,
                    { ...options, maxHoldTime: (options.maxHoldTime ?? Infinity) / 100 },
                    callback,
                );
            let upload: Promise<string> | undefined;
            const handler = (request: IncomingMessage & { raw?: IncomingMessage }): unknown =>
                (upload = text(request.raw ?? request));
            const code = `${parser} app.post('/', lockedRoute(lock, () => '${KEY}', handler));`;
            const server = await createApp(code, { lock: { withLock }, handler }, yieldToEventLoop);
            await listen(server, '/');
            const { port } = server.address() as AddressInfo;
            const client = httpRequest({ host: '127.0.0.1', port, method: 'POST', agent: false });
            client.on('error', () => undefined).write('The first part');
            await waitFor(() => upload !== undefined);
            await waitFor(() => isLocked(lock, KEY), false);
        });
    }
});

suite('The response of a locked route on Fastify', () => {
    const ROUTE = `app.post('/', lockedRoute(lock, () => '${KEY}', (request, reply) => handler(reply)));`;
    let lock: RedisLock;

    async function released(): Promise<void> {
        await waitFor(() => isLocked(lock, KEY), false);
        await yieldToEventLoop();
    }

    setup(async () => {
        lock = await openLock({}, new MemoryStore());
    });

    test('is the value that the handler returns', async () => {
        const post = await listen(await onFastify(ROUTE, { lock, handler: () => null }), '/');
        assert.deepEqual(await responseTo(post()), { status: 200, body: 'null' });
    });

    test('is complete although an onSend hook outlasts the lock', async () => {
        const onSend = async (_request: unknown, _reply: unknown, payload: unknown): Promise<unknown> => {
            if (payload !== undefined) await released();
            return payload;
        };
        const handler = (reply: FastifyReply): void => void reply.send('done');
        const server = await onFastify(`app.addHook('onSend', onSend); ${ROUTE}`, { lock, handler, onSend });
        const post = await listen(server, '/');
        assert.deepEqual(await responseTo(post()), { status: 200, body: 'done' });
    });

    for (const [description, handler] of [
        ['returns it', '(request, reply) => reply.send(body())'],
        ['returns it from an async function', 'async (request, reply) => reply.send(body())'],
        ['awaits it', 'async (request, reply) => { await reply.send(body()); }'],
        ['returns it under a second lock', "lockedRoute(lock, () => 'other', (request, reply) => reply.send(body()))"],
    ]) {
        for (const delay of ['stream', 'onSend hook']) {
            test(`does not keep the lock through a slow ${delay} if the handler ${description}`, async () => {
                const stream = new PassThrough();
                const body = (): unknown => {
                    void released().then(
                        () => stream.end('done'),
                        () => stream.end('still locked'),
                    );
                    return stream;
                };
                const hook = delay === 'stream' ? '' : "app.addHook('onSend', (_, __, payload) => text(payload));";
                const code = `${hook} app.post('/', lockedRoute(lock, () => '${KEY}', ${handler}));`;
                const post = await listen(await onFastify(code, { lock, body, text }), '/');
                assert.deepEqual(await responseTo(post()), { status: 200, body: 'done' });
            });
        }
    }

    test('is streamed under the lock if the handler awaits its pipeline', async () => {
        async function* source(): AsyncGenerator<string> {
            await yieldToEventLoop();
            yield String(await isLocked(lock, KEY));
        }
        const handler = (reply: FastifyReply): Promise<void> => pipeline(source, reply.raw);
        const post = await listen(await onFastify(ROUTE, { lock, handler }), '/');
        assert.deepEqual(await responseTo(post()), { status: 200, body: 'true' });
        await released();
    });

    test("can come from Fastify's `this`", async () => {
        const code = `app.decorate('greeting', 'hello');
            app.post('/', lockedRoute(lock, () => '${KEY}', function () { return this.greeting; }));`;
        const post = await listen(await onFastify(code, { lock }), '/');
        assert.deepEqual(await responseTo(post()), { status: 200, body: 'hello' });
    });

    // Compression also turns a response into a stream.
    test('can be a stream, for which the release does not wait', async () => {
        const handler = (reply: FastifyReply): void => {
            const stream = new PassThrough();
            void reply.send(stream);
            void released().then(() => stream.end('done'));
        };
        const post = await listen(await onFastify(ROUTE, { lock, handler }), '/');
        assert.deepEqual(await responseTo(post()), { status: 200, body: 'done' });
    });
});
