/**
 * Tests whether an object of the application has a method. It reads the property, because the `in` operator does not
 * see through a Proxy that has only a `get` trap.
 */
export function respondsTo(value: object, name: string): boolean {
    try {
        return typeof Reflect.get(value, name) === 'function';
    } catch {
        // A Proxy may have been revoked, or may throw for every name that it does not know.
        return false;
    }
}
