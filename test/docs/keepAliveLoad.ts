/** Sends SIGTERM to its own process under keep-alive load. package.test.ts copies this file next to the recipes. */
import { once } from 'node:events';
import { Agent, get, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import { connect, type AddressInfo, type Socket } from 'node:net';
import { mock } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import type { RedisLock } from 'pip-services4-redis-lock-node';

const BUSY_CLIENTS = 5;

/** Sends requests over one keep-alive connection, which it never closes itself. */
class Client {
    readonly #agent = new Agent({ keepAlive: true });
    readonly #port: number;

    constructor(port: number) {
        this.#port = port;
    }

    /** Resolves to the response's `connection` header, and rejects if the connection is reset. */
    async request(path: string): Promise<string | undefined> {
        const request = get({ host: '127.0.0.1', port: this.#port, agent: this.#agent, path });
        const [response] = (await once(request, 'response')) as [IncomingMessage];
        await once(response.resume(), 'end');
        return response.headers.connection;
    }
}

/** Opens a connection, and waits until the server has accepted it and has read `data`. */
async function connectAndSend(server: Server, data: string): Promise<Socket> {
    const client = connect((server.address() as AddressInfo).port, '127.0.0.1');
    client.write(data);
    const [accepted] = (await once(server, 'connection')) as [Socket];
    while (accepted.bytesRead < data.length) await setImmediate();
    return client.resume();
}

/** Serves requests under a lock. Prints what each kind of client is told after the signal, and the state at exit. */
export async function signalUnderLoad(server: Server, lock: RedisLock): Promise<void> {
    process.on('exit', () => console.log('isOpen:', lock.isOpen()));
    mock.timers.enable({ apis: ['setInterval'] });
    server.keepAliveTimeout = 0;
    const closeAllConnections = server.closeAllConnections.bind(server);
    server.closeAllConnections = () => {
        console.log('The drain timed out.');
        closeAllConnections();
    };

    // Resolves after the recipe's handler has run.
    const signalled = once(process, 'SIGTERM');
    let inFlight = 0;
    const respond = async ({ url = '' }: IncomingMessage, response: ServerResponse): Promise<void> => {
        if (url === '/busy' && ++inFlight === BUSY_CLIENTS) process.kill(process.pid, 'SIGTERM');
        await lock.withLock(null, 'order:42', () => (url === '/busy' ? signalled : undefined));
        // The process can exit before this client has read its response, so the server reports that response.
        if (url === '/half-sent') response.on('finish', () => console.log('half-sent: answered'));
        response.end();
    };
    server.on('request', (request, response) => void respond(request, response));
    await once(server.listen(0, '127.0.0.1'), 'listening');

    // Like a browser's preconnect, the first connection never sends anything.
    await connectAndSend(server, '');
    const halfSent = await connectAndSend(server, 'GET /half-sent HTTP/1.1\r\n');
    const { port } = server.address() as AddressInfo;
    const [idle, betweenRequests] = [new Client(port), new Client(port)];
    await Promise.all([idle.request('/'), betweenRequests.request('/')]);
    const busy = Array.from({ length: BUSY_CLIENTS }, () => new Client(port).request('/busy'));
    await signalled;
    console.log('between requests:', await betweenRequests.request('/'));
    console.log('busy:', ...new Set(await Promise.all(busy)));
    // Only the idle connection, the silent connection and the half-sent request are left.
    mock.timers.tick(1000);
    halfSent.write('Host: localhost\r\n\r\n');
}
