/** Wraps an object as a lazy singleton does: in a Proxy that has an empty target and only a `get` trap. */
export function behindProxy<T extends object>(value: T): T {
    return new Proxy({} as T, {
        get: (_target, name): unknown => {
            const member: unknown = Reflect.get(value, name);
            return typeof member === 'function' ? member.bind(value) : member;
        },
    });
}
