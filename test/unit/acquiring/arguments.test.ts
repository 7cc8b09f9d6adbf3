import { inspect } from 'node:util';
import { assert } from 'chai';
import { Context } from 'pip-services4-components-node';
import type { AcquireOptions, Lease, LockContext, RedisLock } from '../../../src';
import { MemoryStore } from '../../../src/store/memory/MemoryStore';
import { assertRejects } from '../../support/assertRejects';
import { createLock, openLock } from '../../support/locks';
import { holderIds, isLocked } from '../../support/lockState';

const INVALID_OPTIONS: readonly [description: string, options: unknown, message: RegExp][] = [
    ['a negative ttl', { ttl: -1 }, /ttl.*-1/],
    ['a Date as ttl', { ttl: new Date() }, /ttl/],
    ['a negative timeout', { timeout: -1 }, /timeout/],
    ['an infinite minHoldTime', { minHoldTime: Infinity }, /minHoldTime.*Infinity/],
    ['a string as minHoldTime', { minHoldTime: '1500' }, /minHoldTime.*'1500'/],
    ['a number as autoRenew', { autoRenew: 1 }, /autoRenew/],
    ['an unknown mode', { mode: 'read' }, /mode/],
    ['zero permits', { permits: 0 }, /permits/],
    ['infinite permits', { permits: Infinity }, /permits/],
    ['an array as permits', { permits: [5] }, /permits/],
    ['shared mode together with permits', { mode: 'shared', permits: 2 }, /mode|permits/],
    ['a weight without permits', { weight: 1 }, /^weight /],
    ['a weight in shared mode', { weight: 2, mode: 'shared' }, /^weight /],
    ['a weight above the permits', { weight: 2, permits: 1 }, /^weight /],
    ['zero weight', { weight: 0, permits: 3 }, /^weight /],
    ['a fractional weight', { weight: 1.5, permits: 3 }, /^weight /],
    ['a string as weight', { weight: '2', permits: 3 }, /^weight /],
    ['null as weight', { weight: null, permits: 3 }, /^weight /],
    ['a signal that is not an AbortSignal', { signal: true }, /signal.*AbortSignal/],
    ['null as signal', { signal: null }, /signal.*AbortSignal/],
    ['an owner with a line break', { owner: 'a\nb' }, /owner/],
    ['an owner that ends in half a surrogate pair', { owner: 'job 🔒'.slice(0, -1) }, /owner/],
    ['a number instead of the options', 5000, /options/],
    ['a misspelled option', { timout: 5 }, /timout/],
    ['an option of redis-semaphore', { lockTimeout: 5000 }, /^lockTimeout .* Use ttl instead/],
    ['an array instead of the options', [], /^options must be an object/],
    ['a Promise of the options', Promise.resolve({ ttl: 5000 }), /^options must be an object/],
    ['a Date instead of the options', new Date(), /^options must be an object/],
    ['a timestamp as ttl', { ttl: Date.now() + 5000 }, /^ttl .* not a point in time/],
    ['a timestamp as minHoldTime', { minHoldTime: Date.now() + 5000 }, /^minHoldTime .* not a point in time/],
    ['a timestamp as maxHoldTime', { maxHoldTime: Date.now() + 5000 }, /^maxHoldTime .* not a point in time/],
    ['a timestamp as timeout', { timeout: Date.now() + 5000 }, /^timeout /],
];

function unreachable(): never {
    assert.fail('the callback ran');
}

