import { Pool } from 'pg';
import type { ConfigParams } from 'pip-services4-components-node';

/** The service's connections to PostgreSQL. */
export class Database {
    declare private pool: Pool;

    configure(config: ConfigParams): void {
        const connectionString = config.getAsString('connection.uri');
        // Without the timeouts, a query that hangs would keep its lock, because withLock goes on renewing it.
        this.pool = new Pool({
            connectionString,
            connectionTimeoutMillis: 5000,
            statement_timeout: 5000, // PostgreSQL cancels the statement. Allow for your longest one.
            query_timeout: 6000, // Keep it higher, because it frees the lock without cancelling the statement.
        });
        // Without a listener, a broken connection crashes the process.
        this.pool.on('error', (error) => console.error('Lost a database connection:', error.message));
    }

    async close(): Promise<void> {
        await this.pool.end();
    }

    /** Runs one statement, and returns its rows. */
    async query<Row>(sql: string, values: unknown[]): Promise<Row[]> {
        const { rows } = await this.pool.query(sql, values);
        return rows as Row[];
    }
}
