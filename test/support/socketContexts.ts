import { createHook, type AsyncLocalStorage } from 'node:async_hooks';
import { afterTest } from './hooks';
import { isInCurrentTest } from './testScope';

/** Returns a list that receives, until the test ends, the value of the storage that each new TCP socket inherits. */
export function recordSocketContexts(storage: AsyncLocalStorage<string>): (string | undefined)[] {
    const contexts: (string | undefined)[] = [];
    const hook = createHook({
        init(_id, type) {
            if (type === 'TCPWRAP' && isInCurrentTest()) contexts.push(storage.getStore());
        },
    }).enable();
    afterTest(() => hook.disable());
    return contexts;
}
