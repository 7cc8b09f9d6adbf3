/*
 * Tells the code of the current test from the code that earlier tests have left running.
 *
 * A worker process runs many test files. A timer that does not keep the process alive can outlive its test, and the
 * check for leaked handles does not see it. So a test that replaces a shared function, such as a timer function or a
 * method of a prototype, could record the calls of other tests. To prevent that, each test runs in an async context of
 * its own, which its timers, sockets and promises inherit.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import * as asyncContext from '../../src/util/asyncContext';

const { outsideCallerContext } = asyncContext;
const scopes = new AsyncLocalStorage<symbol | undefined>();
let currentScope: symbol | undefined;

/** Begins the scope of a test. Mocha's following hooks and the test itself inherit it from the calling hook. */
export function enterTestScope(): void {
    currentScope = Symbol('test');
    scopes.enterWith(currentScope);
    const asyncContextModule: object = asyncContext;
    Object.assign(asyncContextModule, { outsideCallerContext: outsideCallerContextInSameScope });
}

/** Whether the running code was started by the current test, or by its `setup`. A `suiteSetup` belongs to no test. */
export function isInCurrentTest(): boolean {
    return scopes.getStore() === currentScope;
}

/** The lock leaves its caller's async context to start shared sockets and timers. They still belong to the test. */
function outsideCallerContextInSameScope<T>(action: () => T): T {
    const scope = scopes.getStore();
    return outsideCallerContext(() => scopes.run(scope, action));
}
