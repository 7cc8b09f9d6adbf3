/* Runs the calls of the migration guide's tables on the real old libraries, and their translations on this package. */
import { randomUUID } from 'node:crypto';
import { createRequire } from 'node:module';
import { assert } from 'chai';
import { defaultTimeoutOptions, MultiSemaphore, Mutex, RedlockMutex, Semaphore, TimeoutError } from 'redis-semaphore';
import { isLockError, type RedisLock } from '../../src';
import { allowLateReplies } from '../support/allowLateReplies';
import { afterTest } from '../support/hooks';
import { openLock } from '../support/locks';
import { RedisServer } from '../support/RedisServer';
import { waitFor } from '../support/waitFor';
import { rowsOf } from './pages';
import { recipeWith, runRecipe } from './runRecipe';

interface Retries {
    readonly retryCount: number;
    readonly retryDelay: number;
}

// Neither version of redlock exports type declarations.
const requireUntyped = createRequire(__filename);
const Redlock4 = requireUntyped('redlock4') as new (clients: object[]) => Retries;
const Redlock5 = (requireUntyped('redlock5') as { default: new (clients: object[]) => { settings: Retries } }).default;
const Bluebird: unknown = requireUntyped('bluebird');

const LONG_TTL_MS = 600_000;
/** A lock that is renewed after a third of this TTL survives a stall of 2 s. */
const SHORT_TTL_MS = 3000;

/** Returns the table cell that translates a piece of old code. */
function cellFor(old: string): string {
    const rows = ['redlock', 'redis-semaphore'].flatMap((header) => rowsOf('docs/migration.md', header));
    const row = rows.find(([cell]) => cell?.includes(`\`${old}\``));
    return row?.[1] ?? assert.fail(`No row translates ${old}`);
}

/** Returns the code that the tables give for a piece of old code. */
function translate(old: string): string {
    return cellFor(old).split('`')[1] ?? assert.fail(`No code translates ${old}`);
}

/** Adds options to a translated call. An option that the page translates into a whole call replaces the call. */
function withOptions(call: string, options: string): string {
    return options.includes('(') ? options : call.replace(' }', `, ${options} }`);
}

/** A piece of code before and after the migration. */
type Migration = readonly [before: string, after: string];

const option = (old: string): Migration => [old, translate(old)];
const renamed = (name: string, value: number): Migration => [`${name}: ${value}`, `${translate(name)}: ${value}`];
const both = (a: Migration, b: Migration): Migration => [`${a[0]}, ${b[0]}`, `${a[1]}, ${b[1]}`];

function catching(code: string, isBusy: string): string {
    return `try { ${code} } catch (error) { if (!(${isBusy})) throw error; note('busy'); }`;
}

function redlockUsing([before, after]: Migration): Migration {
    const call = 'using(keys, ttl, routine)';
    return [
        catching(`await new Redlock5([client], { ${before} }).${call};`, `error.name === 'ExecutionError'`),
        catching(`await lock.${withOptions(translate(call), after)};`, translate('ExecutionError')),
    ];
}

function redlockAcquires([before, after]: Migration): Migration[] {
    return [
        { version: 4, call: 'lock(keys, ttl)', release: 'lock.unlock()', error: 'LockError' },
        { version: 5, call: 'acquire(keys, ttl)', release: 'lock.release()', error: 'ExecutionError' },
    ].map(({ version, call, release, error }) => [
        catching(
            `const lock = await new Redlock${version}([client], { ${before} }).${call};
            await work();
            await ${release}.catch(() => note('release failed'));`,
            `error.name === '${error}'`,
        ),
        catching(
            `const lease = await lock.${withOptions(translate(call), after)};
            await work();
            if (!(await ${translate(release)})) note('release failed');`,
            translate(error),
        ),
    ]);
}

function mutexCalls([before, after]: Migration): Migration[] {
    return ['mutex.acquire()', 'mutex.tryAcquire()'].map((call) => {
        const work = call.includes('try') ? `await (lease ? work() : note('busy'))` : 'await work()';
        const oldCode = `const mutex = new Mutex(client, name, { ${before} }); const lease = await ${call}`;
        const newCode = `const lease = await lock.${withOptions(translate(call), after)}`;
        // The callers of tryAcquire expect no error for a busy key, so they have no catch.
        const guarded = call.includes('try') ? (code: string) => code : catching;
        return [
            guarded(`${oldCode}; ${work}; await mutex.release();`, 'error instanceof TimeoutError'),
            guarded(`${newCode}; ${work}; await ${translate('mutex.release()')};`, translate('TimeoutError')),
        ];
    });
}

