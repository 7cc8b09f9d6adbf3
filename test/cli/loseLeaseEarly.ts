/** Preloaded into the CLI, so that each lease is lost between its grant and the start of the `withLock` callback. */
import { RedisLock, type Lease, type LockContext } from '../../src';

const withLock = Reflect.get(RedisLock.prototype, 'withLock');

Object.assign(RedisLock.prototype, {
    withLock(this: RedisLock, context: LockContext, key: string, options: object, callback: (lease: Lease) => unknown) {
        return withLock.call(this, context, key, options, async (lease) => {
            await this.forceRelease(context, key, { holderId: lease.holderId });
            await lease.renew().catch(() => undefined);
            return callback(lease);
        });
    },
});
