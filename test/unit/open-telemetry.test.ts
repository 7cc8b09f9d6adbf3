import { assert } from 'chai';
import { context, metrics, SpanStatusCode, trace } from '@opentelemetry/api';
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks';
import { PrometheusExporter, PrometheusSerializer } from '@opentelemetry/exporter-prometheus';
import { MeterProvider } from '@opentelemetry/sdk-metrics';
import { BasicTracerProvider, InMemorySpanExporter, SimpleSpanProcessor } from '@opentelemetry/sdk-trace-base';
import type { ReadableSpan } from '@opentelemetry/sdk-trace-base';
import type { RedisLock } from '../../src';
import { openTelemetry } from '../../src/observability/openTelemetry';
import { MemoryStore } from '../../src/store/memory/MemoryStore';
import { monotonicNow, yieldToEventLoop } from '../../src/util/time';
import { read } from '../docs/pages';
import { assertRejects } from '../support/assertRejects';
import { afterTest } from '../support/hooks';
import { createLock } from '../support/locks';
import { realTime, stubTime } from '../support/stubTime';

suite('OpenTelemetry', () => {
    let spans: InMemorySpanExporter;
    let reader: PrometheusExporter;
    let lock: RedisLock;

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
        lock.addListener(openTelemetry());
        spans = new InMemorySpanExporter();
        reader = new PrometheusExporter({ preventServerStart: true });
        trace.setGlobalTracerProvider(new BasicTracerProvider({ spanProcessors: [new SimpleSpanProcessor(spans)] }));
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
        const tracerProvider = new BasicTracerProvider({ spanProcessors: [new SimpleSpanProcessor(ownSpans)] });
        lock.addListener(openTelemetry({ tracerProvider, meterProvider: new MeterProvider({ readers: [ownReader] }) }));
        await lock.acquire(null, 'key');
        assert.lengthOf(ownSpans.getFinishedSpans(), 1);
        assert.include(await scrape(ownReader), '\nredis_lock_lease_held 1\n');
    });

    test('exports every series of the lock that the alert rules query', async () => {
        await lock.acquire(null, 'key');
        const text = await scrape();
        const patterns =
            read('config/alerts.yml').match(/\bredis_lock_\w+(\(\w+\)\?\w*)?/g) ?? assert.fail('No rules.');
        assert.deepEqual(
            patterns.filter((pattern) => !new RegExp(`^${pattern}[ {]`, 'm').test(text)),
            [],
        );
    });
});