function redlockDisposer([before, after]: Migration): Migration {
    const call = 'disposer(keys, ttl)';
    return [
        catching(
            `await Bluebird.using(new Redlock4([client], { ${before} }).${call}, work);`,
            `error.name === 'LockError'`,
        ),
        catching(`await lock.${withOptions(translate(call), after)};`, translate('LockError')),
    ];
}

const redlockCalls = (options: Migration): Migration[] => [
    redlockUsing(options),
    redlockDisposer(options),
    ...redlockAcquires(options),
];

interface Scenario {
    readonly ttl?: number;
    readonly prepare?: (key: string) => Promise<unknown>;
    readonly duringWork?: () => Promise<unknown>;
}

suite('A call that has been translated with the migration tables', () => {
    let server: RedisServer;
    let client: RedisServer['client'];
    let lock: RedisLock;

    setup(async () => {
        server = await RedisServer.start();
        client = server.client;
        lock = await openLock({ ...server.settings, 'options.command_timeout': 60_000 });
        allowLateReplies();
    });

    /** Runs the old and the new code of all migrations at once, each on its own key, and checks what each notes. */
    async function assertBoth(migrations: Migration[], expected: unknown[], scenario: Scenario = {}): Promise<void> {
        const { ttl = LONG_TTL_MS, prepare, duringWork } = scenario;
        const libraries = { Redlock4, Redlock5, Bluebird, Mutex, Semaphore, MultiSemaphore, TimeoutError, isLockError };
        const runs = migrations.flat().map(async (code) => {
            const name = randomUUID();
            const key = `mutex:${name}`; // A Mutex adds this prefix to its name.
            const notes: unknown[] = [];
            const note = (value: unknown): number => notes.push(value);
            const work = async (): Promise<void> => {
                await duringWork?.();
                note((await client.exists(key)) ? 'worked' : 'worked without a lock');
            };
            await prepare?.(key);
            const variables = { name, key, keys: [key], ttl, timeout: 0, work, routine: work, callback: work };
            await runRecipe(code, { ...libraries, RedlockMutex, ...variables, client, lock, note, waitFor }).catch(
                note,
            );
            if (await client.exists(key)) note('still locked');
            assert.deepEqual(notes, expected, code);
        });
        await Promise.all(runs);
    }

    async function outlastTtl(): Promise<void> {
        const marker = randomUUID();
        await client.set(marker, '', 'PX', SHORT_TTL_MS);
        await waitFor(() => client.exists(marker), 0);
    }

    test('locks and releases a free key', async () => {
        await assertBoth([...redlockCalls(['', '']), ...mutexCalls(['', ''])], ['worked']);
    });

    test('gives up on a busy key in the same way', async () => {
        const migrations = [
            ...redlockCalls(option('retryCount: 0')),
            ...redlockCalls(['retryCount: 2, retryDelay: 25', `${translate('retryDelay')}: 50`]),
            ...mutexCalls(option('acquireAttemptsLimit: 1')),
            ...mutexCalls(renamed('acquireTimeout', 50)),
            ...mutexCalls(['acquireAttemptsLimit: 2, retryInterval: 25', `${translate('retryInterval')}: 50`]),
        ];
        await assertBoth(migrations, ['busy', 'still locked'], { prepare: (key) => client.set(key, 'other') });
    });

    test('waits for a busy key if the old call did', async () => {
        const migrations = [...redlockCalls(option('retryCount: -1')), ...mutexCalls(['', ''])];
        await assertBoth(migrations, ['worked'], { prepare: (key) => client.set(key, 'other', 'PX', 200) });
    });

    test('keeps its lock beyond the TTL only if the old call did', async () => {
        const scenario = { ttl: SHORT_TTL_MS, duringWork: outlastTtl };
        const ttl = renamed('lockTimeout', SHORT_TTL_MS);
        // By default, the old libraries renew so late that they could lose the lock on a busy machine.
        const renewed = [
            redlockUsing(['automaticExtensionThreshold: ttl * 2 / 3', '']),
            ...mutexCalls(both(ttl, ['refreshInterval: ttl / 3', ''])),
        ];
        const neverInTime: Migration = ['refreshInterval: ttl * 100', translate('refreshInterval')];
        await Promise.all([
            assertBoth(renewed, ['worked'], scenario),
            assertBoth(redlockAcquires(option('retryCount: 0')), ['worked without a lock', 'release failed'], scenario),
            assertBoth(mutexCalls(both(ttl, option('refreshInterval: 0'))), ['worked without a lock'], scenario),
            assertBoth(mutexCalls(both(ttl, neverInTime)), ['worked without a lock'], scenario),
        ]);
    });

    test('admits as many holders to a semaphore', async () => {
        for (const [old, holders] of [
            ['new Semaphore(client, key, n)', 4],
            ['new MultiSemaphore(client, key, n, w)', 2],
        ] as const) {
            const count = (attempt: string): string =>
                `const n = 4, w = 2, key = name; let held = 0; while (held <= n && await ${attempt}) held++; note(held);`;
            const before = old.replace(')', ', { acquireAttemptsLimit: 1, refreshInterval: 0 }).tryAcquire()');
            await assertBoth([[count(before), count(`lock.tryAcquire(null, key, { ${translate(old)} })`)]], [holders]);
        }
    });

    test('tells two holds of a key apart, and names their key', async () => {
        const holdTwice = (variable: string, acquire: string, id: string, keys: string): string => `
            const ids = new Set();
            for (const _ of [1, 2]) {
                const ${variable} = await ${acquire};
                ids.add(${id});
                note(${keys} === key);
                await (${variable}.release?.() ?? ${variable}.unlock());
            }
            note(ids.size);`;
        const [acquire, id] = [`lock.${translate('acquire(keys, ttl)')}`, translate('lock.value')];
        const migrations: Migration[] = [
            [
                holdTwice('lock', 'new Redlock4([client]).lock(key, ttl)', 'lock.value', 'lock.resource[0]'),
                holdTwice('lease', acquire, id, `${translate('lock.resource')}[0]`),
            ],
            [
                holdTwice('lock', 'new Redlock5([client]).acquire(keys, ttl)', 'lock.value', 'lock.resources[0]'),
                holdTwice('lease', acquire, id, `${translate('lock.resources')}[0]`),
            ],
        ];
        await assertBoth(migrations, [true, true, 2]);
    });

    test('recognizes a refusal by a strict comparison', async () => {
        const attempt = withOptions(translate('mutex.tryAcquire()'), translate('acquireAttemptsLimit: 1'));
        const migration: Migration = [
            'note(await new Mutex(client, name, { acquireAttemptsLimit: 1 }).tryAcquire() === false);',
            `note(await lock.${attempt} ${translate('=== false')});`,
        ];
        await assertBoth([migration], [true, 'still locked'], { prepare: (key) => client.set(key, 'other') });
    });

    test('says that a lock which it has not acquired is not held, by a strict comparison', async () => {
        const migration: Migration = [
            'note(new Mutex(client, name).isAcquired === false);',
            `let lease; note((${translate('mutex.isAcquired')}) === false);`,
        ];
        await assertBoth([migration], [true]);
    });

    test('holds no key after one of several has been busy', async () => {
        const migration: Migration = [
            `const mutexes = [name, name + ':busy'].map((name) => new Mutex(client, name, { acquireTimeout: 50 }));
            await Promise.allSettled(mutexes.map((mutex) => mutex.acquire())).then(([, busy]) => note(busy.status));
            await Promise.all(mutexes.map((mutex) => mutex.release()));`,
            `keys.push(key + ':busy');
            await lock.${withOptions(translate('Promise.all'), 'timeout: 50')}.catch(() => note('rejected'));
            await waitFor(() => client.exists(key), 0);`,
        ];
        await assertBoth([migration], ['rejected'], { prepare: (key) => client.set(`${key}:busy`, 'other') });
    });

    test('uses a single server for a RedlockMutex with one client', async () => {
        assert.equal(translate('RedlockMutex'), 'Mutex');
        const migrations = mutexCalls(['', '']).map(([before, after]): Migration => [
            before.replace('Mutex(client', 'RedlockMutex([client]'),
            after,
        ]);
        await assertBoth(migrations, ['worked']);
    });

    test('and the old call cannot adopt the lock of the other, for which only the old call throws', async () => {
        const options = { identifier: 'owner', lockTimeout: LONG_TTL_MS, refreshInterval: 0, acquireAttemptsLimit: 1 };
        await new Mutex(client, 'old', options).acquire();
        assert.isNull(await lock.resume(null, 'mutex:old', 'owner'));

        await lock.acquire(null, 'mutex:new', { owner: 'owner' });
        const adoption = new Mutex(client, 'new', { ...options, acquiredExternally: true }).acquire();
        assert.instanceOf(await adoption.catch((error: unknown) => error), TimeoutError);
    });

    test('takes no lock after its signal has aborted', async () => {
        const call = 'mutex.acquire(signal)';
        const aborted = (code: string, isAbort: string): string =>
            `const signal = AbortSignal.abort(); await ${code}.catch((error) => note(${isAbort}));`;
        const migration: Migration = [
            aborted(call.replace('mutex', 'new Mutex(client, name)'), 'error === signal.reason'),
            aborted(
                `lock.${withOptions(translate('mutex.acquire()'), translate(call))}`,
                `isLockError(error, 'LOCK_ABORTED')`,
            ),
        ];
        await assertBoth([migration], [true]);
    });

    for (const [column, keyPrefix] of ['', 'app:'].entries()) {
        test(`and the old call exclude each other, if the old client has the keyPrefix "${keyPrefix}"`, async () => {
            const oldClient = client.duplicate({ keyPrefix });
            afterTest(() => oldClient.disconnect());
            const options = { lockTimeout: LONG_TTL_MS, refreshInterval: 0, acquireAttemptsLimit: 1 };
            for (const [library, attempt] of [
                ['redlock', 'new Redlock4([client], { retryCount: 0 }).lock(key, ttl)'],
                ['redlock', 'new Redlock5([client], { retryCount: 0 }).acquire([key], ttl)'],
                ['Mutex', 'new Mutex(client, key, options).acquire()'],
                ['RedlockMutex', 'new RedlockMutex([client], key, options).acquire()'],
            ] as const) {
                const [, ...prefixes] =
                    rowsOf('docs/migration.md', 'Old lock').find(([cell]) => cell?.includes(library)) ??
                    assert.fail(library);
                const newLock = await openLock({
                    ...server.settings,
                    'options.key_prefix': prefixes[column]?.split('`')[1] ?? null,
                });
                const scope = { Redlock4, Redlock5, Mutex, RedlockMutex, client: oldClient, options, ttl: LONG_TTL_MS };
                const tryOld = (key: string): Promise<unknown> =>
                    runRecipe(`return ${attempt}.then(() => true, () => false);`, { ...scope, key });
                const [oldKey, newKey] = [randomUUID(), randomUUID()];

                assert.isTrue(await tryOld(oldKey), attempt);
                assert.isNull(await newLock.tryAcquire(null, oldKey), attempt);
                await newLock.acquire(null, newKey);
                assert.isFalse(await tryOld(newKey), attempt);
            }
        });
    }

    // Measuring these waits would take 10 s, and depend on the speed of the machine.
    test('passes the wait and the TTL of the old call', () => {
        const waitOf = ({ retryCount, retryDelay }: Retries): number => retryCount * retryDelay;
        const valueOf = (name: string, code: string): number => Number(new RegExp(`${name}: (\\w+)`).exec(code)?.[1]);
        assert.equal(valueOf('timeout', translate('lock(keys, ttl)')), waitOf(new Redlock4([client])));
        for (const code of [
            ...['acquire(keys, ttl)', 'using(keys, ttl, routine)', 'disposer(keys, ttl)'].map(translate),
            recipeWith('// After:'),
        ]) {
            assert.equal(valueOf('timeout', code), waitOf(new Redlock5([client]).settings), code);
        }
        for (const code of ['mutex.acquire()', 'mutex.tryAcquire()'].map(translate)) {
            assert.equal(valueOf('timeout', code), defaultTimeoutOptions.acquireTimeout, code);
            assert.equal(valueOf('ttl', code), defaultTimeoutOptions.lockTimeout, code);
        }
        for (const name of ['lockTimeout', 'acquireTimeout'] as const) {
            assert.include(cellFor(name), `\`?? ${defaultTimeoutOptions[name]}\``);
        }
        const limits = ['retryCount: 0', 'acquireAttemptsLimit: 1', 'retryCount: -1'].map(translate);
        assert.deepEqual(limits, ['timeout: 0', 'timeout: 0', 'timeout: Infinity']);
    });
});
