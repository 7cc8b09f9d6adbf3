import { existsSync, readdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { assert } from 'chai';
import { DEFAULTS } from '../../src/config/settings';
import { anchorFor, anchorsOf, blocksOf, PAGES, proseOf, read, ROOT, rowsOf } from './pages';

/** Matches `docs/page.md`, `docs/page.md#anchor` and `"A title" in docs/page.md`. */
const PAGE_REFERENCE = /(?:"([^"]+)" in )?((?:[\w-]+\/)*[\w-]+\.md)\b(?:#([\w-]+))?/g;

function exists(path: string, anchor?: string): boolean {
    return existsSync(join(ROOT, path)) && (!anchor || anchorsOf(path).includes(anchor));
}

/** Returns the TypeScript and YAML files below a directory. */
function codeFilesIn(directory: string): string[] {
    const names = readdirSync(join(ROOT, directory), { recursive: true, encoding: 'utf8' });
    return names.filter((name) => /\.(ts|yml)$/.test(name)).map((name) => join(directory, name));
}

/** Returns a file's text without the line breaks inside its comments and its concatenated strings. */
function unwrapped(path: string): string {
    return read(path)
        .replaceAll(/\n\s*(\*|\/\/|#) +/g, ' ')
        .replaceAll(/['"`] \+\s+['"`]/g, '');
}

suite('Documentation', () => {
    test('lists every configuration option with its default', () => {
        const documented = rowsOf('docs/configuration.md', 'Option').map(([name, value]) => [name, value]);
        // Writing `retries: 3` caps every timeout, and leaving it out does not, so the page must not call 3 the default.
        const defaults = Object.entries({ ...DEFAULTS, retries: 'not set' });
        assert.deepEqual(
            documented,
            defaults.map(([name, value]) => [`\`options.${name}\``, String(value)]),
        );
    });

    test('links only to files and headings that exist', () => {
        const brokenLinks = PAGES.flatMap((page) =>
            [...proseOf(page).matchAll(/\]\((?!https:)([^)]+)\)/g)].flatMap(([, link = '']) => {
                const [file, anchor] = link.split('#');
                const path = file ? join(dirname(page), file) : page;
                return exists(path, anchor) ? [] : [`${page}: ${link}`];
            }),
        );
        assert.deepEqual(brokenLinks, []);
    });

    test('has every page and section that a message, a comment or a sample file names', () => {
        const references = ['src', 'examples', 'config'].flatMap(codeFilesIn).flatMap((file) =>
            [...unwrapped(file).matchAll(PAGE_REFERENCE)].map(([text, title, page = '', anchor]) => {
                const section = title === undefined ? anchor : anchorFor(title);
                const isFound = [page, join(dirname(file), page)].some((path) => exists(path, section));
                return { file, text, isFound };
            }),
        );
        assert.isNotEmpty(references);
        assert.deepEqual(
            references.filter(({ isFound }) => !isFound),
            [],
        );
    });

    test('lists every page in its index', () => {
        const index = read('docs/README.md');
        const pages = readdirSync(join(ROOT, 'docs')).filter((name) => name.endsWith('.md') && name !== 'README.md');
        assert.deepEqual(
            pages.filter((name) => !index.includes(`](${name})`)),
            [],
        );
    });

    test('lists each component below those that it uses in every YAML file', () => {
        const order = [
            'logger',
            'discovery',
            'credential-store',
            'lock',
            'database',
            'billing',
            'service',
            'job',
            'controller',
            'health-controller',
            'endpoint',
        ];
        const blocks = PAGES.flatMap((page) => blocksOf(page, 'yaml'));
        const files = [read('config/config.yml'), read('examples/shop/config/shop.yml'), ...blocks];
        for (const yaml of files.filter((file) => file.includes(':lock:'))) {
            const types = [...yaml.matchAll(/descriptor: "[^:]+:([^:]+)/g)].map(([, type]) => type);
            const expected = order.filter((type) => types.includes(type));
            assert.deepEqual(types, expected, yaml);
        }
    });
});
