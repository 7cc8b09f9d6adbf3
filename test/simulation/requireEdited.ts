import Module from 'node:module';

interface CompilableModule {
    _compile: (this: CompilableModule, code: string, path: string) => unknown;
}

/** Calls `load`, and passes the code of every module that it loads for the first time through `edit`. */
export function requireEdited<T>(load: () => T, edit: (code: string, path: string) => string): T {
    const prototype = Module.prototype as unknown as CompilableModule;
    const { _compile: compile } = prototype;
    const compileEdited: typeof compile = function (code, path) {
        return compile.call(this, edit(code, path), path);
    };
    Object.assign(prototype, { _compile: compileEdited });
    try {
        return load();
    } finally {
        Object.assign(prototype, { _compile: compile });
    }
}
