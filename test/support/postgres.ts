import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { PGlite } from '@electric-sql/pglite';
import { PGLiteSocketServer } from '@electric-sql/pglite-socket';
import { afterTest } from './hooks';

/** Creating a database takes five times as long as loading one, so the first is saved until the next build. */
const EMPTY_DATABASE = join(__dirname, 'empty-database.tar');

/** Starts PostgreSQL in this process, with the tables of `schema`. The suite must close it. */
export async function startPostgres(schema: string): Promise<PGlite> {
    const isSaved = existsSync(EMPTY_DATABASE);
    const postgres = await PGlite.create(isSaved ? { loadDataDir: new Blob([readFileSync(EMPTY_DATABASE)]) } : {});
    if (!isSaved) {
        // Another process must never load a file that is half written.
        const draft = `${EMPTY_DATABASE}.${process.pid}`;
        writeFileSync(draft, Buffer.from(await (await postgres.dumpDataDir('none')).arrayBuffer()));
        renameSync(draft, EMPTY_DATABASE);
    }
    await postgres.exec(schema);
    return postgres;
}

/**
 * Lets `pg` connect to the database until the current test ends, and returns the URI. All connections share one
 * session, which ignores `statement_timeout`.
 */
export async function servePostgres(postgres: PGlite): Promise<string> {
    const server = new PGLiteSocketServer({ db: postgres, host: '127.0.0.1', port: 0, maxConnections: Infinity });
    await server.start();
    afterTest(() => server.stop());
    return `postgres://postgres@${server.getServerConn()}/postgres`;
}

/** Multiplies the timeouts of the pool that the code creates by 100, so that none elapses on a slow machine. */
export function withLongPoolTimeouts(code: string): string {
    return code.replaceAll(/(connectionTimeoutMillis|statement_timeout|query_timeout): /g, '$&100 * ');
}
