/* Applies `--set` and `--key-prefix`. No message repeats a value, because it may be a password. */
import { ConfigParams } from 'pip-services4-components-node';
import { withConnectionSection } from '../config/connectionConfig';
import { rejectIgnoredNames } from '../config/parameterNames';
import { readText } from '../config/settings';
import { UsageError } from './exitCodes';

export interface OverrideOptions {
    readonly uri?: string;
    readonly keyPrefix?: string;
    /** Each has the form `NAME=VALUE`. */
    readonly set?: readonly string[];
}

/** For each parameter, the other parameters of its section that take precedence over it. */
const SHADOWED_BY = new Map([
    ['uri', ['discovery_key']],
    ['host', ['uri', 'discovery_key']],
    ['port', ['uri', 'discovery_key']],
    ['ip', ['host', 'uri', 'discovery_key']],
    ['username', ['store_key']],
    ['user', ['username', 'store_key']],
    ['password', ['store_key']],
    ['pass', ['password', 'store_key']],
    ['timeout', ['connect_timeout']],
]);

/**
 * Returns the parameters that `--set` and `--key-prefix` give. An empty value unsets a parameter.
 *
 * @throws UsageError, or ConfigException `BAD_OPTION` for a name that the lock would ignore
 */
export function readOverrides({ set = [], keyPrefix, uri }: OverrideOptions): ConfigParams {
    const assignments = set.map(parseAssignment);
    rejectIgnoredNames(assignments.map(([name]) => name));
    const overrides = withConnectionSection(ConfigParams.fromTuples(...assignments.flat()));
    const names = overrides.getKeys();
    if (uri !== undefined && names.includes('connection.uri')) {
        throw new UsageError('--uri cannot be combined with --set connection.uri.');
    }
    if (keyPrefix !== undefined && names.includes('options.key_prefix')) {
        throw new UsageError('--key-prefix cannot be combined with --set options.key_prefix.');
    }
    if (keyPrefix !== undefined) overrides.put('options.key_prefix', keyPrefix);
    return overrides;
}

/** Tests whether the parameters say where Redis is, so that no default address is needed. */
export function hasAddress(parameters: ConfigParams): boolean {
    return parameters.getKeys().some((name) => /^connections\.|^connection\.(host|ip|uri|discovery_key)$/.test(name));
}

/**
 * Returns the configuration with the overrides applied.
 *
 * @throws UsageError if an override would have no effect, such as `connection.host` next to `connection.uri`. The
 * command would otherwise work on a different server than the user intended.
 */
export function applyOverrides(base: ConfigParams, overrides: ConfigParams): ConfigParams {
    const config = withConnectionSection(base);
    const overriddenNames = overrides.getKeys();
    for (const name of overriddenNames) {
        if (name.endsWith('.uri') && readText(config, name) && !readText(overrides, name)) {
            throw new UsageError(
                `--set cannot unset ${name}, because a URI also selects TLS and the database. Pass another URI instead.`,
            );
        }
        config.put(name, overrides.get(name));
    }
    for (const name of overriddenNames) {
        const winner = parameterThatShadows(name, config);
        if (winner === undefined || readText(config, name) === undefined) continue;
        throw new UsageError(
            `--set ${name} has no effect beside ${winner}. Override that parameter, or pass the whole connection with --uri.`,
        );
    }
    return config;
}

/** Returns the parameter that the lock reads in place of the named one, if the configuration has such a parameter. */
function parameterThatShadows(name: string, config: ConfigParams): string | undefined {
    const section = name.slice(0, name.lastIndexOf('.'));
    // A list such as `credentials` takes precedence over the section `credential`.
    const listEntry = config.getKeys().find((other) => other.startsWith(`${section}s.`));
    const rivals = SHADOWED_BY.get(name.slice(section.length + 1)) ?? [];
    return listEntry ?? rivals.map((rival) => `${section}.${rival}`).find((rival) => readText(config, rival));
}

function parseAssignment(assignment: string): [name: string, value: string] {
    const [, name, value] = /^([\w.-]+)=(.*)$/s.exec(assignment) ?? [];
    if (name !== undefined && value !== undefined) return [name, value];
    throw new UsageError('--set expects NAME=VALUE, such as options.topology=cluster.');
}
