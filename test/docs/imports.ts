/** Reads and resolves the import statements of printed code. */
import { assert } from 'chai';

const IMPORT = /^ *import ([^;]*?)(?: from )?['"](.+?)['"];?/gm;

export interface Import {
    readonly module: string;
    /** The imported values. Types are left out, because only the compiler can check them. */
    readonly names: readonly { readonly exported: string; readonly local: string }[];
}

export function importsOf(code: string): Import[] {
    return [...code.matchAll(IMPORT)].map(([, clause = '', module = '']) => {
        if (clause.startsWith('type ')) return { module, names: [] };
        const specifiers = clause.replace(/^\w+/, 'default as $&').split(/\s*[{,}]\s*/);
        const values = specifiers.filter((specifier) => specifier !== '' && !specifier.startsWith('type '));
        const names = values.map((specifier) => {
            const [exported = '', local = exported] = specifier.split(' as ');
            return { exported, local };
        });
        return { module, names };
    });
}

export function withoutImports(code: string): string {
    return code.replaceAll(IMPORT, '');
}

/** Loads a package as an ES module would, and returns the imported values under their local names. */
export async function load({ module, names }: Import): Promise<Record<string, unknown>> {
    const exports = (await import(module)) as Record<string, unknown>;
    for (const { exported } of names) assert.isTrue(exported in exports, `${module} does not export ${exported}`);
    return Object.fromEntries(names.map(({ exported, local }) => [local, exports[exported]]));
}
