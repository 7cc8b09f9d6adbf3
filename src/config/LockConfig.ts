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
 * Durations are in milliseconds. `RedisLock` lists the parameters and their defaults. A name that the lock would
 * ignore is rejected with `BAD_OPTION`. A value that is `undefined` or blank counts as unset.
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
