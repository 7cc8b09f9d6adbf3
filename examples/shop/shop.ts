import { Descriptor, Factory } from 'pip-services4-components-node';
import { DefaultRedisLockFactory } from 'pip-services4-redis-lock-node';
import { GracefulProcessContainer } from 'pip-services4-redis-lock-node/container';
import { ArchiveJob } from './ArchiveJob.js';
import { Database } from './Database.js';
import { drainingHttpFactory } from './drainingHttpFactory.js';
import { HealthController } from './HealthController.js';
import { OrderController } from './OrderController.js';
import { OrderService } from './OrderService.js';

const factory = new Factory();
factory.registerAsType(new Descriptor('shop', 'database', 'postgres', '*', '1.0'), Database);
factory.registerAsType(new Descriptor('shop', 'service', '*', '*', '1.0'), OrderService);
factory.registerAsType(new Descriptor('shop', 'job', 'archive', '*', '1.0'), ArchiveJob);
factory.registerAsType(new Descriptor('shop', 'controller', 'http', '*', '1.0'), OrderController);
factory.registerAsType(new Descriptor('shop', 'health-controller', 'http', '*', '1.0'), HealthController);

const container = new GracefulProcessContainer('shop');
container.addFactory(factory);
container.addFactory(drainingHttpFactory);
container.addFactory(new DefaultRedisLockFactory());
container.run(process.argv);
