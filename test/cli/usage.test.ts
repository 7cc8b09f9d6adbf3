import { once } from 'node:events';
import { createServer, type AddressInfo } from 'node:net';
import { assert } from 'chai';
import { createProgram } from '../../src/bin/program';
import { read } from '../docs/pages';
import { afterTest } from '../support/hooks';
import { RedisServer } from '../support/RedisServer';
import { runCli, UNREACHABLE_URI, uriOf, writeConfig } from './Cli';

suite('redis-lock usage', () => {
    test('--version prints the package version', async () => {
        const { version } = JSON.parse(read('package.json')) as { version: string };
        assert.deepEqual(await runCli(['--version']), { stdout: `${version}\n`, stderr: '', exitCode: 0 });
    });

    test("--help after a command describes that command's options", async () => {
        const { stdout, exitCode } = await runCli(['release', '--help']);
        assert.include(stdout, '--force');
        assert.notInclude(stdout, '--permits');
        assert.strictEqual(exitCode, 0);
    });

    test('-h as the last argument prints the help', async () => {
        const { stdout, exitCode } = await runCli(['run', '-h']);
        assert.include(stdout, '--permits');
        assert.strictEqual(exitCode, 0);
    });

    test('the help offers localhost as the default address of every command but run', () => {
        for (const command of createProgram().commands) {
            assert.strictEqual(command.helpInformation().includes('localhost'), command.name() !== 'run');
        }
    });

    test('docs/cli.md mentions every command and option', () => {
        const guide = read('docs/cli.md');
        for (const command of createProgram().commands) {
            assert.include(guide, `\`redis-lock ${command.name()}`);
            for (const { long } of command.options) assert.include(guide, `\`${long}`);
        }
    });

    const USAGE_ERRORS = {
        lst: "unknown command 'lst' (Did you mean list?)",
        'list --ttl 1000': "unknown option '--ttl'",
        'run key': "missing required argument 'command'",
        'run key node --version': 'Expected one key, then "--"',
        'run key echo job --timeout 300': 'A launcher such as',
        'run key df -h': 'Expected one key, then "--"',
        'run -- nice true': 'Expected one key, then "--"',
        'run key --key-prefix -- true': "'--key-prefix <prefix>' argument missing",
        'run key --key-prefix --try -- true': "'--key-prefix <prefix>' argument missing",
        'inspect key --key-prefix --json': "'--key-prefix <prefix>' argument missing",
        'run key -h host -- df -h': 'To select a host',
        '-h host release key': 'To select a host',
        'run key --tyr -- df -h': "unknown option '--tyr'",
        'run key --ttl 30s -- true': 'Expected a non-negative integer',
        'run key --try --timeout 5 -- true': "'--try' cannot be used with option '--timeout <ms>'",
        'list --uri http://localhost': 'connection.uri',
    };
    for (const [commandLine, message] of Object.entries(USAGE_ERRORS)) {
        test(`"${commandLine}" prints one line and exits with 64`, async () => {
            const { stdout, stderr, exitCode } = await runCli(commandLine.split(' '));
            assert.match(stdout + stderr, /^redis-lock: .+\n$/);
            assert.include(stderr, message);
            assert.strictEqual(exitCode, 64);
        });
    }

    test('says that the file of --config is missing', async () => {
        const { stderr } = await runCli(['list', '--config', 'missing.yml']);
        assert.match(stderr, /missing\.yml: .*no such file/);
    });

    test('exits with 69 if Redis is unreachable', async () => {
        const file = writeConfig('- { descriptor: "a:lock:redis:b:1.0", options: { connect_timeout: 100 } }');
        const { stderr, exitCode } = await runCli(['list', '--config', file, '--uri', UNREACHABLE_URI]);
        assert.include(stderr, '127.0.0.1:1 is unavailable');
        assert.strictEqual(exitCode, 69);
    });

    suite('never prints a password', () => {
        const uriWithPassword = (port: number): string => `redis://nobody:s3cret@127.0.0.1:${port}`;

        async function assertFailsWithoutPassword(...args: readonly string[]): Promise<void> {
            const { stdout, stderr } = await runCli(['list', ...args]);
            assert.match(stdout + stderr, /^redis-lock: .+\n$/);
            assert.notInclude(stderr, 's3cret');
        }

        test('that Redis rejects', async () => {
            const server = await RedisServer.start();
            await assertFailsWithoutPassword('--uri', uriWithPassword(server.port));
        });

        test('that an old server echoes in its error', async () => {
            const reply = '-ERR unknown command AUTH, with args beginning with: s3cret\r\n';
            const server = createServer((socket) => {
                socket.on('error', () => undefined).on('data', () => socket.write(reply));
            });
            afterTest(() => server.close());
            await once(server.listen(0, '127.0.0.1'), 'listening');
            await assertFailsWithoutPassword('--uri', uriWithPassword((server.address() as AddressInfo).port));
        });

        test('in a URI that was passed to the wrong option', async () => {
            await assertFailsWithoutPassword('--config', uriWithPassword(1));
        });

        for (const args of [
            ['--url=redis://h?password=s3cret'],
            ['--pass=s3cret'],
            ['-as3cret'],
            ['--config', 'redis://h?db=1&password=a@s3cret'],
            ['--config', 'redis://user:an s3cret@h'],
        ]) {
            test(`in the arguments ${args.join(' ')}`, () => assertFailsWithoutPassword(...args));
        }

        test('in a valkey URI that was passed as the key', async () => {
            assert.include((await runCli(['inspect', 'valkeys://:s3cret@host'])).stderr, 'not a URI');
        });

        test('in a URI that was passed as the key', async () => {
            const server = await RedisServer.start();
            await assertFailsWithoutPassword(uriWithPassword(1), '--uri', uriOf(server));
        });

        test('that YAML mistakes for an alias', async () => {
            await assertFailsWithoutPassword('--config', writeConfig('- password: *s3cret\n'));
        });

        test('in a file with a YAML syntax error', async () => {
            await assertFailsWithoutPassword('--config', writeConfig('- password: s3cret\n broken: [\n'));
        });

        for (const [situation, yaml, reason] of [
            [
                'on the line of an unclosed placeholder',
                '- credential: { username: "{{USER", password: s3cret, x: "y" }',
                'invalid template (UNEXPECTED_SYMBOL) at line 1 and column 34',
            ],
            [
                'on the line after an unclosed placeholder',
                '- username: "{{USER"\n  password: s3cret\n  x: "y"',
                'invalid template (UNEXPECTED_SYMBOL) at line 1 and column 20',
            ],
            [
                'that looks like the end of a section',
                '- password: a{{/s3cret}}',
                'invalid template (UNEXPECTED_SECTION_END) at line 1 and column 23',
            ],
            [
                'in an alias with a Unicode line separator',
                '- password: *s3cret\u2028x\n',
                'invalid YAML: unidentified alias (1:22)',
            ],
        ] as const) {
            test(`${situation}, and gives the position of the error`, async () => {
                const file = writeConfig(yaml);
                const { stderr } = await runCli(['list', '--config', file]);
                assert.strictEqual(stderr, `redis-lock: Failed reading configuration ${file}: ${reason}\n`);
            });
        }
    });
});
