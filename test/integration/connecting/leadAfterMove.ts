/* A process whose only work is a leadership. Its discovery entry has the first port once, and the second afterwards. */
import { Descriptor, References } from 'pip-services4-components-node';
import { ConnectionParams } from 'pip-services4-config-node';
import { RedisLock } from '../../../src';

const [firstPort, laterPort] = process.argv.slice(2);
let lookupCount = 0;
const discovery = {
    resolveAll: async () => [new ConnectionParams({ host: '127.0.0.1', port: lookupCount++ ? laterPort : firstPort })],
};
const lock = new RedisLock({ connection: { discovery_key: 'redis' } });
lock.setReferences(References.fromTuples(new Descriptor('test', 'discovery', '*', '*', '1.0'), discovery));
lock.campaign(null, 'leader', () => void process.stdout.write('elected\n'));
