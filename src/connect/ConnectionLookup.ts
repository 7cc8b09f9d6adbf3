import type { IContext, IReferences } from 'pip-services4-components-node';
import type { Configuration } from '../config/Configuration';
import { resolveCredentials, resolveEndpoints, type Credentials } from '../config/connectionConfig';
import type { Endpoint } from '../config/Endpoint';
import { isLockError, type LookupService } from '../errors';
import type { ConnectionWarning } from './ConnectionWarning';

type Endpoints = readonly [Endpoint, ...Endpoint[]];

/** The addresses and the credentials are kept as one pair, because a new server can have a new password. */
interface LookupResult {
    /** A lookup that has started later has a higher number. */
    readonly sequence: number;
    readonly endpoints: Endpoints;
    readonly credentials: Credentials;
}

/** Looks up the addresses and the credentials of Redis for one session, and remembers the newest result. */
export class ConnectionLookup {
    readonly #configuration: Configuration;
    readonly #references: IReferences | undefined;
    readonly #onWarning: ((warning: ConnectionWarning) => void) | undefined;
    #lookupCount = 0;
    #newest: LookupResult | undefined;

    constructor(
        configuration: Configuration,
        references?: IReferences,
        onWarning?: (warning: ConnectionWarning) => void,
    ) {
        this.#configuration = configuration;
        this.#references = references;
        this.#onWarning = onWarning;
    }

    /**
     * Makes a lookup, and returns the newest result. That is the result of another lookup if the other one has started
     * later and ended first. Otherwise a slow answer could send the client back to a server that it has left, where its
     * locks would exclude nobody.
     *
     * @param fixedEndpoints if given, only the credentials are looked up
     * @throws ConfigException `NO_CONNECTION`, `NO_CREDENTIAL` or `BAD_OPTION`, or the error of a discovery service or
     * credential store
     */
    async lookUp(context: IContext, fixedEndpoints?: Endpoints): Promise<LookupResult> {
        const { parameters, settings } = this.#configuration;
        const references = this.#references;
        const sequence = ++this.#lookupCount;
        const endpoints =
            fixedEndpoints ??
            (await this.#reportIfFails(
                'discovery service',
                resolveEndpoints(parameters, settings, references, context),
            ));
        const credentials = await this.#reportIfFails(
            'credential store',
            resolveCredentials(parameters, settings, references, context),
        );
        if (this.#newest === undefined || sequence > this.#newest.sequence) {
            this.#newest = { sequence, endpoints, credentials };
        }
        return this.#newest;
    }

    /**
     * Like {@link lookUp}, but if the lookup fails, returns the newest earlier result, and throws only if there is none.
     * A release after `close` needs that result, because a container closes its stores before it closes the lock.
     */
    async lookUpOrReuse(context: IContext): Promise<LookupResult> {
        try {
            return await this.lookUp(context);
        } catch (error) {
            if (this.#newest === undefined) throw error;
            return this.#newest;
        }
    }

    async #reportIfFails<T>(service: LookupService, lookup: Promise<T>): Promise<T> {
        try {
            return await lookup;
        } catch (error) {
            // Report only our own codes, because the error of a store can quote a password.
            this.#onWarning?.({ kind: 'lookup-failed', service, code: isLockError(error) ? error.code : 'UNKNOWN' });
            throw error;
        }
    }
}
