import { ConfigParams, Descriptor, References, type IContext } from 'pip-services4-components-node';
import {
    CredentialParams,
    CredentialResolver,
    MemoryCredentialStore,
    MemoryDiscovery,
    YamlConfigReader,
} from 'pip-services4-config-node';
import { withoutBlankValues } from '../config/connectionConfig';
import { withoutFileContent } from '../config/withoutFileContent';
import { UsageError } from './exitCodes';

const LOCK = new Descriptor('*', 'lock', 'redis', '*', '*');
const STATIC_DISCOVERY = new Descriptor('pip-services', 'discovery', 'static', '*', '*');
const MEMORY_DISCOVERY = new Descriptor('*', 'discovery', 'memory', '*', '*');
const MEMORY_CREDENTIAL_STORE = new Descriptor('*', 'credential-store', 'memory', '*', '*');

/** The parts of a container's configuration file that the command line can use. */
export interface ContainerConfig {
    /** The parameters of the Redis lock component. */
    readonly config: ConfigParams;
    /**
     * The file's `StaticDiscovery` components, and its discovery services and credential stores of the kind `memory`.
     * Any other kind is left out, because its implementation is part of the application and is not available to the
     * command line.
     */
    readonly references: References;
    /** The lock's `discovery_key` and `store_key` parameters that these references cannot resolve. */
    readonly unresolved: readonly string[];
    /** The credential that the lock would use, from its own parameters or from one of those stores. */
    readonly credential: CredentialParams | undefined;
}

interface Component {
    readonly descriptor: Descriptor;
    readonly config: ConfigParams;
}

/**
 * Reads a container's YAML file, filling its placeholders from the environment.
 *
 * @param lockName the name in the lock's descriptor; needed only if the file declares several Redis locks
 */
export function readContainerConfig(path: string, lockName?: string): ContainerConfig {
    const components = readComponents(path);
    const ofKind = (...kinds: Descriptor[]): Component[] =>
        components.filter(({ descriptor }) => kinds.some((kind) => kind.match(descriptor)));
    const { config } = selectLock(path, ofKind(LOCK), lockName);
    const discoveries = ofKind(STATIC_DISCOVERY, MEMORY_DISCOVERY);
    const stores = ofKind(MEMORY_CREDENTIAL_STORE);

    const references = new References();
    for (const entry of discoveries) references.put(entry.descriptor, new MemoryDiscovery(entry.config));
    for (const entry of stores) references.put(entry.descriptor, new MemoryCredentialStore(entry.config));

    const unresolved = [
        ...findUnresolved(config, 'discovery_key', discoveries),
        ...findUnresolved(config, 'store_key', stores),
    ];
    return { config, references, unresolved, credential: findCredential(config, stores) };
}

/** Chooses as the toolkit does: a credential without a `store_key` comes first, and a later store before an earlier. */
function findCredential(config: ConfigParams, stores: readonly Component[]): CredentialParams | undefined {
    const credentials = new CredentialResolver(withoutBlankValues(config)).getAll();
    return (
        credentials.find((credential) => !credential.getStoreKey()) ??
        credentials
            .flatMap((credential) =>
                stores.toReversed().map((store) => store.config.getSection(credential.getStoreKey())),
            )
            .map((section) => new CredentialParams(section))
            .find((credential) => credential.length() > 0)
    );
}

function readComponents(path: string): Component[] {
    try {
        // With any context but null, version 0.0.5 of the config package throws a TypeError in place of the real error.
        const file = YamlConfigReader.readConfig(null as unknown as IContext, path, new ConfigParams(process.env));
        return file.getSectionNames().flatMap((name) => {
            const config = file.getSection(name);
            const descriptor = config.getAsNullableString('descriptor');
            return descriptor ? [{ descriptor: Descriptor.fromString(descriptor), config }] : [];
        });
    } catch (error) {
        throw new UsageError(withoutFileContent((error as Error).message), { cause: error });
    }
}

function selectLock(path: string, locks: readonly Component[], name: string | undefined): Component {
    const [lock, another] = locks.filter(({ descriptor }) => name === undefined || descriptor.getName() === name);
    if (lock === undefined) {
        throw new UsageError(`${path} declares no component "pip-services:lock:redis:${name ?? '*'}:1.0".`);
    }
    if (another !== undefined) {
        const names = locks.map(({ descriptor }) => descriptor.getName()).join(', ');
        throw new UsageError(`${path} declares several Redis locks (${names}). Select one with --lock.`);
    }
    return lock;
}

/** Returns the full name of each `discovery_key` or `store_key` parameter whose value none of the sources declares. */
function findUnresolved(config: ConfigParams, parameter: string, sources: readonly Component[]): string[] {
    const declared = sources.flatMap((source) => source.config.getSectionNames());
    return config.getKeys().filter((name) => {
        const key = name.endsWith(`.${parameter}`) ? config.getAsNullableString(name) : null;
        return key && !declared.includes(key);
    });
}
