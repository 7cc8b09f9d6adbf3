import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { assert } from 'chai';
import { MemoryStore } from '../../src/store/memory/MemoryStore';
import { openObservedLock, TelemetryRecorder } from '../support/telemetry';
import { read, ROOT, rowsOf } from './pages';

const MONITORING = 'docs/monitoring.md';
const RUNBOOK = 'docs/runbook.md';

function tableOf(page: string, header: string): string[][] {
    const rows = rowsOf(page, header).map((cells) => cells.map((cell) => cell.replaceAll('`', '')));
    assert.isNotEmpty(rows);
    return rows;
}

/** The naming rule of the exporter in pip-services4-prometheus-node 0.0.2. `*` stands for the suffixes of a timing. */
function exportedSeries(name: string, type: string): string {
    const [service, command, last = ''] = name.split('.');
    const suffix = type === 'timing' ? '_*' : '';
    if (/^exec_(count|errors|time)$/.test(last)) return `${last}${suffix}{service="${service}",command="${command}"}`;
    return name.replaceAll('.', '_') + suffix;
}

function definedAlerts(): string[] {
    return read('examples/alerts.yml').match(/(?<=alert: )\w+/g) ?? [];
}

suite('The monitoring page', () => {
    test('lists exactly the metrics that the lock emits, with their types and Prometheus series', async () => {
        const recorder = new TelemetryRecorder();
        const lock = await openObservedLock(recorder, {}, new MemoryStore());
        await lock.withLock(null, 'key', () => undefined);
        assert.sameDeepMembers(
            tableOf(MONITORING, 'Metric').map((cells) => cells.slice(0, 3)),
            [...recorder.metricTypes].map(([name, type]) => [name, type, exportedSeries(name, type)]),
        );
    });

    test('alerts only on series from its metrics tables', () => {
        const documented = tableOf(MONITORING, 'Metric').flatMap(([, , series = '']) =>
            ['count', 'min', 'max', 'average'].map((suffix) => series.replace(/\{.*/, '').replace('*', suffix)),
        );
        // open-telemetry.test.ts checks the names that only OpenTelemetry exports.
        const rules = read('examples/alerts.yml').replaceAll(/redis_lock_(\w+_total|acquire_duration)\b/g, '');
        const queried = rules.match(/\b(exec|redis_lock)_\w+/g) ?? assert.fail('There are no rules.');
        assert.includeMembers(documented, queried);
    });

    test('lists exactly the alerts that exist', () => {
        const listed = tableOf(MONITORING, 'Alert').map(([name]) => name);
        assert.sameMembers(listed, definedAlerts());
    });
});

suite('The runbook', () => {
    test('names only alerts that exist', () => {
        const named = read(RUNBOOK).match(/(?<=`)RedisLock\w+/g) ?? assert.fail('The runbook names no alerts.');
        assert.includeMembers(definedAlerts(), named);
    });

    test('quotes only log messages that exist in the source', () => {
        const files = readdirSync(join(ROOT, 'src'), { recursive: true, encoding: 'utf8' });
        const sources = files.filter((file) => file.endsWith('.ts')).map((file) => read(`src/${file}`));
        const formats = sources.join().replaceAll(/%[sd]/g, '…');
        for (const [message = ''] of tableOf(RUNBOOK, 'Message')) {
            assert.isTrue(formats.includes(`'${message}`), message);
        }
    });
});
