import type { ConfigParams } from 'pip-services4-components-node';
import { MemoryDiscovery } from 'pip-services4-config-node';

/** The toolkit's `MemoryDiscovery` has an empty `configure`, so it ignores entries in YAML. This subclass reads them. */
export class ConfigurableDiscovery extends MemoryDiscovery {
    override configure(config: ConfigParams): void {
        this.readConnections(config);
    }
}
