import type { DEFAULTS } from './settings';

/**
 * Makes each parameter optional. It also allows an explicit `undefined`, so that a value such as `process.env.HOST`
 * compiles under `exactOptionalPropertyTypes`.
 */
type Section<Parameters> = { readonly [Name in keyof Parameters]?: Parameters[Name] | undefined };

type ConnectionSection = Section<{
    /** For example `redis://user:password@host:6379/0`, or `rediss://host` for TLS. Overrides `host` and `port`. */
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
 * The configuration of a `RedisLock` as a plain object. It has the same sections and names as a container's YAML file.
 * The documentation of `RedisLock` lists the parameters and their defaults.
 *
 * Durations are in milliseconds. A value that is `undefined` or blank counts as unset. An unknown or misplaced name is
 * rejected with `BAD_OPTION`. The getters of a class and other inherited values count like an object's own properties.
 *
 * @example
 * ```ts
 * const lock = new RedisLock({ connection: { uri: 'redis://localhost:6379' }, options: { key_prefix: 'orders:' } });
 * ```
 */
export interface LockConfig {
    readonly connection?: ConnectionSection;
    /** The Sentinels, the seed nodes of a Cluster, or the Redlock nodes. Use this list instead of `connection`. */
    readonly connections?: readonly ConnectionSection[];
    readonly credential?: CredentialSection;
    /** For Sentinels that require authentication. */
    readonly sentinel_credential?: CredentialSection;
    readonly options?: Section<Omit<typeof DEFAULTS, `tls.${string}`> & { tls: TlsSection }>;
}
