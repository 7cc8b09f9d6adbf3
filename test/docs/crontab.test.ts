/** Runs the printed crontab line as cron does: through `sh`, and with almost no environment. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text as readAll } from 'node:stream/consumers';
import { assert } from 'chai';
import { BINARY } from '../cli/Cli';
import { afterTest } from '../support/hooks';
import { RedisServer } from '../support/RedisServer';
import { blocksOf, read, ROOT } from './pages';

const CRONTAB = blocksOf('docs/cli.md', '').find((block) => block.includes('* * *')) ?? assert.fail();
const VARIABLES = blocksOf('docs/cli.md', 'sh').find((block) => block.startsWith('PATH=')) ?? assert.fail();
const SCHEDULE = /^([\d*]+ +){5}/;

const ENTRY_WITH_CONFIG = CRONTAB.replace(' -- ', ' --config shop.yml -- ');
const SHOP_CONFIG = 'examples/shop/config/shop.yml';
const HOST_OR_LOCALHOST = '{{REDIS_SERVICE_HOST}}{{#unless REDIS_SERVICE_HOST}}localhost{{/unless}}';

const [BINARY_SHEBANG] = readFileSync(BINARY, 'utf8').split('\n');

/** The only directory that has `node`. As with nvm, it is not in cron's PATH. */
const NODE_DIRECTORY = 'nvm/bin';
/** Cron's whole PATH, which the job still needs for its own commands. */
const CRON_DIRECTORY = 'usr/bin';

/** Only single quotes keep the shell from changing this password. */
const PASSWORD = 'pa$$word&more';

interface Outcome {
    readonly stdout: string;
    readonly stderr: string;
    readonly status: number | null;
    /** The keys that Redis had while the job was running. Undefined if the job did not start. */
    readonly keysDuringJob: string[] | undefined;
}

