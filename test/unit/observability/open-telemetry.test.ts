import { context, metrics, SpanStatusCode, trace } from '@opentelemetry/api';
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks';
import { PrometheusExporter, PrometheusSerializer } from '@opentelemetry/exporter-prometheus';
import { MeterProvider } from '@opentelemetry/sdk-metrics';
import { InMemorySpanExporter, SimpleSpanProcessor, TracerProvider, type ReadableSpan } from '@opentelemetry/sdk-trace';
import { assert } from 'chai';
import type { RedisLock } from '../../../src';
import { openTelemetry, type OpenTelemetryOptions } from '../../../src/observability/openTelemetry';
import { MemoryStore } from '../../../src/store/memory/MemoryStore';
import { monotonicNow, yieldToEventLoop } from '../../../src/util/time';
import { read } from '../../docs/pages';
import { assertRejects } from '../../support/assertRejects';
import { afterTest } from '../../support/hooks';
import { createLock } from '../../support/locks';
import { realTime, stubTime } from '../../support/stubTime';
import { captureProcessWarnings } from '../../support/telemetry';

suite('OpenTelemetry', () => {
    let spans: InMemorySpanExporter;
    let reader: PrometheusExporter;
    let lock: RedisLock;
    let removeListener: () => void;

    function spanNamed(name: string): ReadableSpan {
        return spans.getFinishedSpans().findLast((span) => span.name === name) ?? assert.fail(name);
    }

    async function scrape(from = reader): Promise<string> {
        const { resourceMetrics } = await from.collect();
        return new PrometheusSerializer()
            .serialize(resourceMetrics)
            .replaceAll(/,?otel_scope_\w+="[^"]*"/g, '')
            .replaceAll('{}', '')
            .replaceAll('{,', '{');
    }

    setup(async () => {
        lock = createLock({}, new MemoryStore());
        // Before the SDK starts, as in a module that creates its lock client when it is imported.
        removeListener = lock.addListener(openTelemetry());
        spans = new InMemorySpanExporter();
        reader = new PrometheusExporter({ preventServerStart: true });
        trace.setGlobalTracerProvider(
            new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter: spans })] }),
        );
        metrics.setGlobalMeterProvider(new MeterProvider({ readers: [reader] }));
        context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
        afterTest(() => [trace, metrics, context].map((api) => api.disable()));
        await lock.open(null);
    });

    test("puts the wait and the critical section below the caller's span, and the work below the latter", async () => {
        const tracer = trace.getTracer('test');
        const holder = await lock.acquire(null, 'a');
        const request = tracer.startActiveSpan('request', async (span) => {
            await lock.withLock(null, ['a', 'b'], async () => {
                await yieldToEventLoop();
                tracer.startSpan('work').end();
            });
            tracer.startSpan('afterwards').end();
            span.end();
        });
        await yieldToEventLoop();
        await Promise.all([holder.release(), request]);
        for (const [child, parent] of [
            ['redis_lock.acquire', 'request'],
            ['redis_lock.critical_section', 'request'],
            ['work', 'redis_lock.critical_section'],
            ['afterwards', 'request'],
        ] as const) {
            assert.strictEqual(
                spanNamed(child).parentSpanContext?.spanId,
                spanNamed(parent).spanContext().spanId,
                child,
            );
        }
        assert.deepEqual(spanNamed('redis_lock.acquire').attributes, {
            'redis_lock.keys': ['a', 'b'],
            'redis_lock.outcome': 'acquired',
        });
    });

    test('does not mark a timeout as an error', async () => {
        await lock.acquire(null, 'key');
        await assertRejects(lock.acquire(null, 'key', { timeout: 0 }), 'LOCK_TIMEOUT');
        const { status, events, attributes } = spanNamed('redis_lock.acquire');
        assert.deepEqual(
            [status.code, events, attributes['redis_lock.outcome']],
            [SpanStatusCode.UNSET, [], 'timeout'],
        );
    });

    test('marks a failed critical section as an error', async () => {
        await assertRejects(lock.withLock(null, 'key', () => Promise.reject(new RangeError('out of stock'))));
        const { status, events, attributes } = spanNamed('redis_lock.critical_section');
        assert.deepEqual([status.code, attributes['error.type']], [SpanStatusCode.ERROR, 'RangeError']);
        assert.strictEqual(events[0]?.attributes?.['exception.message'], 'out of stock');
    });

    test('records the wait and hold times in seconds, without the key', async () => {
        let now = monotonicNow();
        stubTime({ monotonicNow: () => now });
        await lock.withLock(null, 'order:42', () => (now += 2000));
        stubTime(realTime);
        const text = await scrape();
        assert.includeMembers(text.split('\n'), [
            'redis_lock_acquire_duration_bucket{redis_lock_outcome="acquired",le="0.001"} 1',
            'redis_lock_hold_duration_bucket{redis_lock_outcome="released",le="1"} 0',
            'redis_lock_hold_duration_bucket{redis_lock_outcome="released",le="2.5"} 1',
        ]);
        assert.notInclude(text, 'order:42');
    });

    suite('with an attributes function', () => {
        function useAttributes(attributes: (keys: string[]) => unknown): void {
            removeListener();
            lock.addListener(openTelemetry({ attributes } as OpenTelemetryOptions));
        }

        async function histogramCounts(): Promise<string[]> {
            return (await scrape()).split('\n').filter((line) => line.includes('_duration_count'));
        }

        test('tells locks apart in the histograms and spans', async () => {
            useAttributes(([key]) => ({ kind: key?.split(':')[0] }));
            for (const key of ['report', 'order:1', 'order:2']) await lock.withLock(null, key, () => undefined);
            assert.sameMembers(await histogramCounts(), [
                'redis_lock_acquire_duration_count{kind="report",redis_lock_outcome="acquired"} 1',
                'redis_lock_acquire_duration_count{kind="order",redis_lock_outcome="acquired"} 2',
                'redis_lock_hold_duration_count{kind="report",redis_lock_outcome="released"} 1',
                'redis_lock_hold_duration_count{kind="order",redis_lock_outcome="released"} 2',
            ]);
            for (const name of ['redis_lock.acquire', 'redis_lock.critical_section']) {
                assert.strictEqual(spanNamed(name).attributes['kind'], 'order');
            }
        });

        const FAULTS: Record<string, (keys: string[]) => unknown> = {
            'throws after it has changed the keys': (keys) => assert.fail(keys.pop()),
            rejects: () => Promise.reject(new Error('failed')),
            'returns a string': () => 'order',
            'returns the keys': (keys) => keys,
            'returns invalid values': () => ({ tenant: 7n, user: { id: 7 }, mixed: [7, '7'], '': 'nameless' }),
            'returns attributes that the lock sets itself': () => ({
                'redis_lock.keys': 'other',
                'redis_lock.outcome': 'other',
                redis_lock_outcome: 'other',
                'error.type': 'other',
            }),
        };
        for (const [fault, attributes] of Object.entries(FAULTS)) {
            test(`records everything else, and warns once, if the function ${fault}`, async () => {
                const warnings = captureProcessWarnings();
                useAttributes(attributes);
                assert.strictEqual(await lock.withLock(null, 'key', () => 'result'), 'result');
                assert.sameMembers(await histogramCounts(), [
                    'redis_lock_acquire_duration_count{redis_lock_outcome="acquired"} 1',
                    'redis_lock_hold_duration_count{redis_lock_outcome="released"} 1',
                ]);
                assert.deepEqual(spanNamed('redis_lock.critical_section').attributes, {
                    'redis_lock.keys': ['key'],
                    'redis_lock.outcome': 'completed',
                });
                await yieldToEventLoop();
                assert.lengthOf(warnings, 1);
            });
        }
    });

    test('refuses an unknown or invalid option by name', () => {
        for (const [options, message] of [
            [{ labels: () => ({}) }, /^labels is not an option/],
            [{ attributes: { kind: 'order' } }, /^attributes must be a function/],
            [{ tracerProvider: trace.getTracer('test') }, /^tracerProvider must be/],
            [{ meterProvider: metrics.getMeter('test') }, /^meterProvider must be/],
            [() => ({}), /^options must be an object/],
            [null, /^options must be an object/],
        ] as const) {
            assert.throws(() => openTelemetry(options as OpenTelemetryOptions), message);
        }
    });

    test('adds up the gauges of several lock clients', async () => {
        const second = createLock({}, new MemoryStore());
        second.addListener(openTelemetry());
        await second.open(null);
        assert.include(await scrape(), '\nredis_lock_client_connected 2\n');
        await second.close(null);
        assert.include(await scrape(), '\nredis_lock_client_connected 1\n');
    });

    test('uses the providers that it is given', async () => {
        const [ownSpans, ownReader] = [
            new InMemorySpanExporter(),
            new PrometheusExporter({ preventServerStart: true }),
        ];
        const tracerProvider = new TracerProvider({
            spanProcessors: [new SimpleSpanProcessor({ exporter: ownSpans })],
        });
        lock.addListener(openTelemetry({ tracerProvider, meterProvider: new MeterProvider({ readers: [ownReader] }) }));
        await lock.acquire(null, 'key');
        assert.lengthOf(ownSpans.getFinishedSpans(), 1);
        assert.include(await scrape(ownReader), '\nredis_lock_lease_held 1\n');
    });

    test('exports every series of the lock that the alert rules query', async () => {
        await lock.acquire(null, 'key');
        const text = await scrape();
        const patterns =
            read('examples/alerts.yml').match(/\bredis_lock_\w+(\(\w+\)\?\w*)?/g) ?? assert.fail('No rules.');
        assert.deepEqual(
            patterns.filter((pattern) => !new RegExp(`^${pattern}[ {]`, 'm').test(text)),
            [],
        );
    });
});
