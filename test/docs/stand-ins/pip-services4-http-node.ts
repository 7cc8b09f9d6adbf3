/** Stands in for the part of the toolkit's http package that examples/shop uses. */
import { once } from 'node:events';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';
import type { ApplicationException } from 'pip-services4-commons-node';
import { Context, DependencyResolver, Descriptor, Parameters, type IReferences } from 'pip-services4-components-node';
import type { Command, CommandSet } from './pip-services4-rpc-node';

type Action = (request: IncomingMessage, response: ServerResponse) => void;

/** If a container has configured it, it listens on a free port, and prints that. Otherwise the test makes it listen. */
export class HttpEndpoint {
    readonly #controllers: RestController[] = [];
    readonly #routes = new Map<string, Action>();
    #server: Server | undefined;
    #isConfigured = false;

    configure(): void {
        this.#isConfigured = true;
    }

    register(controller: RestController): void {
        this.#controllers.push(controller);
    }

    registerRoute(method: string, route: string, action: Action): void {
        this.#routes.set(`${method.toUpperCase()} ${route}`, action);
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
        for (const controller of this.#controllers) controller.register();
        if (!this.#isConfigured) return;
        this.#server.on('request', (request, response) => {
            const action = this.#routes.get(`${request.method} ${request.url}`);
            if (action === undefined) response.writeHead(404).end();
            else action(request, response);
        });
        await once(this.#server.listen(0, '127.0.0.1'), 'listening');
        console.log(`Listening on ${(this.#server.address() as AddressInfo).port}`);
    }

    /** As in the real package, it does not wait for requests in flight. */
    async close(_context: unknown): Promise<void> {
        this.#server?.close();
        this.#server = undefined;
    }
}

export abstract class RestController {
    protected readonly _dependencyResolver = new DependencyResolver();
    #endpoint: HttpEndpoint | undefined;

    setReferences(references: IReferences): void {
        this._dependencyResolver.setReferences(references);
        this.#endpoint = references.getOneRequired<HttpEndpoint>(new Descriptor('*', 'endpoint', 'http', '*', '1.0'));
        this.#endpoint.register(this);
    }

    /** The endpoint calls this method when it opens. */
    abstract register(): void;

    protected registerRoute(method: string, route: string, _schema: object, action: Action): void {
        this.#endpoint?.registerRoute(method, route, action);
    }
}

/** As in the real package, each request gets a new context, and an error is sent with its own status and code. */
export class CommandableHttpController extends RestController {
    readonly #baseRoute: string;

    constructor(baseRoute: string) {
        super();
        this.#baseRoute = baseRoute;
    }

    register(): void {
        const service = this._dependencyResolver.getOneRequired<{ getCommandSet(): CommandSet }>('service');
        for (const command of service.getCommandSet().getCommands()) {
            const route = `/${this.#baseRoute}/${command.getName()}`;
            this.registerRoute(
                'post',
                route,
                {},
                (request, response) => void this.#respond(command, request, response),
            );
        }
    }

    protected getTraceId(request: unknown): string {
        return (request as IncomingMessage).headers['trace_id'] as string;
    }

    async #respond(command: Command, request: IncomingMessage, response: ServerResponse): Promise<ServerResponse> {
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
