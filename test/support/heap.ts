import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

export function collectGarbage(): void {
    setFlagsFromString('--expose-gc');
    (runInNewContext('gc') as () => void)();
}

/** The size of the live heap, in bytes. */
export function heapUsedAfterGc(): number {
    collectGarbage();
    return process.memoryUsage().heapUsed;
}
