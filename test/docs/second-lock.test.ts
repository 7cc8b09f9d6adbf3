/** Runs the lookups that the page on the toolkit prints, in a container with two locks. */
import { assert } from 'chai';
import { ConfigParams, Context, Descriptor, Factory, type IReferences } from 'pip-services4-components-node';
import { Container } from 'pip-services4-container-node';
import { DefaultRedisLockFactory, type ILock } from '../../src';
import { afterTest } from '../support/hooks';
import { RedisServer } from '../support/RedisServer';
import { proseOf } from './pages';
import { runRecipe } from './runRecipe';

const context = Context.fromTraceId('docs');

const FIRST_LOCK = 'pip-services:lock:redis:default:1.0';
const MEMORY_LOCK = 'pip-services:lock:memory:default:1.0';

/** Returns the first inline code after these words of the page. */
function codeAfter(words: string): string {
    return proseOf('docs/toolkit.md').split(words)[1]?.split('`')[1] ?? assert.fail(words);
}

/** Returns the descriptor of the Redis lock that a consumer with this lookup uses, or undefined for another lock. */
async function lockFoundBy(lookup: string, descriptors: readonly string[]): Promise<string | undefined> {
    const redis = await RedisServer.start();
    const locator = await runRecipe(`return ${lookup};`, { Descriptor });

    let lock: ILock;
    const factory = new Factory();
    factory.register(new Descriptor('app', 'consumer', '*', '*', '1.0'), () => ({
        setReferences: (references: IReferences) => (lock = references.getOneRequired(locator)),
        open: () => lock.tryAcquireLock(context, '/key', 600_000),
    }));

    // Each lock has its descriptor as its prefix, so the key in Redis shows which lock has taken it.
    const locks = descriptors.map((descriptor) => ({
        descriptor,
        ...redis.settings,
        'options.key_prefix': descriptor,
    }));
    const container = new Container('app');
    container.addFactory(factory);
    container.addFactory(new DefaultRedisLockFactory());
    container.configure(ConfigParams.fromValue([...locks, { descriptor: 'app:consumer:default:default:1.0' }]));
    await container.open(context);
    afterTest(() => container.close(context));

    const [key] = await redis.client.keys('*/key');
    return key?.replace('/key', '');
}

for (const position of ['below', 'above']) {
    suite(`With a second lock ${position} the first`, () => {
        const secondLock = (): string => codeAfter('a name of its own');
        const locksWith = (other: string): string[] =>
            position === 'below' ? [FIRST_LOCK, other] : [other, FIRST_LOCK];

        test('the wildcard finds the last lock in the file, as the page warns', async () => {
            const locks = locksWith(secondLock());
            assert.strictEqual(await lockFoundBy(codeAfter('look the lock up with'), locks), locks.at(-1));
        });

        test('the changed lookup finds the first lock', async () => {
            assert.strictEqual(
                await lockFoundBy(codeAfter('Change every lookup'), locksWith(secondLock())),
                FIRST_LOCK,
            );
        });

        test('the changed lookup ignores a lock of another kind with the same name', async () => {
            assert.strictEqual(await lockFoundBy(codeAfter('Change every lookup'), locksWith(MEMORY_LOCK)), FIRST_LOCK);
        });

        test('the descriptor for a dependencies section finds the first lock', async () => {
            const lookup = `Descriptor.fromString(${codeAfter('`dependencies` section')})`;
            assert.strictEqual(await lockFoundBy(lookup, locksWith(secondLock())), FIRST_LOCK);
        });

        test('the lookup of the second lock finds that lock', async () => {
            const locks = locksWith(secondLock());
            assert.strictEqual(await lockFoundBy(codeAfter('Look the new lock up'), locks), secondLock());
        });
    });
}
