import { assert } from 'chai';
import { resolveTarget, type TargetOptions } from '../../../src/bin/target';
import { writeConfig } from '../../cli/Cli';
import { afterTest } from '../../support/hooks';

const SECRET = 's3cret';

/** Returns the parameters with a value that the command line would configure. */
function resolve(options: TargetOptions, variables: NodeJS.ProcessEnv = {}): Record<string, unknown> {
    const original = process.env;
    afterTest(() => (process.env = original));
    process.env = variables;
    const { config } = resolveTarget(options);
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
