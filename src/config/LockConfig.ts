import { isUint8Array } from 'node:util/types';
import { ConfigParams } from 'pip-services4-components-node';
import { badArgument, badOption } from '../errors';
import type { DEFAULTS } from './settings';

/** Admits `undefined` explicitly, so that an environment variable fits under `exactOptionalPropertyTypes`. */
type Section<Parameters> = { readonly [Name in keyof Parameters]?: Parameters[Name] | undefined };

type ConnectionSection = Section<{
    /** Such as `redis://user:password@host:6379/0`, or `rediss://host` for TLS. Takes precedence over host and port. */
    uri: string;
    host: string;
    /** Defaults to 6379, or 26379 for a Sentinel. */
    port: number | string;
    protocol: 'redis' | 'rediss' | 'valkey' | 'valkeys';
    tls: boolean;
    /** The key of the connection in a discovery service. */
    discovery_key: string;
}>;

type CredentialSection = Section<{
    username: string;
    password: string;
    /** The key of the credentials in a credential store. */
    store_key: string;
}>;

/** `ca`, `cert` and `key` are PEM data or the path of a PEM file. */
type TlsSection = Section<{
    ca: string | Uint8Array;
    cert: string | Uint8Array;
    key: string | Uint8Array;
    servername: string;
    reject_unauthorized: boolean;
}>;

/**
 * The configuration of a `RedisLock` as a plain object, with the sections and names of a container's YAML file.
 * Durations are in milliseconds. `RedisLock` lists the parameters and their defaults.
 *
 * @example
 * ```ts
 * const lock = new RedisLock({ connection: { uri: 'redis://localhost:6379' }, options: { key_prefix: 'orders:' } });
 * ```
 */
export interface LockConfig {
    readonly connection?: ConnectionSection;
    /** Instead of `connection`: the Sentinels, the seed nodes of a Cluster, or the Redlock nodes. */
    readonly connections?: readonly ConnectionSection[];
    readonly credential?: CredentialSection;
    /** For Sentinels that require authentication. */
    readonly sentinel_credential?: CredentialSection;
    readonly options?: Section<Omit<typeof DEFAULTS, `tls.${string}`> & { tls: TlsSection }>;
}

/**
 * @internal
 * @throws BadRequestException `BAD_ARGUMENT`. The value is not repeated, because it may be a URI with a password.
 * @throws ConfigException `BAD_OPTION` for a `logger` or `telemetry`, which other libraries accept here
 */
export function toConfigParams(config: ConfigParams | LockConfig): ConfigParams {
    if (typeof config !== 'object' || config === null || Array.isArray(config)) {
        throw badArgument('config', 'must be ConfigParams, or an object such as { connection: { uri } }.');
    }
    // These keep their contents out of sight, so they would pass for an empty configuration.
    if (config instanceof URL) throw badArgument('config', 'must not be a URL object. Use its href as the URI.');
    if ('then' in config) throw badArgument('config', 'must not be a Promise. Await it first.');
    if (Symbol.iterator in config)
        throw badArgument('config', 'must be a plain object, not a Map or another collection.');
    if ('logger' in config) throw badOption('logger', 'is not a parameter. Call setLogger(logger) instead.');
    if ('telemetry' in config) throw badOption('telemetry', 'is not a parameter. Call addListener(listener) instead.');
    // An application can have its own copy of the class.
    return 'getKeys' in config ? config : ConfigParams.fromTuples(...toTuples(config, ''));
}

/** `ConfigParams.fromValue` would turn an empty section into a value, and a Buffer into a section. */
function toTuples(section: object, prefix: string): unknown[] {
    return Object.entries(section).flatMap(([name, value]: [string, unknown]) => {
        if (isUint8Array(value)) return [prefix + name, Buffer.from(value).toString()];
        const isSection = typeof value === 'object' && value !== null;
        return isSection ? toTuples(value, `${prefix}${name}.`) : [prefix + name, value ?? null];
    });
}
