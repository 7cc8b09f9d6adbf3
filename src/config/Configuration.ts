import { ConfigParams } from 'pip-services4-components-node';
import { validateNames } from './parameterNames';
import { readSettings, type Settings } from './settings';

/** What one call of `configure` has supplied. It never changes: the next call replaces it. */
export interface Configuration {
    /** Includes the connections and credentials, which are resolved whenever the client connects. */
    readonly parameters: ConfigParams;
    readonly settings: Settings;
}

/** @throws ConfigException `BAD_OPTION` */
export function readConfiguration(config = new ConfigParams()): Configuration {
    validateNames(config);
    return {
        settings: readSettings(config),
        // Keep a copy, because the caller may change its object later.
        parameters: ConfigParams.fromTuples(...config.getKeys().flatMap((name) => [name, config.get(name)])),
    };
}
