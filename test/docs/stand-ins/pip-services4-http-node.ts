/** Stands in for the part of the toolkit's http package that examples/shop uses. */
import { once } from 'node:events';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';
import type { ApplicationException } from 'pip-services4-commons-node';
import { Context, DependencyResolver, Descriptor, Parameters, type IReferences } from 'pip-services4-components-node';
import type { CommandSet } from './pip-services4-rpc-node';

/** If a container has configured it, it listens on a free port, and prints that. Otherwise the test makes it listen. */
export class HttpEndpoint {
    readonly #controllers: CommandableHttpController[] = [];
    #server: Server | undefined;
    #isConfigured = false;

    configure(): void {
        this.#isConfigured = true;
    }

    register(controller: CommandableHttpController): void {
        this.#controllers.push(controller);
    }

    getServer(): { server: Server } {
        if (this.#server === undefined) throw new Error('The endpoint is not open.');
        return { server: this.#server };
    }

    isOpen(): boolean {
        return this.#server !== undefined;
    }

    async open(_context: unknown): Promise<void> {
        if (this.isOpen()) return;
        this.#server = createServer();
        for (const controller of this.#controllers) controller.register(this.#server);
        if (!this.#isConfigured) return;
        await once(this.#server.listen(0, '127.0.0.1'), 'listening');
        console.log(`Listening on ${(this.#server.address() as AddressInfo).port}`);
    }

    /** As in the real package, it does not wait for requests in flight. */
    async close(_context: unknown): Promise<void> {
        this.#server?.close();
        this.#server = undefined;
    }
}

/** As in the real package, each request gets a new context, and an error is sent with its own status and code. */
export class CommandableHttpController {
    protected readonly _dependencyResolver = new DependencyResolver();
    readonly #baseRoute: string;

    constructor(baseRoute: string) {
        this.#baseRoute = baseRoute;
    }

    setReferences(references: IReferences): void {
        this._dependencyResolver.setReferences(references);
        references.getOneRequired<HttpEndpoint>(new Descriptor('*', 'endpoint', 'http', '*', '1.0')).register(this);
    }

    /** The endpoint calls this method when it opens. */
    register(server: Server): void {
        const commands = this._dependencyResolver
            .getOneRequired<{ getCommandSet(): CommandSet }>('service')
            .getCommandSet();
        server.on('request', (request, response) => void this.#respond(commands, request, response));
    }

    protected getTraceId(request: unknown): string {
        return (request as IncomingMessage).headers['trace_id'] as string;
    }

    async #respond(commands: CommandSet, request: IncomingMessage, response: ServerResponse): Promise<ServerResponse> {
        const command = commands.getCommands().find((each) => request.url === `/${this.#baseRoute}/${each.getName()}`);
        if (command === undefined) return response.writeHead(404).end();
        const context = Context.fromTraceId(this.getTraceId(request));
        const args = Parameters.fromValue(await json(request));
        try {
            return response.end(JSON.stringify(await command.execute(context, args)));
        } catch (error) {
            const { status, code, message } = error as ApplicationException;
            return response.writeHead(status).end(JSON.stringify({ status, code, message }));
        }
    }
}
