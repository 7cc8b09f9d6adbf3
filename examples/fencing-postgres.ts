/**
 * Fencing: PostgreSQL rejects the write of a holder that was paused until its lock had expired.
 *
 * PGlite is PostgreSQL running in this process. The same SQL works with any PostgreSQL client.
 */
import { PGlite } from '@electric-sql/pglite';
import { RedisLock, type Lease } from 'pip-services4-redis-lock-node';

const REDIS_URI = process.env['REDIS_URI'];
if (!REDIS_URI) throw new Error('Set REDIS_URI to the address of Redis, such as redis://localhost:6379.');

/** Writes unless the row has a newer token. An equal token is accepted, so that one holder can write several times. */
async function setStatus(db: PGlite, lease: Lease, status: string): Promise<void> {
    const { affectedRows } = await db.query(
        'UPDATE orders SET status = $1, fencing_token = $2 WHERE id = 42 AND fencing_token <= $2',
        [status, lease.fencingToken],
    );
    console.log(`Write "${status}": ${affectedRows === 1 ? 'accepted' : 'rejected'}`);
}

async function main(): Promise<void> {
    const db = await PGlite.create();
    await db.exec(`
        CREATE TABLE orders (id integer PRIMARY KEY, status text NOT NULL, fencing_token bigint NOT NULL DEFAULT 0);
        INSERT INTO orders (id, status) VALUES (42, 'new');
    `);
    const lock = new RedisLock(REDIS_URI);

    // Without renewal the lock expires, as it would during a long pause of the holder's process.
    const stale = await lock.acquire(null, 'order:42', { ttl: 1000, autoRenew: false });
    await lock.withLock(null, 'order:42', (lease) => setStatus(db, lease, 'shipped'));

    // The first holder continues after its pause and writes, unaware that it has lost the lock.
    await setStatus(db, stale, 'cancelled');

    const { rows } = await db.query<{ status: string }>('SELECT status FROM orders WHERE id = 42');
    console.log(`Order 42 is ${rows[0]?.status}`);
    await Promise.all([lock.close(null), db.close()]);
}

void main();
