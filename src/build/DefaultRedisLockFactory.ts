import { Descriptor, Factory } from 'pip-services4-components-node';
import { RedisLock } from '../lock/RedisLock';
import { StaticDiscovery } from './StaticDiscovery';

/**
 * Creates a {@link RedisLock} for the descriptor `pip-services:lock:redis:*:1.0`, and a {@link StaticDiscovery} for
 * `pip-services:discovery:static:*:1.0`.
 *
 * `DefaultRedisFactory` of pip-services4-redis-node registers the lock's descriptor too. If you use both factories, add
 * this one last, because the container prefers the factory that was added last.
 *
 * @example
 * ```ts
 * container.addFactory(new DefaultRedisLockFactory());
 * ```
 */
export class DefaultRedisLockFactory extends Factory {
    constructor() {
        super();
        this.registerAsType(new Descriptor('pip-services', 'lock', 'redis', '*', '1.0'), RedisLock);
        // Registering StaticDiscovery as `memory` would replace an application's own class for that kind.
        this.registerAsType(new Descriptor('pip-services', 'discovery', 'static', '*', '1.0'), StaticDiscovery);
    }
}
