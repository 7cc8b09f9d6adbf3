import { assert } from 'chai';
import { Descriptor, References } from 'pip-services4-components-node';
import { MemoryStore } from '../../../src/store/memory/MemoryStore';
import { assertRejects } from '../../support/assertRejects';
import { createLock } from '../../support/locks';
import { openObservedLock, TelemetryRecorder } from '../../support/telemetry';
import { waitFor } from '../../support/waitFor';

const THROWN_VALUES: [description: string, thrown: unknown, text: string][] = [
    ['a plain object with a message', { code: 7, message: 'db down' }, 'db down'],
    ['a string', 'db down', 'db down'],
    ['an object without a message', { password: 'secret' }, 'an object without a message'],
    ['an object that cannot become a string', Object.create(null), 'an object without a message'],
];

for (const [description, thrown, text] of THROWN_VALUES) {
    suite(`If the application throws ${description}`, () => {
        const fail = (): never => {
            throw thrown;
        };

        test("the log describes the failure of a leader's callback", async () => {
            const recorder = new TelemetryRecorder();
            const lock = await openObservedLock(recorder, {}, new MemoryStore());
            lock.campaign(null, 'key', fail);
            await waitFor(() => recorder.warnings.length > 0);
            assert.include(recorder.warnings[0], `The leader callback for "key" failed (Error: ${text})`);
        });

        test('the error describes the failure of a discovery service', async () => {
            const lock = createLock({ 'connection.discovery_key': 'redis', 'options.connect_timeout': 100 });
            const descriptor = new Descriptor('test', 'discovery', 'failing', 'default', '1.0');
            lock.setReferences(References.fromTuples(descriptor, { resolveOne: fail, resolveAll: fail }));
            const { message } = await assertRejects(lock.open(null), 'CONNECTION_FAILED');
            assert.include(message, `is unavailable: ${text}`);
        });
    });
}
