/* Resolves the `connection` and `credential` sections through the toolkit's discovery services and credential stores. */
import { ConfigParams } from 'pip-services4-components-node';
import type { IContext, IReferences } from 'pip-services4-components-node';
import { ConnectionResolver, CredentialResolver } from 'pip-services4-config-node';
import { badOption, lookupError, noConnectionError, noCredentialError } from '../errors';
import { waitAtMost } from '../util/time';
import { readEndpoint } from './Endpoint';
import type { Endpoint } from './Endpoint';
import { namesInSection, readText } from './settings';
import type { Settings } from './settings';
import { validateEndpoints } from './topology';

/** The credentials for the servers and for the Sentinels, under the names that ioredis uses. */
export interface Credentials {
    readonly username?: string;
    readonly password?: string;
    readonly sentinelUsername?: string;
    readonly sentinelPassword?: string;
}

const CONNECTION_PARAMETERS = ['host', 'ip', 'port', 'protocol', 'uri', 'discovery_key', 'tls', 'ssl'];
const CREDENTIAL_PARAMETERS = ['username', 'user', 'password', 'pass', 'store_key'];
const SECTIONS = ['connection', 'credential', 'sentinel_credential']
    .flatMap((name) => [name, `${name}s`])
    .concat('options');

/**
 * Rejects connection parameters that would otherwise be ignored.
 *
 * @throws ConfigException `BAD_OPTION`
 */
export function validateConnectionConfig(config: ConfigParams): void {
    for (const name of config.getKeys()) {
        if (!name.startsWith('options.') && readText(config, name) !== undefined) validateName(config, name);
    }
    const [shadowed] = namesInSection(config, 'connection');
    if (shadowed !== undefined && config.getSection('connections').length() > 0) {
        throw badOption(shadowed, 'cannot be combined with connections. Put it into each entry of that list.');
    }
}

/** Tests whether the configuration says where Redis is, even if only with blank values. */
export function hasConnections(config: ConfigParams): boolean {
    return new ConnectionResolver(withConnectionSection(config)).getAll().length > 0;
}

/** @throws ConfigException `NO_CONNECTION` or `BAD_OPTION`, or the error of a discovery service */
export async function resolveEndpoints(
    config: ConfigParams,
    settings: Settings,
    references: IReferences | undefined,
    context: IContext,
): Promise<[Endpoint, ...Endpoint[]]> {
    const resolver = new ConnectionResolver(withConnectionSection(config), references);
    const configured = resolver.getAll();
    const resolved = await lookUp('discovery service', settings, () => resolver.resolveAll(context));
    if (resolved.length < configured.length) {
        throw noConnectionError(configured.flatMap((connection) => connection.getDiscoveryKey() ?? []));
    }
    const [tlsOption] = namesInSection(config, 'options.tls');
    const [first, ...others] = resolved.map((connection) => readEndpoint(connection, settings, tlsOption));
    if (first === undefined) throw noConnectionError([]);
    validateEndpoints([first, ...others], settings.topology);
    return [first, ...others];
}

/** @throws ConfigException `NO_CREDENTIAL`, or the error of a credential store */
export async function resolveCredentials(
    config: ConfigParams,
    settings: Settings,
    references: IReferences | undefined,
    context: IContext,
): Promise<Credentials> {
    const resolveSection = async (section: string): Promise<(string | undefined)[]> => {
        const sections = new ConfigParams();
        sections.addSection('credential', config.getSection(section));
        sections.addSection('credentials', config.getSection(`${section}s`));
        const resolver = new CredentialResolver(withoutBlankValues(sections), references);
        const credential = await lookUp('credential store', settings, () => resolver.lookup(context));
        if (credential === null && resolver.getAll().length > 0) throw noCredentialError(section);
        return [credential?.getUsername(), credential?.getPassword()];
    };
    const [username, password] = await resolveSection('credential');
    const [sentinelUsername, sentinelPassword] = await resolveSection('sentinel_credential');
    // Unset values must not override the credentials in a URI.
    const entries = Object.entries({ username, password, sentinelUsername, sentinelPassword });
    return Object.fromEntries(entries.filter(([, value]) => value));
}

