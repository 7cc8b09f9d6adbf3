/** Runs the NestJS recipe as printed, with stand-ins for Nest and RxJS. package.test.ts tests its shutdown helper. */
import { setImmediate } from 'node:timers/promises';
import { assert } from 'chai';
import { isLockError } from '../../src';
import { MemoryStore } from '../../src/store/memory/MemoryStore';
import { assertRejects } from '../support/assertRejects';
import { openLock } from '../support/locks';
import { recipeWith, runRecipe } from './runRecipe';

type ErrorHandler = (error: unknown) => unknown;

interface Interceptor {
    intercept(context: null, next: { handle(): { pipe(onError: ErrorHandler): unknown } }): unknown;
}

class ConflictException extends Error {}

/** Returns the error that Nest receives when a route throws one. */
async function intercept(error: unknown): Promise<unknown> {
    const next = { handle: () => ({ pipe: (onError: ErrorHandler) => onError(error) }) };
    const app = {
        getHttpServer: () => undefined,
        useGlobalInterceptors: (interceptor: Interceptor) => interceptor.intercept(null, next),
    };
    const imports = { ConflictException, isLockError, catchError: (onError: ErrorHandler) => onError };
    const scope = { ...imports, app, closeServerOnSignal: () => undefined };
    return runRecipe(recipeWith('useGlobalInterceptors'), scope).catch((thrown: unknown) => thrown);
}

suite('The NestJS recipe', () => {
    test('ends the process after the application has closed', async () => {
        const steps: string[] = [];
        let shutdown: Promise<void> | undefined;
        await runRecipe(recipeWith('useGlobalInterceptors'), {
            app: {
                getHttpServer: () => undefined,
                useGlobalInterceptors: () => undefined,
                close: () => setImmediate().then(() => steps.push('closed')),
            },
            closeServerOnSignal: (_server: unknown, close: () => Promise<void>) => (shutdown = close()),
            process: { exit: () => steps.push('exited') },
        });
        await shutdown;
        assert.deepEqual(steps, ['closed', 'exited']);
    });

    test('turns LOCK_TIMEOUT, and no other error, into a conflict', async () => {
        const lock = await openLock({}, new MemoryStore());
        await lock.acquire(null, 'key');
        const timeout = await assertRejects(lock.acquire(null, 'key', { timeout: 0 }), 'LOCK_TIMEOUT');
        const badArgument = await assertRejects(lock.acquire(null, ''), 'BAD_ARGUMENT');
        assert.instanceOf(await intercept(timeout), ConflictException);
        assert.strictEqual(await intercept(badArgument), badArgument);
    });
});
