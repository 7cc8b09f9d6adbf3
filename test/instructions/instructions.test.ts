/**
 * Follows the printed instructions as a new user would: in empty projects, with the versions that the registry serves
 * today, and without stand-ins. See "Trying the printed instructions" in CONTRIBUTING.md.
 */
import { assert } from 'chai';
import { blocksOf } from '../docs/pages';
import { RedisServer } from '../support/RedisServer';
import { EmptyProject } from './EmptyProject';
import { freePort, startPostgresServer, startRegistry } from './servers';

/** Returns the first block of a page that has this language and contains a text. */
function blockWith(page: string, language: string, text: string): string {
    const block = blocksOf(page, language).find((candidate) => candidate.includes(text));
    return block ?? assert.fail(`${page} has no ${language} block with "${text}".`);
}

suite('The printed instructions', function () {
    // Each test downloads its packages.
    this.timeout(600_000);

    let project: EmptyProject;

    setup(async () => {
        project = await EmptyProject.create();
        const tarballs = process.env['TOOLKIT_TARBALLS'];
        if (tarballs) project.env['npm_config_registry'] = await startRegistry(tarballs);
        // A release must test its own tarball, and not the version that is already on npm.
        await project.run('npm install ./*.tgz');
        // The programs keep the printed address of Redis, which leads to the test's own server.
        for (const name of Object.keys(project.env)) {
            if (/^(REDIS_|HTTP_HOST$|HOST$)/.test(name)) delete project.env[name];
        }
        project.env['NODE_OPTIONS'] = `--require "${require.resolve('../docs/redirectDefaultPort')}"`;
        project.env['TEST_REDIS_PORT'] = String((await RedisServer.start()).port);
    });

    /** Saves the block whose first line is a comment with this file name. */
    function paste(page: string, language: string, name: string): void {
        project.write(name, blockWith(page, language, ` ${name}\n`));
    }

    test("run the README's quick start", async () => {
        paste('README.md', 'js', 'example.mjs');
        assert.match(await project.run('node example.mjs'), /Holding order:42 with fencing token \d+/);
    });

    test("run the README's container", async () => {
        paste('README.md', 'yaml', 'config.yml');
        paste('README.md', 'js', 'main.mjs');
        const output = await project.serve(blockWith('README.md', 'sh', 'main.mjs'), /Container app started/);
        assert.include(output, 'Charging order 42');
    });

    for (const page of ['docs/toolkit.md', 'examples/shop/README.md']) {
        test(`start the shop and save an order, in ${page}`, async () => {
            project.env['POSTGRES_URI'] = await startPostgresServer();
            const port = await freePort();
            project.env['HTTP_PORT'] = port;
            await project.serve(blockWith(page, 'sh', 'shop.js'), /Container shop started/, async () => {
                const reply = await project.run(blockWith(page, 'sh', 'add_item').replace('8080', port));
                assert.include(reply, '{"id":"42","items":["tea"]}');
                await project.run(`curl --fail localhost:${port}/live\ncurl --fail localhost:${port}/ready`);
            });
            assert.include(await project.run('psql "$POSTGRES_URI" -Atc "SELECT id, items FROM orders"'), '42|{tea}');
        });
    }

    test('start the observable service, which reports the metrics and the spans of a transfer', async () => {
        const port = await freePort();
        project.env['PORT'] = port;
        const output = await project.serve(
            blockWith('examples/README.md', 'sh', '@opentelemetry'),
            /Listening on port/,
            async () => {
                await project.run(`curl --fail -X POST localhost:${port}/transfers/7/9`);
                assert.include(await project.run(`curl localhost:${port}/metrics`), 'lock_kind="account"');
            },
        );
        assert.include(output, 'redis_lock.critical_section');
    });

    test('run both files of unit tests', async () => {
        const page = 'docs/unit-tests.md';
        for (const name of ['shipping.test.ts', 'failures.test.ts']) paste(page, 'ts', name);
        const output = await project.run(blocksOf(page, 'sh').join(''));
        assert.include(output, '2 passing');
        assert.include(output, 'pass 3');
    });
});
