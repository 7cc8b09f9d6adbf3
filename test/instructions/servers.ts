import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { readdirSync, readFileSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterTest } from '../support/hooks';
import { waitFor } from '../support/waitFor';

/** PostgreSQL refuses to run as root. */
const NOBODY = { uid: 65_534, gid: 65_534 };

export async function freePort(): Promise<string> {
    const server = createServer();
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const { port } = server.address() as AddressInfo;
    await once(server.close(), 'close');
    return String(port);
}

/** Starts a private server of the installed PostgreSQL, and returns its URI. The server is stopped after the test. */
export async function startPostgresServer(): Promise<string> {
    const programs = execFileSync('pg_config', ['--bindir'], { encoding: 'utf8' }).trim();
    const options = { cwd: tmpdir(), ...(process.getuid?.() === 0 ? NOBODY : {}) };
    const data = join(tmpdir(), `docs-postgres-${randomUUID()}`);
    execFileSync(join(programs, 'initdb'), ['--auth=trust', '--username=shop', '--no-sync', data], options);
    afterTest(() => rmSync(data, { recursive: true }));

    const port = await freePort();
    const args = ['-D', data, '-h', '127.0.0.1', '-p', port, '--unix_socket_directories='];
    const server = spawn(join(programs, 'postgres'), args, { ...options, stdio: 'ignore' });
    afterTest(() => server.kill('SIGINT') && once(server, 'close'));
    const uri = `postgres://shop@127.0.0.1:${port}/postgres`;
    await waitFor(() => spawnSync(join(programs, 'pg_isready'), ['--dbname', uri]).status, 0);
    return uri;
}

/**
 * Starts an npm registry that serves the tarballs in a folder, and redirects every other request to the configured
 * registry. Returns its URL. The registry is stopped after the test.
 */
export async function startRegistry(folder: string): Promise<string> {
    const upstream = execFileSync('npm', ['config', 'get', 'registry'], { encoding: 'utf8' }).trim().replace(/\/$/, '');
    const documents = new Map<string | undefined, string | Buffer>();
    const server = createServer(({ url }, response) => {
        if (!documents.has(url)) response.writeHead(307, { location: upstream + url });
        response.end(documents.get(url));
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    afterTest(() => server.close());
    const registry = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;

    const versionsByName: Record<string, Record<string, object>> = {};
    for (const file of readdirSync(folder).filter((name) => name.endsWith('.tgz'))) {
        const path = join(folder, file);
        const json = execFileSync('tar', ['xzOf', path, 'package/package.json'], { encoding: 'utf8' });
        const manifest = JSON.parse(json) as { name: string; version: string };
        const versions = (versionsByName[manifest.name] ??= {});
        versions[manifest.version] = { ...manifest, dist: { tarball: `${registry}/${file}` } };
        documents.set(`/${manifest.name}`, JSON.stringify({ name: manifest.name, versions }));
        documents.set(`/${file}`, readFileSync(path));
    }
    return registry;
}
