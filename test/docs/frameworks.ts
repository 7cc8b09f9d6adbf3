/** Stand-ins for the frameworks that the documentation's files import, which are too heavy to install for a test. */

interface StandIn {
    readonly code: string;
    readonly types: string;
}

export const FRAMEWORKS: Readonly<Record<string, StandIn>> = {
    // As in the real package, `close` does not wait for requests in flight, and each request gets a new context, whose
    // trace id is that of `getTraceId`. A controller registers with the endpoint in `setReferences`, and the endpoint
    // adds the routes when it opens. The test makes the server listen. Every request runs the service's command for
    // order 42.
    'pip-services4-http-node': {
        code: `
            const { Context, Descriptor } = require('pip-services4-components-node');
            exports.HttpEndpoint = class {
                #server = null;
                #controllers = [];
                register(controller) { this.#controllers.push(controller); }
                getServer() { return this.#server && { server: this.#server }; }
                isOpen() { return this.#server !== null; }
                async open() {
                    if (this.isOpen()) return;
                    this.#server = require('node:http').createServer();
                    for (const controller of this.#controllers) controller.register();
                }
                async close() { this.#server?.close(); this.#server = null; }
            };
            exports.CommandableHttpController = class {
                _dependencyResolver = { put: (name, locator) => (this[name] = locator) };
                setReferences(references) {
                    this.references = references;
                    this.endpoint = references.getOneRequired(new Descriptor('*', 'endpoint', 'http', '*', '1.0'));
                    this.endpoint.register(this);
                }
                getTraceId(request) { return request.headers.trace_id; }
                register() {
                    const { command } = this.references.getOneRequired(this.service).getCommandSet();
                    this.endpoint.getServer().server.on('request', (request, response) => {
                        const context = Context.fromTraceId(this.getTraceId(request));
                        command.action(context, { getAsString: () => '42' }).then(() => response.end());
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
            exports.Command = class { constructor(_name, _schema, action) { this.action = action; } };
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
    // All pools of a process share one table, and print each row that they insert. As in the real package, a query takes
    // a while, and fails for a duplicate row or after `end`.
    pg: {
        code: `
            const table = [];
            exports.Pool = class extends require('node:events') {
                #hasEnded = false;
                async end() { this.#hasEnded = true; }
                async query(sql, values) {
                    if (this.#hasEnded) throw new Error('The pool has ended.');
                    await new Promise(setImmediate);
                    const row = JSON.stringify(values);
                    const rows = table.filter((other) => other === row);
                    if (sql.startsWith('SELECT')) return { rows };
                    if (rows.length > 0) throw new Error('The row violates the primary key.');
                    table.push(row);
                    console.log('Recorded', row);
                    return { rows };
                }
            };`,
        types: `
            export declare class Pool {
                constructor(config: { connectionString: string; connectionTimeoutMillis: number; query_timeout: number });
                on(event: 'error', listener: (error: Error) => void): this;
                query(sql: string, values: unknown[]): Promise<{ rows: unknown[] }>;
                end(): Promise<void>;
            }`,
    },
    // As in the real package, the logger has no `info` method. It prints only in a process that was started with --log.
    '@nestjs/common': {
        code: `
            exports.Injectable = () => () => {};
            exports.Logger = class {
                constructor(name) {
                    for (const level of ['debug', 'log', 'warn', 'error']) {
                        this[level] = (message) => process.argv.includes('--log') && console.log(level, name, message);
                    }
                }
            };`,
        types: `
            export declare function Injectable(): (...args: unknown[]) => void;
            export declare class Logger {
                constructor(name: string);
                debug(message: unknown): void;
                log(message: unknown): void;
                warn(message: unknown): void;
                error(message: unknown): void;
            }`,
    },
    '@nestjs/schedule': {
        code: 'exports.Cron = () => () => {};',
        types: 'export declare function Cron(time: string): (...args: unknown[]) => void;',
    },
};
