/** Lets a `GracefulProcessContainer` read mistyped configuration files, most of them copies of the README's. */
import { writeFileSync } from 'node:fs';
import { inspect } from 'node:util';
import { assert } from 'chai';
import type { ApplicationException } from 'pip-services4-commons-node';
import { ConfigParams, Context } from 'pip-services4-components-node';
import { ProcessContainer } from 'pip-services4-container-node';
import { GracefulProcessContainer } from '../../src/container/GracefulProcessContainer';
import { writeConfig } from '../cli/Cli';
import { CPU_BOUND_TIMEOUT_MS } from '../support/cpuBound';
import { blocksOf } from './pages';

const YAML = blocksOf('README.md', 'yaml')[0] ?? assert.fail();

/** It has only letters, as a parser's reason does. It repeats them, so that one search also finds a part of it. */
const PASSWORD = 'zqxzqxzqx';
const PART_OF_PASSWORD = /zqx|qxz|xzq/;

/** Returns the texts that lack one character, or that have a stray character outside a word. */
function singleTyposOf(text: string): Set<string> {
    const typos = new Set<string>();
    for (let index = 0; index < text.length; index++) {
        const [before, after] = [text.slice(0, index), text.slice(index)];
        typos.add(before + after.slice(1));
        if (/\w$/.test(before) && /^\w/.test(after)) continue;
        for (const character of ' \t\n":{}*!') typos.add(before + character + after);
    }
    return typos;
}

function errorOfReading(
    path: string,
    container: ProcessContainer = new GracefulProcessContainer(),
): ApplicationException | undefined {
    try {
        container.readConfigFromFile(Context.fromTraceId('app'), path, ConfigParams.fromTuples('REDIS_PASS', PASSWORD));
        return undefined;
    } catch (error) {
        return error as ApplicationException;
    }
}

suite('A mistyped configuration file', function () {
    this.timeout(CPU_BOUND_TIMEOUT_MS);

    for (const [source, yaml] of [
        ['from the environment', YAML],
        ['written into the file without quotes', YAML.replace('"{{{REDIS_PASS}}}"', PASSWORD)],
    ] as const) {
        test(`reveals no part of a password that is ${source}`, () => {
            const path = writeConfig('');
            let failures = 0;
            for (const typo of singleTyposOf(yaml)) {
                writeFileSync(path, typo);
                const error = errorOfReading(path);
                if (error?.code === 'READ_FAILED') failures++;
                // The path is random, so it could contain the password's letters.
                const printed = inspect(error, { showHidden: true, depth: null }).replaceAll(path, '');
                assert.notMatch(printed, PART_OF_PASSWORD, typo);
            }
            assert.isAbove(failures, 100);
        });
    }

    for (const [yaml, reason] of [
        ['- a: "b"\n - c: d', 'invalid YAML: bad indentation of a sequence entry (2:2)'],
        ['- a: *{{REDIS_PASS}}', 'invalid YAML: unidentified alias (1:16)'],
        ['- a: !{{REDIS_PASS}} b', 'invalid YAML: unknown tag (1:18)'],
        ['- a: !{{REDIS_PASS}}^', 'invalid YAML: tag name cannot contain such characters (1:17)'],
        ['- a: b\u0007', 'invalid YAML: the stream contains non-printable characters (1:8)'],
        ['- a\n---\n- b', 'invalid YAML: expected a single document in the stream'],
        [`- a: "{{USER"\n  b: ${PASSWORD}\n  c: "d"`, 'invalid template (UNEXPECTED_SYMBOL) at line 1 and column 13'],
    ] as const) {
        test(`is reported as "${reason}"`, () => {
            const path = writeConfig(yaml);
            const error = errorOfReading(path) ?? assert.fail();
            const message = `Failed reading configuration ${path}: ${reason}`;
            assert.include(error, { message, code: 'READ_FAILED', category: 'FileError', trace_id: 'app' });
            assert.strictEqual(error.details.get('path'), path);
        });
    }

    for (const [fault, createPath] of [
        ['a missing file', () => `${writeConfig('')}.missing.yml`],
        ['a bad descriptor', () => writeConfig('- descriptor: "pip-services:lock\\nredis"')],
    ] as const) {
        test(`keeps the toolkit's error for ${fault}`, () => {
            const path = createPath();
            const { code, message, cause, details } = errorOfReading(path, new ProcessContainer()) ?? assert.fail();
            const error = errorOfReading(path) ?? assert.fail();
            assert.deepEqual([error.code, error.message, error.cause, error.details], [code, message, cause, details]);
        });
    }
});