suite('The printed crontab', () => {
    let server: RedisServer;
    let directory: string;

    setup(async () => {
        server = await RedisServer.start();
        await server.client.call('ACL', 'SETUSER', 'user', 'on', `>${PASSWORD}`, '~*', '&*', '+@all');
        directory = mkdtempSync(join(tmpdir(), 'redis-lock-'));
        afterTest(() => rmSync(directory, { recursive: true }));
        for (const path of ['node_modules/.bin', NODE_DIRECTORY, CRON_DIRECTORY]) {
            mkdirSync(join(directory, path), { recursive: true });
        }
        symlinkSync(process.execPath, join(directory, NODE_DIRECTORY, 'node'));
        writeScript('node_modules/.bin/redis-lock', `require(${JSON.stringify(BINARY)});`, BINARY_SHEBANG);
        writeScript(`${CRON_DIRECTORY}/system-tool`, 'echo Done');
        // The job runs until its input ends.
        writeScript('report.sh', 'system-tool; read -r line || true');
    });

    function writeScript(path: string, code: string, shebang = '#!/bin/sh'): void {
        writeFileSync(join(directory, path), `${shebang}\n${code}\n`, { mode: 0o755 });
    }

    function writeVariables(text: string): void {
        writeFileSync(join(directory, 'cron.env'), text, { mode: 0o600 });
    }

    function printedVariables(): string {
        const address = `${PASSWORD}@${server.host}:${server.port}`;
        const nodeDirectory = join(directory, NODE_DIRECTORY);
        return VARIABLES.replace('password@redis.example.com', () => address).replace('/usr/local/bin', nodeDirectory);
    }

    /** `REDIS_URI` names a remote server. If a YAML file falls back to localhost, it reaches the test's server. */
    function variablesWithLocalRedis(): string {
        return `${printedVariables().replace(`@${server.host}`, '@redis.example.com')}REDIS_SERVICE_PORT=${server.port}`;
    }

    async function runEntry(entry = CRONTAB): Promise<Outcome> {
        const command = entry.replace(SCHEDULE, '').replaceAll('/srv/orders', '"$DIRECTORY"');
        const env = { PATH: join(directory, CRON_DIRECTORY), DIRECTORY: directory };
        const shell = spawn('/bin/sh', ['-c', command], { env });
        const closed = once(shell, 'close');
        const errors = readAll(shell.stderr);
        let stdout = '';
        let keysDuringJob: string[] | undefined;
        for await (const chunk of shell.stdout) {
            stdout += String(chunk);
            keysDuringJob ??= await server.client.keys('*');
            shell.stdin.end();
        }
        const [status] = (await closed) as [number | null];
        return { stdout, stderr: await errors, status, keysDuringJob };
    }

    test('sets no variable, which cron would mail', () => {
        assert.notInclude(CRONTAB, '=');
    });

    test('runs its job under a lock on the server that the file names', async () => {
        writeVariables(printedVariables());
        assert.deepEqual(await runEntry(), { stdout: 'Done\n', stderr: '', status: 0, keysDuringJob: ['report'] });
    });

    test('skips its job silently if another host has the lock', async () => {
        writeVariables(printedVariables());
        await server.client.set('report', 'other', 'PX', 600_000);
        assert.include(await runEntry(), { stdout: '', stderr: '', status: 75 });
    });

    test('skips its job if the service has the lock under the prefix that the file asks for', async () => {
        writeVariables(printedVariables().replace("REDIS_LOCK_KEY_PREFIX=''", "REDIS_LOCK_KEY_PREFIX='shop:'"));
        await server.client.set('shop:report', 'service', 'PX', 600_000);
        assert.include(await runEntry(), { stdout: '', stderr: '', status: 75 });
    });

    for (const [mistake, variables] of [
        ['calls the address REDIS_URL', () => printedVariables().replace('REDIS_URI=', 'REDIS_URL=')],
        ['is empty', () => ''],
    ] as const) {
        test(`starts no job, and asks for the address, if the file ${mistake}`, async () => {
            writeVariables(variables());
            // Let cron find node, which an empty file does not do.
            symlinkSync(process.execPath, join(directory, CRON_DIRECTORY, 'node'));
            const { stdout, stderr, status } = await runEntry();
            assert.match(stderr, /REDIS_URI.*--uri.*--config/);
            assert.include({ stdout, status }, { stdout: '', status: 64 });
        });
    }

    test('starts no job if a Windows line ending has become a part of the key prefix', async () => {
        writeVariables(`${printedVariables()}REDIS_LOCK_KEY_PREFIX=shop:\n`.replaceAll('\n', '\r\n'));
        await server.client.set('shop:report', 'service', 'PX', 600_000);
        const { stdout, stderr, status } = await runEntry();
        assert.match(stderr, /options\.key_prefix .*Windows line endings/);
        assert.include({ stdout, status }, { stdout: '', status: 64 });
    });

    test('prints no password if the file begins with a byte order mark', async () => {
        writeVariables(`\uFEFF${printedVariables()}`);
        const { stdout, stderr } = await runEntry();
        assert.notInclude(stdout + stderr, PASSWORD);
    });

    test('stops with an error if the file is missing', async () => {
        const { stdout, stderr, status } = await runEntry();
        assert.match(stdout + stderr, /^.*cron\.env.*\n$/);
        assert.notStrictEqual(status, 0);
    });

    for (const path of [SHOP_CONFIG, 'config/config.yml']) {
        test(`starts no job if the file lacks the host that ${path} needs`, async () => {
            copyFileSync(join(ROOT, path), join(directory, 'shop.yml'));
            writeVariables(variablesWithLocalRedis());
            const { stdout, stderr, status } = await runEntry(ENTRY_WITH_CONFIG);
            assert.include(stderr, 'the discovery entry for this key has no address');
            assert.include({ stdout, status }, { stdout: '', status: 64 });
        });
    }

    test('starts no job if a YAML file falls back to localhost, although the file has a remote REDIS_URI', async () => {
        const yaml = read(SHOP_CONFIG).replace(/host: {{REDIS_SERVICE_HOST}}.*/, `host: ${HOST_OR_LOCALHOST}`);
        writeFileSync(join(directory, 'shop.yml'), yaml);
        writeVariables(variablesWithLocalRedis());
        const { stdout, stderr, status } = await runEntry(ENTRY_WITH_CONFIG);
        assert.match(stderr, /shop\.yml .*localhost.*REDIS_URI/);
        assert.include({ stdout, status }, { stdout: '', status: 64 });
    });

    test("fills the shop's configuration from the file", async () => {
        await server.client.config('SET', 'requirepass', PASSWORD);
        copyFileSync(join(ROOT, SHOP_CONFIG), join(directory, 'shop.yml'));
        writeVariables(`${printedVariables().replace(/^REDIS_URI=.*/m, '')}
            REDIS_SERVICE_HOST='${server.host}'
            REDIS_SERVICE_PORT='${server.port}'
            REDIS_PASS='${PASSWORD}'`);
        const outcome = await runEntry(ENTRY_WITH_CONFIG);
        assert.deepEqual(outcome, { stdout: 'Done\n', stderr: '', status: 0, keysDuringJob: ['report'] });
    });
});