async function lookUp<T>(
    service: Parameters<typeof lookupError>[0],
    { connect_timeout }: Settings,
    request: () => Promise<T>,
): Promise<T> {
    try {
        const result = await waitAtMost(
            request().then((value) => ({ value })),
            connect_timeout,
        );
        if (result !== undefined) return result.value;
    } catch (error) {
        throw lookupError(service, error);
    }
    throw lookupError(service, `no reply within the ${connect_timeout} ms of options.connect_timeout`);
}

function validateName(config: ConfigParams, name: string): void {
    validateSectionName(name);
    const [, section, parameter = ''] = /^(connection|(?:sentinel_)?credential)(?:s\.[^.]+)?\.(.+)$/.exec(name) ?? [];
    if (section !== undefined) {
        const known = section === 'connection' ? CONNECTION_PARAMETERS : CREDENTIAL_PARAMETERS;
        if (known.includes(parameter)) return;
        throw badOption(name, `is unknown. Use ${known.map((other) => `${section}.${other}`).join(', ')}.`);
    }
    if (/^(connection|(sentinel_)?credential)s?(\.[^.]+)?$/.test(name)) {
        throw badOption(name, 'must be a section with parameters such as uri or password, not a single value.');
    }
    if (CREDENTIAL_PARAMETERS.includes(name)) throw badOption(name, `is ignored here: use credential.${name}.`);
    if (/^(db|database)$/.test(name)) throw badOption(name, 'is ignored here: use options.db_num.');
    const isTopLevelConnection = CONNECTION_PARAMETERS.includes(name) && !hasConnectionSection(config);
    if (/(^|[._])(tls|ssl|secure)/i.test(name) && !isTopLevelConnection) {
        throw badOption(name, 'does not turn TLS on. Use connection.tls, a rediss:// URI or options.tls.');
    }
}

/** Other unknown sections are allowed, because a container adds its own parameters to those of a component. */
function validateSectionName(name: string): void {
    const [section = ''] = name.split('.');
    if (SECTIONS.includes(section)) return;
    const intended = SECTIONS.find((known) => isWithinOneTypo(section.toLowerCase(), known));
    if (intended !== undefined) throw badOption(name, `is in an unknown section. Did you mean ${intended}?`);
}

/** A typo adds, drops or changes a letter, or swaps two. Two typos would match the toolkit's `collection`. */
function isWithinOneTypo(a: string, b: string): boolean {
    let start = 0;
    while (start < a.length && a[start] === b[start]) start++;
    const restsMatch = (skipA: number, skipB: number): boolean => a.slice(start + skipA) === b.slice(start + skipB);
    const isSwap = a[start] === b[start + 1] && a[start + 1] === b[start] && restsMatch(2, 2);
    return isSwap || restsMatch(1, 0) || restsMatch(0, 1) || restsMatch(1, 1);
}

function hasConnectionSection(config: ConfigParams): boolean {
    return config.getKeys().some((name) => /^connections?\./.test(name));
}

/** Accepts `host` and `port` at the top level, where the toolkit's documentation puts them. */
function withConnectionSection(config: ConfigParams): ConfigParams {
    const result = new ConfigParams();
    const isTopLevel = !hasConnectionSection(config);
    for (const name of config.getKeys()) {
        // The toolkit treats an empty discovery key as set, and only a missing one as unset.
        const value = readText(config, name) ?? null;
        result.put(isTopLevel && CONNECTION_PARAMETERS.includes(name) ? `connection.${name}` : name, value);
    }
    return result;
}

function withoutBlankValues(config: ConfigParams): ConfigParams {
    const names = config.getKeys().filter((name) => readText(config, name) !== undefined);
    return ConfigParams.fromTuples(...names.flatMap((name) => [name, readText(config, name)]));
}
