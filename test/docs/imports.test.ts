/** Checks the imports of every code block, including the blocks that no test compiles or runs. */
import { dirname, join, parse } from 'node:path';
import { assert } from 'chai';
import { importsOf, load, type Import } from './imports';
import { blocksOf, PAGES, read } from './pages';

/** The npm registry used for development lacks these packages. */
const NOT_INSTALLED = ['pip-services4-http-node', 'pip-services4-vault-node'];

/**
 * A relative import must name a file that is printed in a block whose first line is the file's name. That block is on
 * the same page, or behind a link whose text is the file's name.
 */
function assertPrinted(page: string, { module, names }: Import): void {
    const { base, name, ext } = parse(module);
    const [, linkedPage] = new RegExp(`\\[\`${base}\`]\\(([\\w-]+\\.md)`).exec(read(page)) ?? [];
    const source = linkedPage === undefined ? page : join(dirname(page), linkedPage);
    const header = new RegExp(`^// (\\S+/)?${name}${ext.replace('js', '[jt]s')}\n`);
    const blocks = ['js', 'ts', 'typescript'].flatMap((language) => blocksOf(source, language));
    const file = blocks.find((block) => header.test(block)) ?? assert.fail(`${source} does not print ${module}.`);
    for (const { exported } of names) assert.match(file, new RegExp(`^export (async )?\\w+ ${exported}\\b`, 'm'));
}

suite("The documentation's imports", () => {
    for (const page of PAGES.filter((path) => /^ *import /m.test(read(path)))) {
        test(`name modules and exports that exist, in ${page}`, async () => {
            const statements = importsOf(read(page));
            assert.isNotEmpty(statements);
            for (const statement of statements) {
                if (statement.module.startsWith('.')) assertPrinted(page, statement);
                else if (!NOT_INSTALLED.includes(statement.module)) await load(statement);
            }
        });
    }
});
