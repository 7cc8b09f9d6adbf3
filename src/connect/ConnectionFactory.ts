import { ConfigParams, Descriptor } from 'pip-services4-components-node';
import type { IContext, IReferences } from 'pip-services4-components-node';
import { asContext } from '../context';
import type { LockContext } from '../context';
import { badOption } from '../errors';
import { hasUnpairedSurrogate, UNPAIRED_SURROGATE } from '../keys';
import { hasConnections, resolveCredentials, resolveEndpoints } from '../config/connectionConfig';
import {
    createDriver,
    createDriverLike,
    currentDatabaseOf,
    keyPrefixOf,
    topologyOf,
    validateClient,
} from './ioredis/createDriver';
import type { IoredisClient, Refresh } from './ioredis/createDriver';
import type { Driver } from './ioredis/Driver';
import { RedisConnection } from './RedisConnection';
import { validateNames } from '../config/parameterNames';
import { namesInSection, readSettings } from '../config/settings';
import type { Settings } from '../config/settings';
import { validateClientCertificate } from '../config/tls';

export type { IoredisClient } from './ioredis/createDriver';

const CLIENT_DESCRIPTOR = new Descriptor('*', 'client', 'ioredis', '*', '1.0');

/**
 * The configuration sections for credentials and TLS. They are rejected if the application supplies an ioredis client,
 * because the credentials and TLS settings are then copied from that client.
 */
const CLIENT_SECTIONS = ['credential', 'credentials', 'sentinel_credential', 'sentinel_credentials', 'options.tls'];

/**
 * Turns a component's configuration and references into connections.
 *
 * The address of Redis comes either from a client given to the constructor or from the configured connections. If there
 * is neither, the factory looks for a client in the references, under `*:client:ioredis:*:1.0`.
 */
export class ConnectionFactory {
    readonly #client: IoredisClient | undefined;
    /**
     * The topology and address of each Redis deployment to which this lock component has connected successfully.
     *
     * The set helps to interpret a MOVED reply while connecting. On the first connection, MOVED is reported as a wrong
     * `options.topology`. If the same configuration has worked before, we assume that a failover is in progress, and
     * keep trying to connect.
     *
     * `close` does not clear the set, because releasing a lock after `close` opens a new connection.
     */
    #openedDeployments = new Set<string>();
    #config = new ConfigParams();
    #settings = readSettings(this.#config);
    #references: IReferences | undefined;
    /** The application's client, once {@link resolve} has found it and has copied its settings. */
    #adoptedClient: IoredisClient | undefined;

    /**
     * @param client an ioredis client whose address and credentials to use
     * @throws BadRequestException `BAD_ARGUMENT`
     */
    constructor(client?: IoredisClient) {
        if (client !== undefined) validateClient(client);
        this.#client = client;
    }

    /**
     * The current settings. After {@link resolve}, they include the topology, the database and the key prefix of the
     * application's client, if there is such a client.
     */
    get settings(): Settings {
        return this.#settings;
    }

    /** @throws ConfigException `BAD_OPTION` */
    configure(config: ConfigParams): void {
        validateNames(config);
        this.#settings = readSettings(config);
        // Keep a copy, because the caller may change its object later.
        this.#config = ConfigParams.fromTuples(...config.getKeys().flatMap((name) => [name, config.get(name)]));
    }

    setReferences(references: IReferences): void {
        this.#references = references;
    }

    /** Returns a factory that later calls of `configure` and `setReferences` do not affect. */
    snapshot(): ConnectionFactory {
        const factory = new ConnectionFactory(this.#client);
        factory.#config = this.#config;
        factory.#settings = this.#settings;
        factory.#references = this.#references;
        factory.#openedDeployments = this.#openedDeployments;
        return factory;
    }

    /**
     * Creates connections that are not open yet: one for each Redlock node, or exactly one for any other topology.
     *
     * The database and the key prefix of an application's client are read by the first call only. If the application
     * selects another database afterwards, the locks stay where they are.
     *
     * @throws ConfigException `NO_CONNECTION`, `NO_CREDENTIAL` or `BAD_OPTION`, or the error of a discovery service or
     * credential store
     */
    async resolve(context: LockContext): Promise<RedisConnection[]> {
        const client = (this.#adoptedClient ??= this.#adoptClient());
        const drivers = client
            ? [createDriverLike(client, this.#settings)]
            : await this.#createDrivers(asContext(context));
        return drivers.map((driver) => new RedisConnection(driver, this.#settings, this.#openedDeployments));
    }

    #referencedClient(): IoredisClient | undefined {
        if (hasConnections(this.#config)) return undefined;
        return this.#references?.getOneOptional<IoredisClient>(CLIENT_DESCRIPTOR) ?? undefined;
    }

    /**
     * Finds the application's client, if there is one, and copies its key prefix, database and topology to the
     * settings.
     */
    #adoptClient(): IoredisClient | undefined {
        const original = this.#client ?? this.#referencedClient();
        if (original === undefined) return undefined;
        validateClient(original);
        if (this.#settings.topology === 'redlock') {
            throw badOption('options.topology', 'redlock needs at least 3 connections, not an ioredis client.');
        }
        const ignored = CLIENT_SECTIONS.flatMap((section) => namesInSection(this.#config, section));
        if (hasConnections(this.#config)) ignored.push('connection');
        if (ignored[0] !== undefined) {
            throw badOption(ignored[0], 'cannot be combined with an ioredis client, which has its own settings.');
        }
        // Suppose that the client has the `keyPrefix` "app:", and other code locks "job" directly through that client.
        // That code locks the Redis key "app:job". Our lock must use the same prefix, or both could hold "job" at once.
        const clientPrefix = keyPrefixOf(original);
        if (hasUnpairedSurrogate(clientPrefix))
            throw badOption('keyPrefix', `of the ioredis client ${UNPAIRED_SURROGATE}`);
        const key_prefix = this.#settings.key_prefix || clientPrefix;
        if (!key_prefix.startsWith(clientPrefix)) {
            const text = `contradicts the keyPrefix "${clientPrefix}" of the ioredis client. Remove the option, or make it start with that prefix.`;
            throw badOption('options.key_prefix', text);
        }
        const db_num = currentDatabaseOf(original);
        if (this.#settings.isDatabaseConfigured && this.#settings.db_num !== db_num) {
            throw badOption('options.db_num', 'contradicts the database of the ioredis client. Remove the option.');
        }
        this.#settings = { ...this.#settings, key_prefix, db_num, topology: topologyOf(original) };
        return original;
    }

    async #createDrivers(context: IContext): Promise<Driver[]> {
        const [config, settings, references] = [this.#config, this.#settings, this.#references];
        const endpoints = await resolveEndpoints(config, settings, references, context);
        const credentials = await resolveCredentials(config, settings, references, context);
        validateClientCertificate(settings);

        // Only the address of a standalone server is looked up again after a disconnect. Redlock needs a fixed set of
        // nodes, and Sentinel and Cluster clients discover new addresses by themselves.
        const canMove = settings.topology === 'standalone';
        const refresh: Refresh = async () => ({
            endpoint: canMove ? (await resolveEndpoints(config, settings, references, context))[0] : undefined,
            credentials: await resolveCredentials(config, settings, references, context),
        });
        if (settings.topology !== 'redlock') return [createDriver(endpoints, credentials, settings, refresh)];
        return endpoints.map((endpoint) => createDriver([endpoint], credentials, settings, refresh));
    }
}
