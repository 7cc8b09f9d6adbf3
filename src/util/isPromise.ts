import { respondsTo } from './respondsTo';

/** Unlike the function of the same name in `node:util`, this also recognizes a promise of a library such as Bluebird. */
export function isPromise(value: unknown): value is Promise<unknown> {
    return typeof value === 'object' && value !== null && respondsTo(value, 'then') && respondsTo(value, 'catch');
}
