import { compileFunction } from 'node:vm';
import { assert } from 'chai';
import { blocksOf } from './pages';

const RECIPE_PAGES = ['docs/recipes.md', 'docs/shutdown.md', 'docs/migration.md'];

/** Returns the recipe that contains a text, without its imports and `export` keywords. It must have no types. */
export function recipeWith(text: string): string {
    const blocks = RECIPE_PAGES.flatMap((page) => [...blocksOf(page, 'js'), ...blocksOf(page, 'ts')]);
    const recipe = blocks.find((block) => block.includes(text)) ?? assert.fail(text);
    return recipe.replaceAll(/^(import .*|export )/gm, '');
}

/** Runs uncompiled code as the body of an async function, with the properties of `scope` as variables. */
export async function runRecipe(code: string, scope: object): Promise<unknown> {
    const run = compileFunction(`return (async () => { ${code} })();`, Object.keys(scope));
    return (await Reflect.apply(run, undefined, Object.values(scope))) as unknown;
}
