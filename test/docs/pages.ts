/** Reads the documentation's Markdown files. Paths are relative to the repository root. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

export const ROOT = join(__dirname, '..', '..', '..');

const GUIDES = readdirSync(join(ROOT, 'docs')).filter((name) => name.endsWith('.md'));

export const PAGES: readonly string[] = [
    'README.md',
    'CONTRIBUTING.md',
    'CHANGELOG.md',
    'SECURITY.md',
    'examples/README.md',
    'examples/shop/README.md',
    ...GUIDES.map((name) => `docs/${name}`),
];

export function read(path: string): string {
    return readFileSync(join(ROOT, path), 'utf8');
}

/** Returns a page's code blocks in a language such as `ts`, or those without a language for `''`. */
export function blocksOf(page: string, language: string): string[] {
    const blocks = read(page).matchAll(/^```(\w*)\n([^]*?)^```$/gm);
    return [...blocks].flatMap(([, blockLanguage, code = '']) => (blockLanguage === language ? [code] : []));
}

/** Returns a page without its code blocks, in which a call such as `logger[level](message)` looks like a link. */
export function proseOf(page: string): string {
    return read(page).replaceAll(/^```\w*\n[^]*?^```$/gm, '');
}

/** Returns the body rows of all tables whose first column has this header. */
export function rowsOf(page: string, header: string): string[][] {
    const paragraphs = read(page).split('\n\n');
    const tables = paragraphs.map((paragraph) => paragraph.trim().split('\n').map(cellsOf));
    return tables.filter(([headers]) => headers?.[0] === header).flatMap(([, , ...rows]) => rows);
}

/** Returns the anchors that GitHub generates for a page's headings. */
export function anchorsOf(page: string): string[] {
    return [...proseOf(page).matchAll(/^#+ (.*)$/gm)].map(([, heading = '']) => anchorFor(heading));
}

export function anchorFor(heading: string): string {
    return heading
        .toLowerCase()
        .replaceAll(/[^\w -]/g, '')
        .replaceAll(' ', '-');
}

function cellsOf(row: string): string[] {
    const cells = row.split('|').slice(1, -1);
    return cells.map((cell) => cell.trim());
}
