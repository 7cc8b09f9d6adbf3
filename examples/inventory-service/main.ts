/**
 * One replica of the inventory service. The container reads the file given with `--config`, or else `config/config.yml`,
 * for which you must export `REDIS_SERVICE_HOST`.
 */
import { Descriptor, Factory } from 'pip-services4-components-node';
import { DefaultRedisLockFactory } from 'pip-services4-redis-lock-node';
import { GracefulProcessContainer } from 'pip-services4-redis-lock-node/container';
import { InventoryEndpoint } from './InventoryEndpoint';
import { InventoryService } from './InventoryService';

const factory = new Factory();
factory.registerAsType(new Descriptor('inventory', 'endpoint', 'http', '*', '1.0'), InventoryEndpoint);
factory.registerAsType(new Descriptor('inventory', 'service', 'default', '*', '1.0'), InventoryService);

const container = new GracefulProcessContainer('inventory', 'Sells items without overselling');
container.addFactory(factory);
container.addFactory(new DefaultRedisLockFactory());
container.run(process.argv);
