/** Preloaded into a service. Like restify, which the toolkit's http package loads, it makes `writeHead` return nothing. */
import { ServerResponse } from 'node:http';

const writeHead: (...args: never[]) => unknown = Reflect.get(ServerResponse.prototype, 'writeHead');

Object.assign(ServerResponse.prototype, {
    writeHead(this: ServerResponse, ...args: never[]): void {
        writeHead.apply(this, args);
    },
});
