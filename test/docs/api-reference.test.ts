/** Compares docs/api.md with the type declarations that the build emits. */
import { join } from 'node:path';
import { assert } from 'chai';
import { LockErrorCode } from '../../src';
import { EXCEPTION_CLASSES } from '../../src/errors';
import { blocksOf, read, rowsOf } from './pages';

const PAGE = 'docs/api.md';

/** The declaration file of each export, without comments. */
const EXPORTS = new Map(
    [...read('obj/src/index.d.ts').matchAll(/^export (?:type )?\{(.+)\} from '(.+)';$/gm)].flatMap(
        ([, names = '', module = '']) => names.split(',').map((name) => [name.trim(), readDeclarations(module)]),
    ),
);
EXPORTS.set('GracefulProcessContainer', readDeclarations('container/GracefulProcessContainer'));

/** Follows re-exports, so that the result contains the declarations themselves. */
function readDeclarations(module: string): string {
    const text = read(`obj/src/${module}.d.ts`).replaceAll(/\/\*[^]*?\*\//g, '');
    const reExports = [...text.matchAll(/^export (?:type )?\{.+\} from '(.+)';$/gm)];
    return text + reExports.map(([, other = '']) => readDeclarations(join(module, '..', other))).join('');
}

/** Returns the properties and methods of a class or interface, and nothing for any other export. */
function membersOf(name: string): string[] {
    const declaration = new RegExp(`^export (?:declare class|interface) ${name}\\b.*\\{$([^]*?)^\\}`, 'm');
    const [, body = ''] = declaration.exec(EXPORTS.get(name) ?? '') ?? [];
    const members = [...body.matchAll(/^ {4}(?:readonly )?(\w+|\[[\w.]+\])\??[:(<]/gm)].map(
        ([, member = '']) => member,
    );
    // A constructor without parameters needs no description.
    return body.includes('constructor();') ? members.filter((member) => member !== 'constructor') : members;
}

/** Returns the text under an export's heading, including its subsections. */
function sectionOf(name: string): string {
    const section = new RegExp(`^(#+) \`${name}\`$[^]*?(?=^(?!\\1#)#+ |(?![^]))`, 'm');
    return section.exec(read(PAGE))?.[0] ?? '';
}

/** Whether the name appears in code font, or begins a line of a signature block. */
function mentions(section: string, member: string): boolean {
    return [`\`${member}\``, `\`${member}()\``, `\n${member}(`].some((form) => section.includes(form));
}

suite('API reference', () => {
    test('has a heading or a declaration for every export', () => {
        const signatures = blocksOf(PAGE, 'typescript').join('');
        const isDeclared = (name: string): boolean => new RegExp(`^type ${name}\\b`, 'm').test(signatures);
        assert.containsAllKeys(EXPORTS, ['RedisLock', 'Lease']);
        assert.isEmpty([...EXPORTS.keys()].filter((name) => sectionOf(name) === '' && !isDeclared(name)));
    });

    test('describes every member of every exported class and interface', () => {
        const members = [...EXPORTS.keys()].flatMap((name) => membersOf(name).map((member) => ({ name, member })));
        assert.deepInclude(members, { name: 'RedisLock', member: 'withLock' });
        assert.deepInclude(members, { name: 'AcquireOptions', member: 'ttl' });
        assert.deepEqual(
            members.filter(({ name, member }) => !mentions(sectionOf(name), member)),
            [],
        );
    });

    test('shows the signatures that the package declares', () => {
        const declarations = [...EXPORTS.values()].join('');
        const signatures = blocksOf(PAGE, 'typescript').flatMap((block) => block.trim().split('\n'));
        assert.isNotEmpty(signatures);
        assert.deepEqual(
            signatures.filter((signature) => !declarations.includes(` ${signature}`)),
            [],
        );
    });

    test('lists every error code with its exception class', () => {
        const documented = rowsOf(PAGE, 'Code').map(([code, exception]) => `${code} ${exception}`);
        const actual = Object.values(LockErrorCode).map((code) => `\`${code}\` \`${EXCEPTION_CLASSES[code].name}\``);
        assert.sameMembers(documented, actual);
    });
});
