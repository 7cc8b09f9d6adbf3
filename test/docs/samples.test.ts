/** Checks that the samples fit together: any printed configuration works with any printed recipe or command. */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { assert } from 'chai';
import { ConfigParams } from 'pip-services4-components-node';
import { isLockError, RedisLock } from '../../src';
import type { RunOptions } from '../../src/bin/commands/run';
import { readContainerConfig } from '../../src/bin/containerConfig';
import { createProgram } from '../../src/bin/program';
import { MemoryStore } from '../../src/store/memory/MemoryStore';
import { writeConfig } from '../cli/Cli';
import { openLock } from '../support/locks';
import { RedisServer } from '../support/RedisServer';
import { blocksOf, PAGES, read, ROOT, rowsOf } from './pages';
import { callsIn, configurationsIn, type PrintedCall } from './printedCalls';

const SHOP_CONFIG = 'examples/shop/config/shop.yml';
const CONFIG_FILES = [SHOP_CONFIG, ...readdirSync(join(ROOT, 'config')).map((name) => `config/${name}`)];

/** The recipes whose TTL exceeds the default. Their text says that a grace period rejects them. */
const REJECTED_BY_GRACE_PERIOD = [
    'tryAcquire `document:${id}`',
    'renew `document:${id}`',
    'tryAcquire `reminder:user:7:${date}`',
];
/** The section on Redlock says that it supports neither semaphores nor `resume`. */
const REJECTED_BY_REDLOCK = [
    ...REJECTED_BY_GRACE_PERIOD,
    "withLock 'exports'",
    "withLock 'export-memory'",
    'resume key',
];

/** The arguments of each printed `redis-lock run`, from its key up to the `--`. */
const RUN_ARGUMENTS = [...PAGES, 'src/bin/program.ts'].flatMap((path) =>
    [...read(path).matchAll(/redis-lock run ([\w ./=-]+?) -- /g)].map(([, args = '']) => args.split(' ')),
);

const CALLS: readonly PrintedCall[] = [
    ...PAGES.flatMap(codeOf).flatMap(callsIn),
    ...['examples/shop/OrderService.ts', 'examples/shop/ArchiveJob.ts'].map(read).flatMap(callsIn),
    ...RUN_ARGUMENTS.map(callOfRun),
];

function codeOf(page: string): string[] {
    return [...blocksOf(page, 'js'), ...blocksOf(page, 'ts')];
}

function callOfRun(args: string[]): PrintedCall {
    const command = createProgram().commands.find((candidate) => candidate.name() === 'run') ?? assert.fail();
    assert.isEmpty(command.parseOptions(args).unknown);
    const { ttl, renewDeadline, minHoldTime, maxHoldTime, permits, weight } = command.opts<RunOptions>();
    const options = { ttl, renewDeadline, minHoldTime, maxHoldTime, permits, weight };
    return { method: 'withLock', key: args.join(' '), options };
}

/** The methods that acquire a lock share one validation, so `acquire` stands for all of them. */
function perform(lock: RedisLock, key: string, { method, options }: PrintedCall): Promise<unknown> {
    if (method === 'renew') return lock.renew(null, key, 'owner', options.ttl ?? assert.fail());
    if (method === 'resume') return lock.resume(null, key, 'owner', options);
    return lock.acquire(null, key, options);
}

/** Makes every printed call on a client with this configuration, and returns those that the client rejects. */
async function callsRejectedBy(config: ConfigParams): Promise<string[]> {
    const lock = new RedisLock(new MemoryStore());
    lock.configure(config);
    const rejected: string[] = [];
    try {
        for (const [index, call] of CALLS.entries()) {
            await perform(lock, `key:${index}`, call).catch((error: unknown) => {
                if (!isLockError(error, 'BAD_ARGUMENT')) throw error;
                rejected.push(`${call.method} ${call.key}`);
            });
        }
    } finally {
        await lock.close(null);
    }
    return rejected;
}

/** Only Redlock and replicated.yml have a grace period, which they need for their purpose. */
function exceptionsFor(path: string, config: ConfigParams): string[] {
    if (config.getAsString('options.topology') === 'redlock') return REJECTED_BY_REDLOCK;
    return path === 'config/replicated.yml' ? REJECTED_BY_GRACE_PERIOD : [];
}

suite('The printed calls and commands', () => {
    for (const path of [...CONFIG_FILES, ...PAGES]) {
        const files = (PAGES.includes(path) ? blocksOf(path, 'yaml') : [read(path)]).filter((yaml) =>
            yaml.includes(':lock:'),
        );
        const readers = [
            ...files.map((yaml) => () => readContainerConfig(writeConfig(yaml)).config),
            ...codeOf(path)
                .flatMap(configurationsIn)
                .map((object) => () => ConfigParams.fromValue(object)),
        ];
        for (const [index, readConfig] of readers.entries()) {
            test(`work with configuration ${index + 1} of ${path}`, async () => {
                const config = readConfig();
                assert.sameMembers(await callsRejectedBy(config), exceptionsFor(path, config));
            });
        }
    }

    test('work with the grace period of the decision table, unless their TTL exceeds the default', async () => {
        const table = rowsOf('docs/guarantees.md', 'Your work under the lock').join();
        const advice = [...table.matchAll(/`(\w+): (\w+)`/g)];
        assert.isNotEmpty(advice);
        for (const [, name, value] of advice) {
            const config = ConfigParams.fromTuples(`options.${name}`, value);
            assert.sameMembers(await callsRejectedBy(config), REJECTED_BY_GRACE_PERIOD);
        }
    });

    test('include an ACL with which the user of secure.yml can lock under its prefix', async () => {
        const server = await RedisServer.start();
        const acl = /^ACL (SETUSER locks .*)/m.exec(read('docs/configuration.md'))?.[1] ?? assert.fail();
        await server.client.call('ACL', acl.split(' '));
        const { config } = readContainerConfig(join(ROOT, 'config/secure.yml'));
        const lock = await openLock({
            ...server.settings,
            'credential.username': config.getAsString('credential.username'),
            'credential.password': 'secret',
            'options.key_prefix': config.getAsString('options.key_prefix'),
        });
        assert.isNotNull(await lock.tryAcquire(null, 'order:42'));
    });
});