suite('Argument validation', () => {
    let lock: RedisLock;
    /** Holds the key `held`, for the nested calls and for resume. */
    let outer: Lease;

    setup(async () => {
        lock = await openLock({}, new MemoryStore());
        outer = await lock.acquire(null, 'held', { owner: 'job-1' });
    });

    /** Every path that takes acquire options, except campaign, which reports errors synchronously. */
    const callsWithOptions: Record<string, (options: AcquireOptions) => Promise<unknown>> = {
        acquire: (options) => lock.acquire(null, 'key', options),
        tryAcquire: (options) => lock.tryAcquire(null, 'key', options),
        withLock: (options) => lock.withLock(null, 'key', options, unreachable),
        tryWithLock: (options) => lock.tryWithLock(null, 'key', options, unreachable),
        resume: (options) => lock.resume(null, 'held', 'job-1', options),
        'nested acquire': (options) => lock.acquire(outer, 'held', options),
        'nested tryAcquire': (options) => lock.tryAcquire(outer, 'held', options),
        'nested withLock': (options) => lock.withLock(outer, 'held', options, unreachable),
    };

    /** Every asynchronous method that takes a context and a key. */
    const callsWithKey: Record<string, (context: LockContext, key: string) => Promise<unknown>> = {
        acquireLock: (context, key) => lock.acquireLock(context, key, 1000),
        tryAcquireLock: (context, key) => lock.tryAcquireLock(context, key, 1000),
        releaseLock: (context, key) => lock.releaseLock(context, key),
        acquire: (context, key) => lock.acquire(context, key),
        'multi-key acquire': (context, key) => lock.acquire(context, ['another', key]),
        tryAcquire: (context, key) => lock.tryAcquire(context, key),
        withLock: (context, key) => lock.withLock(context, key, unreachable),
        tryWithLock: (context, key) => lock.tryWithLock(context, key, unreachable),
        resume: (context, key) => lock.resume(context, key, 'job-1'),
        renew: (context, key) => lock.renew(context, key, 'job-1', 1000),
        forceRelease: (context, key) => lock.forceRelease(context, key, { owner: 'job-1' }),
        inspect: (context, key) => lock.inspect(context, key),
    };

    async function assertBadArgument(call: Promise<unknown>, message: RegExp, method = ''): Promise<void> {
        const error = await call.then(
            () => assert.fail(`${method} did not reject`),
            (reason: Error) => reason,
        );
        assert.propertyVal(error, 'code', 'BAD_ARGUMENT', `${method} threw ${error.stack}`);
        assert.match(error.message, message, method);
    }

    function assertCampaignThrows(args: readonly unknown[], message: RegExp): void {
        const error: unknown = assert.throws(() => Reflect.apply(lock.campaign.bind(lock), null, args), message);
        assert.propertyVal(error, 'code', 'BAD_ARGUMENT');
    }

    suite('every acquiring method rejects', () => {
        for (const [description, options, message] of INVALID_OPTIONS) {
            test(description, async () => {
                for (const [method, call] of Object.entries(callsWithOptions)) {
                    await assertBadArgument(call(options as AcquireOptions), message, method);
                }
                assertCampaignThrows([null, 'key', options, unreachable], message);
            });
        }
    });

    suite('every method rejects', () => {
        for (const [description, context, key, message] of [
            ['a plain object as the context', { traceId: 'x' }, 'key', /context.*(IContext|get\b)/],
            ['a number as the context', 42, 'key', /context/],
            ['a Redis client as the context', { get: unreachable, duplicate: unreachable }, 'key', /^context/],
            ['a key of a megabyte', null, 'x'.repeat(1_000_000), /^key must have at most 65536 characters/],
            ['a key from a query that cannot become a string', null, { toString: 'x' } as never, /^key must be/],
            ['an empty key', null, '', /key/],
            ['a key with half a surrogate pair', null, '🔒 key'.slice(1), /^key .*surrogate/],
            ['a key that contains the reserved marker', null, 'a:__redis-lock__:queue', /__redis-lock__/],
        ] as const) {
            test(description, async () => {
                for (const [method, call] of Object.entries(callsWithKey)) {
                    await assertBadArgument(call(context as LockContext, key), message, method);
                }
                assertCampaignThrows([context, key, unreachable], message);
            });
        }
    });

    for (const [description, call, message] of [
        ['a ttl given in seconds', () => lock.acquireLock(null, 'key', 30), /ttl.*milliseconds.*30\b/],
        ['NaN as ttl', () => lock.tryAcquireLock(null, 'key', NaN), /ttl.*NaN/],
        ['an invalid ttl in a nested acquireLock', () => lock.acquireLock(outer, 'held', -1), /ttl.*-1/],
        ['an invalid ttl in a nested tryAcquireLock', () => lock.tryAcquireLock(outer, 'held', -1), /ttl.*-1/],
        ['a string as timeout', () => lock.acquireLock(null, 'key', 5000, '300' as never), /timeout.*'300'/],
        ['a call that omits the context', () => lock.acquire('key', undefined as never), /context.*null/],
        ['an empty list of keys', () => lock.withLock(null, [], unreachable), /key/],
        ['several keys in acquireLock', () => lock.acquireLock(null, ['a', 'b'] as never, 1000), /key/],
        ['several keys in resume', () => lock.resume(null, ['a', 'b'] as never, 'job-1'), /key/],
        ['a missing callback', () => lock.withLock(null, 'key', undefined as never), /must be a function/],
        ['forceRelease without an owner', () => lock.forceRelease(null, 'held', { owner: '' }), /^holder must/],
        ['forceRelease with a bare string', () => lock.forceRelease(null, 'held', 'job' as never), /^holder must/],
        [
            'forceRelease with an owner as the id',
            () => lock.forceRelease(null, 'held', { holderId: 'job' }),
            /^holderId/,
        ],
        ['half a surrogate pair in resume', () => lock.resume(null, 'held', '\ud83d'), /^owner .*surrogate/],
        ['half a surrogate pair in list', () => lock.list(null, '\ud83d*'), /^pattern .*surrogate/],
        [
            'half a surrogate pair in forceRelease',
            () => lock.forceRelease(null, 'held', { owner: '\ud83d' }),
            /^owner .*surrogate/,
        ],
        ['renew without an owner', () => lock.renew(null, 'held', '', 1000), /^owner must/],
        ['renew without a ttl', () => lock.renew(null, 'held', 'job-1', undefined as never), /^ttl must/],
        ['a timestamp as the ttl of renew', () => lock.renew(null, 'held', 'job-1', Date.now()), /^ttl .*point in/],
        ['resume without an owner', () => lock.resume(null, 'held', ''), /owner/],
        ['resume in shared mode', () => lock.resume(null, 'held', 'job-1', { mode: 'shared' } as object), /mode/],
        ['resume with permits', () => lock.resume(null, 'held', 'job-1', { permits: 2 } as object), /permits/],
        ['resume with a second owner', () => lock.resume(null, 'held', 'job-1', { owner: 'x' } as object), /owner/],
        ['a plain object as the context of list', () => lock.list({} as never, '*'), /context/],
        ['a key that was built from an object', () => lock.acquire(null, 'order:[object Object]'), /from an id/],
        ['a key that was built from a Promise', () => lock.acquire(null, ['a', 'b:[object Promise]']), /from an id/],
        [
            'a callback instead of the options of acquire',
            () => lock.acquire(null, 'key', unreachable as never),
            /use withLock/,
        ],
        [
            'options after the callback',
            () => lock.withLock(null, 'key', unreachable as never, {} as never),
            /options before/,
        ],
        ['a plain object as the context of open', () => lock.open({} as never), /context/],
    ] as const) {
        test(`rejects ${description}`, () => assertBadArgument(call(), message));
    }

    suite('a call that omits the context is told so', () => {
        for (const [method, args, received] of [
            ['withLock', ['key', unreachable], /^key .* but is \[Function/],
            ['withLock', ['key', { ttl: 1000 }, unreachable], /^key .* but is \[Object\]/],
            ['withLock', [['a', 'b'], unreachable], /^context .* but is \[Array\]/],
            ['campaign', ['key', unreachable], /^key .* but is \[Function/],
            ['acquireLock', ['key', 1000, 500], /^key .* but is 1000/],
            ['resume', ['held', 'job-1'], /^owner /],
            ['renew', ['held', 'job-1', 1000], /^owner /],
            ['list', ['order:*'], /^pattern .* but is undefined/],
            ['inspect', ['key'], /^key .* but is undefined/],
        ] as const) {
            test(`${method} with ${inspect(args)}`, async () => {
                const call = async (): Promise<unknown> => Reflect.apply(lock[method].bind(lock), null, args);
                const { message } = await assertRejects(call(), 'BAD_ARGUMENT');
                assert.match(message, received);
                assert.include(message, 'is the first argument');
            });
        }
    });

    test('releaseLock releases despite an extra argument, as when it is bound and passed to then', async () => {
        await lock.acquireLock('caller', 'key', 60_000);
        await Promise.resolve('result').then(lock.releaseLock.bind(lock, 'caller', 'key'));
        assert.isTrue(await lock.tryAcquireLock('another caller', 'key', 60_000));
    });

    suite('an argument that would be ignored is rejected', () => {
        for (const [method, args] of [
            ['tryAcquireLock', [null, 'key', 1000, 5000]],
            ['acquireLock', [null, 'key', 1000, 5000, { autoRenew: true }]],
            ['acquire', [null, 'key', {}, unreachable]],
            ['tryAcquire', [null, 'key', undefined, 5000]],
            ['withLock', [null, 'key', {}, unreachable, { ttl: 5000 }]],
            ['tryWithLock', [null, 'key', {}, unreachable, unreachable]],
            ['campaign', [null, 'key', {}, unreachable, unreachable]],
            ['resume', [null, 'held', 'job-1', {}, unreachable]],
            ['renew', [null, 'held', 'job-1', 1000, {}]],
            ['forceRelease', [null, 'held', { owner: 'job-1' }, true]],
            ['inspect', [null, 'key', unreachable]],
            ['list', [null, '*', { limit: 10 }]],
            ['configure', [{}, { keyPrefix: 'a:' }]],
        ] as const) {
            test(`by ${method}`, async () => {
                const call = async (): Promise<unknown> => Reflect.apply(lock[method].bind(lock), null, args);
                await assertBadArgument(call(), new RegExp(`^${method} was called with too many arguments`));
            });
        }
    });

    test('open rejects a URI as its context, without showing the password', async () => {
        const error = await assertRejects(lock.open('redis://:s3cret@host'), 'BAD_ARGUMENT');
        assert.notInclude(inspect(error), 's3cret');
    });

    test('a long key is abbreviated in a message', async () => {
        const key = 'x'.repeat(10_000);
        await lock.acquire(null, key);
        const { message } = await assertRejects(lock.acquire(null, key, { timeout: 0 }), 'LOCK_TIMEOUT');
        assert.isBelow(message.length, 1000);
    });

    test('a trace id that cannot become a string counts as none', async () => {
        assert.isNotNull(await lock.tryAcquire(Context.fromTraceId({ toString: 'x' } as never), 'key'));
    });

    test('a trace id can neither forge a line of the log nor flood it', async () => {
        const lines: string[] = [];
        lock.setLogger({ debug: (line) => lines.push(line), info: unreachable, warn: unreachable, error: unreachable });
        await lock.acquire(`a\nforged\u001b${'x'.repeat(10_000)}`, 'key');
        assert.match(lines.join(), /^\[a\?forged\?x{100,200}…\] Acquired lock "key"$/);
    });

    test('accepts whole surrogate pairs in keys, owners and prefixes', async () => {
        const prefixed = await openLock({ 'options.key_prefix': '🔒' }, new MemoryStore());
        await prefixed.acquire(null, '🔑', { owner: '🙂' });
        assert.isNotNull(await prefixed.resume(null, '🔑', '🙂'));
    });

    test('a number as the key is reported without blaming the context', () =>
        assertBadArgument(lock.withLock(null, 42 as never, unreachable), /^key must be .* string, but is 42\.$/));

    test('the constructor recommends MemoryStore instead of a mock client', () => {
        assert.throws(() => createLock({}, { options: {}, duplicate: unreachable }), /MemoryStore/);
    });

    test('campaign throws for a finite timeout', () => {
        assertCampaignThrows([null, 'key', { timeout: 5000 }, unreachable], /timeout/);
    });

    test('campaign throws for a missing callback', () => {
        assertCampaignThrows([null, 'key'], /must be a function/);
    });

    test('renew rejects an invalid ttl and keeps the lease', async () => {
        for (const ttl of [0, -1, 1.5, NaN]) await assertBadArgument(outer.renew(ttl), /ttl/);
        assert.isTrue(outer.isHeld());
    });

    for (const [method, call] of Object.entries(callsWithOptions)) {
        test(`${method} with an aborted signal throws LOCK_ABORTED and acquires nothing`, async () => {
            await assertRejects(call({ signal: AbortSignal.abort() }), 'LOCK_ABORTED');
            assert.deepEqual(await holderIds(lock, 'held'), [outer.holderId]);
            await outer.release();
            for (const key of ['key', 'held']) assert.isFalse(await isLocked(lock, key));
        });
    }
});
