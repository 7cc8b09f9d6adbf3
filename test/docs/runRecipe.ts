import { compileFunction } from 'node:vm';
import { assert } from 'chai';
import { importsOf, load, withoutImports } from './imports';
import { blocksOf, proseOf } from './pages';

const RECIPE_PAGES = ['docs/recipes.md', 'docs/shutdown.md', 'docs/migration.md', 'docs/api.md'];

/** Returns the recipe that contains a text, without its `export` keywords. It must have no types. */
export function recipeWith(text: string): string {
    const blocks = RECIPE_PAGES.flatMap((page) => [...blocksOf(page, 'js'), ...blocksOf(page, 'ts')]);
    const recipe = blocks.find((block) => block.includes(text)) ?? assert.fail(text);
    return recipe.replaceAll(/^export /gm, '');
}

/** Returns the inline code, in a sentence of the recipes, that contains a text. */
export function inlineCodeWith(text: string): string {
    const spans = [...proseOf('docs/recipes.md').matchAll(/`(.+?)`/g)].map(([, code = '']) => code);
    return spans.find((code) => code.includes(text)) ?? assert.fail(text);
}

/**
 * Runs uncompiled code as the body of an async function. Its variables are what it imports from packages, and the
 * properties of `scope`, which take precedence. The caller must supply what the code imports from relative paths.
 */
export async function runRecipe(code: string, scope: object): Promise<unknown> {
    const variables = {};
    for (const statement of importsOf(code)) {
        if (!statement.module.startsWith('.')) Object.assign(variables, await load(statement));
    }
    Object.assign(variables, scope);
    const run = compileFunction(`return (async () => { ${withoutImports(code)} })();`, Object.keys(variables));
    return (await Reflect.apply(run, undefined, Object.values(variables))) as unknown;
}
