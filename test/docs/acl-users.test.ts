/** Creates the users of docs/configuration.md as that page says, on a server and a Sentinel that are already running. */
import { appendFileSync, readFileSync } from 'node:fs';
import { assert } from 'chai';
import { createAdminClient } from '../support/adminClient';
import { afterTest } from '../support/hooks';
import { openLock, type Settings } from '../support/locks';
import { RedisServer } from '../support/RedisServer';
import { read } from './pages';

const PAGE = read('docs/configuration.md');
const ADMIN_PASSWORD = 'sesame';

/** Returns the path of the server's configuration file. */
async function createUser({ host, port }: RedisServer, name: string): Promise<string> {
    const command = new RegExp(`^ACL SETUSER ${name} .*`, 'm').exec(PAGE)?.[0] ?? assert.fail();
    const directive =
        /configuration file, with `(.+?)` in place of `ACL SETUSER`/.exec(PAGE)?.[1] ??
        assert.fail('The page does not say how to save the user.');
    const admin = createAdminClient({ host, port, password: ADMIN_PASSWORD });
    afterTest(() => admin.disconnect());
    const file = /^config_file:(.*)$/m.exec(await admin.info('server'))?.[1] ?? assert.fail();
    appendFileSync(file, `\n${command.replace('ACL SETUSER', directive)}\n`);
    await admin.call('ACL', command.split(' ').slice(1));
    return file;
}

function restartFrom(server: RedisServer, configFile: string): Promise<void> {
    // A restarted test server gets a new directory.
    return server.restart(readFileSync(configFile, 'utf8').replace(/^dir .*/m, ''));
}

async function assertCanLock(settings: Settings): Promise<void> {
    const lock = await openLock(settings);
    assert.isTrue(await lock.withLock(null, 'order:42', (lease) => lease.isHeld()));
    await lock.close(null);
}

suite('The printed ACL users', () => {
    test('can lock before and after a restart of the server and the Sentinel', async () => {
        const primary = await RedisServer.start([], `requirepass ${ADMIN_PASSWORD}`);
        const sentinel = await RedisServer.start(
            ['--sentinel'],
            `requirepass ${ADMIN_PASSWORD}
            sentinel monitor locks ${primary.host} ${primary.port} 1
            sentinel auth-pass locks ${ADMIN_PASSWORD}`,
        );
        const primaryFile = await createUser(primary, 'locks');
        const sentinelFile = await createUser(sentinel, 'lock');
        const settings = {
            ...sentinel.settings,
            'credential.username': 'locks',
            'credential.password': 'secret',
            'sentinel_credential.username': 'lock',
            'sentinel_credential.password': 'password',
            'options.topology': 'sentinel',
            'options.sentinel_name': 'locks',
            'options.key_prefix': 'app:',
        };

        await assertCanLock(settings);
        await restartFrom(primary, primaryFile);
        await restartFrom(sentinel, sentinelFile);
        await assertCanLock(settings);
    });
});
