/*
 * Recognizes a callback that returns a description of its work instead of doing it.
 *
 * For example, `next.handle()` in NestJS returns an Observable, which runs the request handler only when the framework
 * subscribes to it. By then the lock has been released, so the handler would run unprotected, and nothing would show it.
 */
import { badArgument, type LockError } from '../errors';

/**
 * Returns the `BAD_ARGUMENT` error for a result that is an Observable or a generator, and undefined for any other.
 *
 * @param argument the name of the callback, with which the message begins
 * @param predicate the verb phrase of the message, such as `returned` in "callback returned an Observable"
 */
export function unstartedWorkError(result: unknown, argument: string, predicate = 'returned'): LockError | undefined {
    if (typeof result !== 'object' || result === null) return undefined;
    const isObservableResult = isObservable(result);
    if (!isObservableResult && !isGenerator(result)) return undefined;
    const [kind, remedy] = isObservableResult
        ? ['an Observable', 'await lastValueFrom(…)']
        : ['a generator', 'a for await loop'];
    return badArgument(
        argument,
        `${predicate} ${kind}, whose work would not run under the lock. ` +
            `Await the work inside the function, for example with ${remedy}.`,
    );
}

/**
 * Looking for a `subscribe` method is not enough, because other objects, such as a Redis client, have one too. So the
 * value must also have a method that is typical of Observables, such as `pipe`.
 */
function isObservable(value: object): boolean {
    if (!declaresMethod(value, 'subscribe')) return false;
    // Libraries mark an Observable with a method named `Symbol.observable`. If no library has defined that symbol, RxJS
    // names the method '@@observable' instead.
    const { observable = '@@observable' } = Symbol as { observable?: PropertyKey };
    return [observable, '@@observable', 'pipe', 'lift'].some((name) => declaresMethod(value, name));
}

/**
 * Recognizes a generator by its methods, so that it also finds one that a compiler has turned into a plain object.
 * Requiring `throw` rules out the ordinary iterators of arrays and maps.
 */
function isGenerator(value: object): boolean {
    return declaresMethod(value, 'next') && declaresMethod(value, 'throw') && declaresMethod(value, 'return');
}

/**
 * The value may be a Proxy that invents a method for any name that is read, or that throws for an unknown name. So this
 * function reads the property only if `in` confirms that the property exists.
 */
function declaresMethod(value: object, name: PropertyKey): boolean {
    return name in value && typeof Reflect.get(value, name) === 'function';
}
