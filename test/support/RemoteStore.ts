import type { IContext } from 'pip-services4-components-node';
import { ConnectionParams, CredentialParams } from 'pip-services4-config-node';
import { yieldToEventLoop } from '../../src/util/time';

/**
 * Acts as a discovery service or a credential store that asks a server, as the toolkit's Vault components do. By
 * default, it never answers at once. Its answer is `undefined` alike if it is not open, and if it does not know the key.
 */
export class RemoteStore {
    /** The parameters of each key's addresses, or of its one credential. */
    readonly entries = new Map<string, readonly object[]>();
    /** Runs after a lookup has read its entry. It can delay the answer, or throw. */
    beforeAnswer: () => unknown = () => undefined;
    /** The time that every answer takes. */
    lag: () => unknown = yieldToEventLoop;
    /** How many lookups have started. */
    lookupCount = 0;
    #isOpen = false;

    async open(): Promise<void> {
        await yieldToEventLoop();
        this.#isOpen = true;
    }

    async close(): Promise<void> {
        this.#isOpen = false;
    }

    async resolveAll(_context: IContext, key: string): Promise<ConnectionParams[] | undefined> {
        return (await this.#read(key))?.map((parameters) => new ConnectionParams(parameters));
    }

    async lookup(_context: IContext, key: string): Promise<CredentialParams | undefined> {
        const [parameters] = (await this.#read(key)) ?? [];
        return parameters && new CredentialParams(parameters);
    }

    async #read(key: string): Promise<readonly object[] | undefined> {
        this.lookupCount += 1;
        const entry = this.#isOpen ? this.entries.get(key) : undefined;
        await Promise.all([this.beforeAnswer(), this.lag()]);
        return entry;
    }
}
