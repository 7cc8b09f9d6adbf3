import { join } from 'node:path';
import { assert } from 'chai';
import { ROOT } from '../docs/pages';
import { openLock } from '../support/locks';
import { waitForWaiters } from '../support/lockState';
import { RedisServer } from '../support/RedisServer';
import { WaiterGroup } from '../support/WaiterGroup';
import { runCli, UNREACHABLE_URI, uriOf, writeConfig, type CliResult } from './Cli';

const PASSWORD = 'sesame';

/** A lock component whose keys have the prefix `app:`, in YAML. */
function lockComponent(parameters: string, name = 'default'): string {
    return `- { descriptor: "pip-services:lock:redis:${name}:1.0", options: { key_prefix: "app:" }, ${parameters} }\n`;
}

const EXTERNALLY_RESOLVED =
    '- descriptor: "acme:discovery:consul:default:1.0"\n' +
    lockComponent('connection: { discovery_key: redis }, credential: { store_key: redis }');

suite('redis-lock --config', () => {
    let server: RedisServer;
    let uriWithPassword: string;

    suiteSetup(async () => {
        server = await RedisServer.startForSuite(['--requirepass', PASSWORD]);
        uriWithPassword = `redis://:${PASSWORD}@${server.host}:${server.port}`;
    });

    suiteTeardown(() => server.stop());

    setup(async () => {
        const lock = await openLock({ 'connection.uri': uriWithPassword });
        await lock.acquire(null, 'app:order');
    });

    /** Asserts that `list` found the lock that every test holds. */
    function assertLists({ stdout, stderr }: CliResult, key: string): void {
        assert.strictEqual(stderr, '');
        assert.match(stdout, new RegExp(`^${key} +0 `, 'm'));
    }

    test('run waits although the queue is longer than options.max_waiters', async () => {
        const lock = await openLock({ 'connection.uri': uriWithPassword });
        const waiters = await WaiterGroup.enqueue([lock], 'job', 1);
        const config = writeConfig(
            `- { descriptor: "pip-services:lock:redis:default:1.0", connection: { uri: "${uriWithPassword}" }, options: { max_waiters: 1 } }`,
        );
        const running = runCli(['run', '--config', config, 'job', '--', 'true']);
        await waitForWaiters(lock, 'job', 2);
        await waiters.drain();
        assert.strictEqual((await running).exitCode, 0);
    });

    test("resolves the file's static discovery and its credential store, with placeholders from the environment", async () => {
        const env = { REDIS_SERVICE_HOST: server.host, REDIS_SERVICE_PORT: String(server.port), REDIS_PASS: PASSWORD };
        assertLists(await runCli(['list', '--config', join(ROOT, 'config/config.yml')], { env }), 'app:order');
    });

    test('resolves the entries of a discovery service of the kind memory too', async () => {
        const discovery = `- { descriptor: "pip-services:discovery:memory:default:1.0", redis: { uri: "${uriWithPassword}" } }\n`;
        const file = writeConfig(discovery + lockComponent('connection: { discovery_key: redis }'));
        assertLists(await runCli(['list', '--config', file]), 'order');
    });

    test('ignores REDIS_URI when the file has a usable connection', async () => {
        const file = writeConfig(lockComponent(`connection: { uri: "${uriWithPassword}" }`));
        assertLists(await runCli(['list', '--config', file], { uri: UNREACHABLE_URI }), 'order');
    });

    test("list uses the file's localhost, although REDIS_URI names a remote host", async () => {
        const uri = uriWithPassword.replace(server.host, 'localhost');
        const file = writeConfig(lockComponent(`connection: { uri: "${uri}" }`));
        assertLists(await runCli(['list', '--config', file], { uri: 'redis://redis.example.com' }), 'order');
    });

    test("uses REDIS_URI with the file's options when discovery is external", async () => {
        const file = writeConfig(EXTERNALLY_RESOLVED);
        assertLists(await runCli(['list', '--config', file], { uri: uriWithPassword }), 'order');
    });

    test('asks for a URI when discovery is external and none is given', async () => {
        const { stderr, exitCode } = await runCli(['list', '--config', writeConfig(EXTERNALLY_RESOLVED)]);
        assert.match(stderr, /connection\.discovery_key .* REDIS_URI or --uri/);
        assert.strictEqual(exitCode, 64);
    });

    test("--uri replaces the file's connection and keeps its credentials", async () => {
        const parameters = `connection: { uri: "${UNREACHABLE_URI}" }, credential: { password: ${PASSWORD} }`;
        const file = writeConfig(lockComponent(parameters));
        assertLists(await runCli(['list', '--config', file, '--uri', uriOf(server)]), 'order');
    });

    test("credentials in --uri replace the file's", async () => {
        const file = writeConfig(lockComponent('credential: { password: outdated }'));
        assertLists(await runCli(['list', '--config', file, '--uri', uriWithPassword]), 'order');
    });

    test('--key-prefix and --set override the file', async () => {
        const file = writeConfig(lockComponent(`connection: { uri: "${UNREACHABLE_URI}" }`));
        const settings = ['--set', `connection.uri=${uriOf(server)}`, '--set', `credential.password=${PASSWORD}`];
        assertLists(await runCli(['list', '--config', file, '--key-prefix', 'app:or', ...settings]), 'der');
    });

    for (const [section, setting, message] of [
        ['connection: { uri: "rediss://127.0.0.1:1/3" }', 'connection.uri=', /cannot unset connection\.uri/],
        ['connection: { host: 127.0.0.1, port: 1 }', 'connection.ip=127.0.0.2', /no effect beside connection\.host/],
        ['connection: { uri: "redis://127.0.0.1:1/2" }', 'options.db_num=0', /db_num contradicts/],
        ['credentials: [{ password: old }]', 'credential.password=new', /no effect beside credentials\.0\.password/],
    ] as const) {
        test(`refuses --set ${setting} if the file has ${section}`, async () => {
            const file = writeConfig(lockComponent(section));
            const { stderr, exitCode } = await runCli(['list', '--config', file, '--set', setting]);
            assert.match(stderr, message);
            assert.strictEqual(exitCode, 64);
        });
    }

    test('refuses a URI of database 2 if the file has db_num 0', async () => {
        const file = writeConfig('- { descriptor: "a:lock:redis:b:1.0", options: { db_num: 0 } }');
        const { stderr, exitCode } = await runCli(['list', '--config', file, '--uri', `${uriWithPassword}/2`]);
        assert.include(stderr, 'db_num contradicts');
        assert.strictEqual(exitCode, 64);
    });

    test('ignores REDIS_LOCK_KEY_PREFIX even if the file sets no prefix', async () => {
        const file = writeConfig(`- { descriptor: "a:lock:redis:b:1.0", connection: { uri: "${uriWithPassword}" } }`);
        assertLists(await runCli(['list', '--config', file], { env: { REDIS_LOCK_KEY_PREFIX: 'app:' } }), 'app:order');
    });

    test('without a file, run respects the lock of a service that has the prefix in REDIS_LOCK_KEY_PREFIX', async () => {
        const options = { uri: uriWithPassword, env: { REDIS_LOCK_KEY_PREFIX: 'app:' } };
        assert.strictEqual((await runCli(['run', 'order', '--try', '--', 'true'], options)).exitCode, 75);
    });

    test('refuses a prefix with a final newline from the file, a flag or the variable', async () => {
        const file = writeConfig(
            '- descriptor: "a:lock:redis:b:1.0"\n  host: localhost\n  options:\n    key_prefix: |\n      app:\n',
        );
        const results = await Promise.all([
            runCli(['inspect', 'order', '--config', file]),
            runCli(['release', 'order', '--key-prefix', 'app:\n'], { uri: uriWithPassword }),
            runCli(['list', '--set', 'options.key_prefix=app:\n'], { uri: uriWithPassword }),
            runCli(['doctor'], { uri: uriWithPassword, env: { REDIS_LOCK_KEY_PREFIX: 'app:\n' } }),
        ]);
        for (const { stderr, exitCode } of results) {
            assert.include(stderr, 'options.key_prefix must not contain white space, a control character');
            assert.strictEqual(exitCode, 64);
        }
    });

    function writePrefixTemplate(template: string): string {
        return writeConfig(lockComponent(`connection: { uri: "${uriWithPassword}" }`).replace('app:', template));
    }

    for (const [template, value] of [
        ['{{P}}', 'app:\r'],
        ['{{P}}:', 'app\n'],
        ['{{P}}', 'app:\u200B'],
    ] as const) {
        test(`run starts nothing if "${template}" puts ${encodeURI(value)} into the prefix`, async () => {
            const args = ['run', 'order', '--try', '--config', writePrefixTemplate(template), '--', 'echo', 'Started'];
            const { stdout, stderr, exitCode } = await runCli(args, { env: { P: value } });
            assert.include(stderr, 'options.key_prefix must not contain white space');
            assert.include({ stdout, exitCode }, { stdout: '', exitCode: 64 });
        });
    }

    test('run takes a blank prefix for none, and accepts a key with a space', async () => {
        const lock = await openLock({ 'connection.uri': uriWithPassword });
        await lock.acquire(null, 'nightly report');
        const args = ['run', 'nightly report', '--try', '--config', writePrefixTemplate('{{P}}'), '--', 'true'];
        assert.strictEqual((await runCli(args, { env: { P: '\r' } })).exitCode, 75);
    });

    suite('with several locks in the file', () => {
        const writeTwoLocks = (): string =>
            writeConfig(
                lockComponent(`connection: { uri: "${UNREACHABLE_URI}" }`, 'jobs') +
                    lockComponent(`connection: { uri: "${uriWithPassword}" }`, 'orders'),
            );

        test('does not guess', async () => {
            const { stderr, exitCode } = await runCli(['list', '--config', writeTwoLocks()]);
            assert.include(stderr, 'several Redis locks (jobs, orders)');
            assert.strictEqual(exitCode, 64);
        });

        test('--lock selects one by name', async () => {
            assertLists(await runCli(['list', '--config', writeTwoLocks(), '--lock', 'orders']), 'order');
        });
    });

    for (const [credential, query] of [
        ['credential: { username: app, password: stale }', 'password=p%40ss'],
        ['credential: { username: app, password: stale }', 'password=p@ss'],
        ['credentials: [{ user: app, pass: stale }]', 'password=p%40ss'],
        ['credential: { store_key: login }', 'password=p%40ss'],
        ['credential: { username: stale, password: stale }', 'username=app&password=p%40ss'],
        ['credential: { username: stale, password: p@ss }', 'username=app'],
    ] as const) {
        test(`--uri with ?${query} overrides only that part of ${credential}`, async () => {
            const secured = await RedisServer.start([], `requirepass ${PASSWORD}\nuser app on >p@ss ~* &* +@all`);
            const store = '- { descriptor: "a:credential-store:memory:b:1.0", login: { user: app, pass: stale } }\n';
            const config = writeConfig(store + lockComponent(credential));
            const result = await runCli(['list', '--config', config, '--uri', `${uriOf(secured)}?${query}`]);
            assert.include(result, { stderr: '', exitCode: 0 });
        });
    }
});
