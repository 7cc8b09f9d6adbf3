/** Stand-ins for the frameworks that the documentation and examples/shop import, which are too heavy to install. */

interface StandIn {
    readonly code: string;
    readonly types: string;
}

export const FRAMEWORKS: Readonly<Record<string, StandIn>> = {
    // As in the real package, `close` does not wait for requests in flight, and each request gets a new context, whose
    // trace id is that of `getTraceId`. A controller registers with the endpoint in `setReferences`, and the endpoint
    // adds the routes when it opens. An endpoint that a container has configured listens on a free port, and prints it.
    // Otherwise the test makes the server listen.
    'pip-services4-http-node': {
        code: `
            const { Context, Descriptor } = require('pip-services4-components-node');
            exports.HttpEndpoint = class {
                #server = null;
                #controllers = [];
                #isConfigured = false;
                configure() { this.#isConfigured = true; }
                register(controller) { this.#controllers.push(controller); }
                getServer() { return this.#server && { server: this.#server }; }
                isOpen() { return this.#server !== null; }
                async open() {
                    if (this.isOpen()) return;
                    this.#server = require('node:http').createServer();
                    for (const controller of this.#controllers) controller.register();
                    if (!this.#isConfigured) return;
                    await new Promise((resolve) => this.#server.listen(0, '127.0.0.1', resolve));
                    console.log('Listening on', String(this.#server.address().port));
                }
                async close() { this.#server?.close(); this.#server = null; }
            };
            exports.CommandableHttpController = class {
                _dependencyResolver = { put: (name, locator) => (this[name] = locator) };
                constructor(baseRoute) { this.baseRoute = baseRoute; }
                setReferences(references) {
                    this.references = references;
                    this.endpoint = references.getOneRequired(new Descriptor('*', 'endpoint', 'http', '*', '1.0'));
                    this.endpoint.register(this);
                }
                getTraceId(request) { return request.headers.trace_id; }
                register() {
                    const { command } = this.references.getOneRequired(this.service).getCommandSet();
                    this.endpoint.getServer().server.on('request', async (request, response) => {
                        if (request.url !== '/' + this.baseRoute + '/' + command.name) return response.writeHead(404).end();
                        const context = Context.fromTraceId(this.getTraceId(request));
                        const body = await require('node:stream/consumers').json(request);
                        const result = await command.action(context, { getAsString: (key) => body[key] }).catch((error) => {
                            response.statusCode = error.status ?? 500;
                            return error.message;
                        });
                        response.end(JSON.stringify(result));
                    });
                }
            };`,
        types: `
            export declare class HttpEndpoint {
                getServer(): { server: import('node:http').Server };
                isOpen(): boolean;
                open(context: unknown): Promise<void>;
                close(context: unknown): Promise<void>;
            }
            export declare class CommandableHttpController {
                protected _dependencyResolver: { put(name: string, locator: unknown): void };
                constructor(baseRoute: string);
                protected getTraceId(request: unknown): string;
            }`,
    },
    'pip-services4-rpc-node': {
        code: `
            exports.Command = class { constructor(name, _schema, action) { Object.assign(this, { name, action }); } };
            exports.CommandSet = class { addCommand(command) { this.command = command; } };`,
        types: `
            import type { IContext } from 'pip-services4-components-node';
            type Action = (context: IContext, args: { getAsString(key: string): string }) => Promise<unknown>;
            export declare class Command { constructor(name: string, schema: object, action: Action); }
            export declare class CommandSet { addCommand(command: Command): void; }`,
    },
    'pip-services4-data-node': {
        code: 'exports.ObjectSchema = class { withRequiredProperty() { return this; } };',
        types: 'export declare class ObjectSchema { withRequiredProperty(name: string): ObjectSchema; }',
    },
};
