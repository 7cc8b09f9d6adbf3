import { setImmediate as nextIteration } from 'node:timers/promises';
import { assert } from 'chai';
import { isLockError, RunningWork } from '../../../src';
import { assertRejects } from '../../support/assertRejects';
import { Gate } from '../../support/eventLoop';
import { collectGarbage } from '../../support/heap';

const failure = new Error('The work failed.');

suite('RunningWork', () => {
    let work: RunningWork;

    setup(() => (work = new RunningWork()));

    test('passes on the result or the error of the work', async () => {
        assert.strictEqual(await work.run(async () => 42), 42);
        assert.strictEqual(await work.run(() => Promise.reject(failure)).catch((error: unknown) => error), failure);
    });

    test('lets every call of close wait for all work, even if some of it fails', async () => {
        const [failing, slow] = [new Gate(), new Gate()];
        work.run(() => failing.opened.then(() => Promise.reject(failure))).catch(() => undefined);
        void work.run(() => slow.opened);
        let closedCount = 0;
        const closings = [work.close(), work.close()].map((closing) => closing.finally(() => closedCount++));
        failing.open();
        await nextIteration();
        assert.strictEqual(closedCount, 0);
        slow.open();
        await Promise.all(closings);
    });

    test('refuses new work with CLOSED as soon as close has been called', async () => {
        const gate = new Gate();
        void work.run(() => gate.opened);
        void work.close();
        const error = await assertRejects(work.run(() => assert.fail('The work has started.')));
        assert.isTrue(isLockError(error, 'CLOSED'));
        assert.strictEqual(error.message, 'The service is shutting down.');
        gate.open();
    });

    test('gives refused work the status 503', async () => {
        await work.close();
        const error = await assertRejects(work.run(() => nextIteration()));
        assert.strictEqual(error.status, 503);
    });

    test('keeps a loop that retries refused work from blocking the rest of the shutdown', async () => {
        await work.close();
        let hasLoopRun = false;
        setImmediate(() => (hasLoopRun = true));
        await assertRejects(
            work.run(() => nextIteration()),
            'CLOSED',
        );
        assert.isTrue(hasLoopRun);
    });

    for (const outcome of ['result', 'error']) {
        test(`does not keep the ${outcome} of finished work in memory`, async () => {
            const value = await work
                .run(() => (outcome === 'result' ? Promise.resolve({}) : Promise.reject(new Error('The work failed.'))))
                .catch((error: Error) => error)
                .then((settled) => new WeakRef(settled));
            // A new WeakRef keeps its target alive until the current task has ended.
            await nextIteration();
            collectGarbage();
            assert.isUndefined(value.deref());
        });
    }

    test('does not repeat the query of a query builder when it closes', async () => {
        let queries = 0;
        // oxlint-disable-next-line unicorn/no-thenable -- like the builders of Knex, it runs its query whenever it is awaited
        const builder = { then: (resolve: (count: number) => void) => resolve(++queries) } as Promise<number>;
        await Promise.all([work.run(() => builder), work.close()]);
        assert.strictEqual(queries, 1);
    });
});
