import { execFile } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { assert } from 'chai';
import { CPU_BOUND_TIMEOUT_MS } from '../support/cpuBound';
import { afterTest } from '../support/hooks';
import { RedisServer } from '../support/RedisServer';

const EXAMPLES = join(__dirname, '../../examples');

suite('Short examples', () => {
    /** Runs an example against a fresh server. It must exit by itself, with status 0 and nothing on stderr. */
    async function outputOf(name: string, ...nodeOptions: readonly string[]): Promise<string[]> {
        const { host, port } = await RedisServer.start();
        const env = { ...process.env, REDIS_URI: `redis://${host}:${port}`, NODE_V8_COVERAGE: '' };
        const script = join(EXAMPLES, `${name}.js`);
        const running = promisify(execFile)(process.execPath, [...nodeOptions, script], { env });
        afterTest(() => running.child.kill('SIGKILL'));
        const { stdout, stderr } = await running;
        assert.strictEqual(stderr, '');
        return stdout.trimEnd().split('\n');
    }

    for (const file of readdirSync(EXAMPLES).filter((name) => name.endsWith('.js'))) {
        test(`${file} stops, and asks for REDIS_URI, if the address is in REDIS_URL`, async () => {
            const env = { REDIS_URL: 'redis://redis.example.com' };
            const running = promisify(execFile)(process.execPath, [join(EXAMPLES, file)], { env });
            afterTest(() => running.child.kill('SIGKILL'));
            const failure: unknown = await running.catch((error: unknown) => error);
            assert.include(failure, { code: 1, stdout: '' });
            assert.include(String(failure), 'Error: Set REDIS_URI');
        });
    }

    test('leader-election hands leadership to the follower once the closing leader has finished its job', async () => {
        assert.deepEqual(await outputOf('leader-election'), [
            'replica-1 is the leader',
            'replica-1 finished its job',
            'replica-1 stepped down',
            'replica-2 is the leader',
            'replica-2 finished its job',
            'replica-2 stepped down',
        ]);
    });

    test('singleton-job runs the job on one host', async () => {
        assert.deepEqual(await outputOf('singleton-job'), [
            'host-1 runs the report',
            'host-2 skips the report',
            'host-3 skips the report',
        ]);
    });

    test('read-write-lock admits readers together and the writer alone', async () => {
        assert.deepEqual(await outputOf('read-write-lock'), [
            'Two readers hold the lock',
            'The last reader releases the lock',
            'The writer holds the lock',
            'A new reader is refused',
        ]);
    });

    test('semaphore admits two holders at a time', async () => {
        assert.deepEqual(await outputOf('semaphore'), [
            'Export A starts',
            'Export B starts',
            'Export C finds no permit',
            'Export A has finished',
            'Export C starts',
        ]);
    });

    test('resume-in-worker takes the lock over only once', async () => {
        assert.deepEqual(await outputOf('resume-in-worker'), [
            'API: prepared the export',
            'Worker: finished the export',
            'Worker: refused the repeated request',
        ]);
    });

    test('fencing-postgres rejects the stale write', async function () {
        this.timeout(CPU_BOUND_TIMEOUT_MS);
        // Optimizing PostgreSQL's WebAssembly costs more CPU time than the example itself.
        assert.deepEqual(await outputOf('fencing-postgres', '--liftoff-only'), [
            'Write "shipped": accepted',
            'Write "cancelled": rejected',
            'Order 42 is shipped',
        ]);
    });
});
