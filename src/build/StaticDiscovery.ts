import type { ConfigParams } from 'pip-services4-components-node';
import { MemoryDiscovery } from 'pip-services4-config-node';

/**
 * A discovery service whose entries are written in the container's configuration file. It exists because the toolkit's
 * `MemoryDiscovery` ignores the entries in that file.
 *
 * ### Configuration parameters ###
 *
 * Each section is one entry. The section's name is the discovery key, and must not contain a dot. Its parameters
 * describe one connection, with either `uri`, or `host` and `port`.
 *
 * @example
 * ```yaml
 * - descriptor: "pip-services:discovery:static:default:1.0"
 *   redis: { host: localhost, port: 6379 }
 * ```
 */
export class StaticDiscovery extends MemoryDiscovery {
    /** Replaces all entries with those of `config`. */
    override configure(config: ConfigParams): void {
        this.readConnections(config);
    }
}
