import { join } from 'node:path';
import { assert } from 'chai';
import {
    describeTarget,
    rejectLocalhostFallback,
    resolveRunTarget,
    resolveTarget,
    type TargetOptions,
} from '../../../src/bin/target';
import { writeConfig } from '../../cli/Cli';
import { ROOT } from '../../docs/pages';
import { afterTest } from '../../support/hooks';

const SECRET = 's3cret';

function setEnvironment(variables: NodeJS.ProcessEnv): void {
    const original = process.env;
    afterTest(() => (process.env = original));
    process.env = variables;
}

/** Returns the parameters with a value that the command line would configure. */
function resolve(
    options: TargetOptions,
    variables: NodeJS.ProcessEnv = {},
    resolver = resolveTarget,
): Record<string, unknown> {
    setEnvironment(variables);
    const { config } = resolver(options);
    return Object.fromEntries(config.getKeys().flatMap((name) => (config.get(name) ? [[name, config.get(name)]] : [])));
}

function writeLock(parameters: string): string {
    return writeConfig(`- { descriptor: "a:lock:redis:b:1.0", ${parameters} }`);
}

suite('The configuration of the command line', () => {
    const variables = { REDIS_URI: 'redis://variable', REDIS_LOCK_KEY_PREFIX: 'variable:' };

    for (const [options, prefix] of [
        [{}, 'variable:'],
        [{ keyPrefix: 'flag:' }, 'flag:'],
        [{ keyPrefix: '' }, undefined],
        [{ set: ['options.key_prefix=a=b'] }, 'a=b'],
    ] as const) {
        test(`has the prefix ${prefix} with REDIS_LOCK_KEY_PREFIX and ${JSON.stringify(options)}`, () => {
            assert.strictEqual(resolve(options, variables)['options.key_prefix'], prefix);
        });
    }

    test('adds parameters to the connection of REDIS_URI', () => {
        const parameters = resolve({ set: ['connection.tls=true'] }, variables);
        assert.include(parameters, { 'connection.uri': 'redis://variable', 'connection.tls': 'true' });
    });

    for (const name of ['connection.host', 'host', 'connections.0.uri']) {
        test(`does not use REDIS_URI beside --set ${name}`, () => {
            assert.notProperty(resolve({ set: [`${name}=flag`] }, variables), 'connection.uri');
        });
    }

    test('combines a port with the default host', () => {
        assert.deepEqual(resolve({ set: ['connection.port=1'] }), {
            'connection.host': 'localhost',
            'connection.port': '1',
        });
    });

    test('has the host localhost by default', () => {
        assert.deepEqual(resolve({}), { 'connection.host': 'localhost' });
    });

    suite('for run', () => {
        const NO_ADDRESS = /needs the address.*REDIS_URI.*--uri.*--config/;

        for (const [options, environment] of [
            [{}, {}],
            [{}, { REDIS_URL: 'redis://cache' }],
            [{}, { REDIS_URI: '\r' }],
            [{ uri: '' }, {}],
            [{ set: ['connection.port=1'] }, {}],
            [{ set: ['connections.0.port=1'] }, {}],
        ] as const) {
            test(`has no address with ${JSON.stringify(options)} and ${JSON.stringify(environment)}`, () => {
                assert.throws(() => resolve(options, environment, resolveRunTarget), NO_ADDRESS);
            });
        }

        for (const parameters of ['options: { ttl: 1000 }', 'connection: { port: 1 }', 'host: "{{UNSET}}"']) {
            test(`points to a file that has only ${parameters}, and not to REDIS_URI or --uri`, () => {
                const config = writeLock(parameters);
                const error: unknown = assert.throws(
                    () => resolve({ config }, variables, resolveRunTarget),
                    `missing or empty in ${config}`,
                );
                assert.notMatch(String(error), /REDIS_URI|--uri/);
            });
        }

        test('does not point to the file if an empty --uri has replaced its host', () => {
            assert.throws(
                () => resolve({ config: writeLock('host: file'), uri: '' }, {}, resolveRunTarget),
                NO_ADDRESS,
            );
        });

        test('reports a misspelled host as such', () => {
            const config = writeLock('connection: { hots: file }');
            assert.throws(() => resolve({ config }, {}, resolveRunTarget), /connection\.hots is unknown/);
        });

        for (const [options, environment] of [
            [{}, { REDIS_URI: 'redis://localhost' }],
            [{ uri: 'redis://localhost' }, {}],
            [{ set: ['host=localhost'] }, {}],
            [{ set: ['connection.ip=127.0.0.1'] }, {}],
            [{ set: ['connections.0.host=localhost'] }, {}],
        ] as const) {
            test(`accepts the explicit localhost of ${JSON.stringify(options)} and ${JSON.stringify(environment)}`, () => {
                assert.deepEqual(resolve(options, environment, resolveRunTarget), resolve(options, environment));
            });
        }

        test('accepts a file that finds its host through discovery', () => {
            const config = join(ROOT, 'config/config.yml');
            assert.propertyVal(resolve({ config }, {}, resolveRunTarget), 'connection.discovery_key', 'redis');
        });
    });

    suite('for run, with a file and REDIS_URI', () => {
        const REMOTE = `redis://:${SECRET}@redis.example.com`;

        /** Returns the message with which `run` refuses the file, if it does. */
        function refusalOf(parameters: string, uri: string, flags: TargetOptions = {}): Promise<string | void> {
            const config = writeLock(parameters);
            setEnvironment({ REDIS_URI: uri });
            return rejectLocalhostFallback(resolveRunTarget({ config, ...flags })).catch(String);
        }

        for (const [parameters, uri, flags] of [
            ['host: localhost', REMOTE],
            ['connection: { host: "LocalHost:6380" }', `${REMOTE}\r`],
            ['connection: { uri: "rediss://localhost/2" }', 'rediss://10.0.0.1?unknown=1'],
            ['connections: [{ host: localhost }]', 'redis://127.example.com'],
            ['host: localhost', `redis://${SECRET}/1@redis.example.com`],
            ['host: localhost', `redis://user:${SECRET}/+=@redis.example.com`],
            ['host: localhost', `'${REMOTE}'`],
            ['host: localhost', 'redis://[2001:db8::1]:6379'],
            ['host: localhost', 'redis://localhost.example.com'],
            ['host: localhost', 'redis.example.com:6379'],
            ['host: localhost', 'redis.example.com:6379\r'],
            ['host: localhost', 'redis://one:6379,two:6379'],
            ['host: localhost', REMOTE, { set: ['connection.port=6380'] }],
            ['host: localhost', REMOTE, { set: ['connection.uri='] }],
            ['connections: [{ host: localhost }]', REMOTE, { set: ['connections.0.port=6380'] }],
        ] as const) {
            test(`refuses ${parameters} beside ${JSON.stringify({ uri, ...flags })}`, async () => {
                const message = String(await refusalOf(parameters, uri, flags));
                assert.match(message, /config\.yml .*localhost.*REDIS_URI.*127\.0\.0\.1/);
                assert.notMatch(message, new RegExp(`${SECRET}|--uri`));
            });
        }

        for (const [parameters, uri, flags] of [
            ['host: 127.0.0.1', REMOTE],
            ['host: locks.example.com', REMOTE],
            ['connection: { uri: /run/redis.sock }', REMOTE],
            ['host: localhost, options: { topology: sentinel, sentinel_name: locks }', REMOTE],
            ['host: localhost, options: { topology: cluster }', REMOTE],
            ['host: localhost', REMOTE, { uri: 'redis://localhost' }],
            ['host: localhost', REMOTE, { set: ['connection.host=localhost'] }],
            ['host: localhost', ''],
            ['host: localhost', 'no address'],
            ['host: localhost', 'redis://LOCALHOST:6380'],
            ['host: localhost', 'redis://127.0.1.1'],
            ['host: localhost', 'redis://[::1]'],
            ['host: localhost', `redis://user:${SECRET}/+=@localhost`],
            ['host: localhost', '"redis://localhost"'],
            ['host: localhost', 'localhost:6379'],
            ['host: localhost', 'unix:///run/redis.sock'],
            ['host: localhost', '/run/redis.sock'],
        ] as const) {
            test(`accepts ${parameters} beside ${JSON.stringify({ uri, ...flags })}`, async () => {
                assert.isUndefined(await refusalOf(parameters, uri, flags));
            });
        }
    });

    suite('is described without credentials', () => {
        for (const [parameters, description] of [
            [`connection: { uri: "rediss://user:${SECRET}@[::1]/3" }`, 'server: [::1]:6379; database 3; no key prefix'],
            [
                `connection: { uri: "unix:///run/redis.sock?db=2&password=${SECRET}" }`,
                'server: /run/redis.sock; database 2; no key prefix',
            ],
            [
                `host: one, credential: { password: ${SECRET} }, options: { db_num: 4, key_prefix: '"shop:"' }`,
                'server: one:6379; database 4; key prefix "\\"shop:\\""',
            ],
            [
                'connections: [{ uri: "redis://one/2" }, { host: two }], options: { topology: sentinel, sentinel_name: locks }',
                'Sentinels: one:26379, two:26379; primary "locks"; database 2; no key prefix',
            ],
            [
                'connections: [{ host: one }, { host: two }], options: { topology: cluster }',
                'Cluster seeds: one:6379, two:6379; database 0; no key prefix',
            ],
            [
                'connections: [{ uri: "tcp://one/1" }, { host: two }, { uri: "tcp://three/3" }], options: { topology: redlock }',
                'Redlock nodes: one:6379 (database 1), two:6379 (database 0), three:6379 (database 3); no key prefix',
            ],
        ] as const) {
            test(`as ${description}`, async () => {
                const target = resolveTarget({ config: writeLock(parameters) });
                assert.strictEqual(await describeTarget(target), `Configured ${description}.`);
            });
        }

        test('as localhost if nothing gives an address', async () => {
            setEnvironment({});
            assert.include(await describeTarget(resolveTarget({})), 'server: localhost:6379;');
        });

        test('as the address of its discovery entry', async () => {
            const config = writeConfig(
                `- { descriptor: "pip-services:discovery:static:a:1.0", redis: { uri: "redis://:${SECRET}@one/5" } }\n` +
                    '- { descriptor: "a:lock:redis:b:1.0", connection: { discovery_key: redis } }',
            );
            const description = await describeTarget(resolveTarget({ config }));
            assert.strictEqual(description, 'Configured server: one:6379; database 5; no key prefix.');
        });
    });

    test('keeps the top-level host of a file when it sets the port', () => {
        const parameters = resolve({ config: writeLock('host: file'), set: ['connection.port=1'] });
        assert.include(parameters, { 'connection.host': 'file', 'connection.port': '1' });
    });

    test('can unset a discovery key that only the service can resolve', () => {
        const config = writeLock('connection: { discovery_key: redis }');
        const parameters = resolve({ config, set: ['connection.discovery_key=', 'connection.host=flag'] });
        assert.propertyVal(parameters, 'connection.host', 'flag');
    });

    for (const [options, message] of [
        [{ set: ['keyPrefix=a:'] }, /Use options\.key_prefix/],
        [{ set: ['topology=cluster'] }, /Use options\.topology/],
        [{ set: ['anything='] }, /anything is unknown/],
        [{ set: [`connection.password=${SECRET}`] }, /Use credential\.password/],
        [{ set: [SECRET] }, /expects NAME=VALUE/],
        [{ set: [`redis://:${SECRET}@host?db=1`] }, /expects NAME=VALUE/],
        [{ set: ['connection.port=1'] }, /no effect beside connection\.uri/],
        [{ set: ['connection.uri=redis://a'], uri: 'redis://b' }, /cannot be combined/],
        [{ set: ['options.key_prefix=a'], keyPrefix: 'b' }, /cannot be combined/],
    ] as const) {
        test(`rejects ${JSON.stringify(options).replace(SECRET, '…')}`, () => {
            const error: unknown = assert.throws(() => resolve(options, variables), message);
            assert.notInclude(String(error), SECRET);
        });
    }
});
