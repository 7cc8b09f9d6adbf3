/* The entry point `./opentelemetry`. No other file may import it, because `@opentelemetry/api` is optional. */
import { isNativeError } from 'node:util/types';
import { context, metrics, SpanStatusCode, trace } from '@opentelemetry/api';
import type { Counter, Histogram, MeterProvider, Span, TracerProvider } from '@opentelemetry/api';
import { errorCode } from '../errors';
import { GaugeTotals } from './GaugeTotals';
import { COMPONENT, COUNTERS, GAUGES } from './LockEvent';
import type { CounterName, EndEvent, LockEvent, LockListener, LockOperation } from './LockEvent';

const SCOPE = 'pip-services4-redis-lock-node';

/** The SDK's default buckets are meant for milliseconds. */
const BUCKETS_S = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300];

/** Providers to use instead of the global ones. */
export interface OpenTelemetryOptions {
    readonly tracerProvider?: TracerProvider;
    readonly meterProvider?: MeterProvider;
}

interface Instruments {
    readonly counters: ReadonlyMap<CounterName, Counter>;
    readonly gauges: GaugeTotals;
    readonly histograms: Partial<Record<LockOperation['name'], Histogram>>;
}

/** All lock clients of a process report to the same series. */
const instrumentsByProvider = new WeakMap<MeterProvider, Instruments>();

/**
 * Creates a listener that reports to OpenTelemetry. Start the SDK before opening the lock client.
 *
 * - The spans `redis_lock.acquire` and `redis_lock.critical_section` have the attributes `redis_lock.keys` and
 *   `redis_lock.outcome`. The latter span is active in the callback of `withLock`. Contention is not an error.
 * - The histograms `redis_lock.acquire.duration` and `redis_lock.hold.duration` are in seconds. Their only attribute
 *   is `redis_lock.outcome`.
 * - The counters and gauges have the same names as with the toolkit.
 *
 * @example
 * ```ts
 * lock.addListener(openTelemetry());
 * ```
 */
export function openTelemetry(options: OpenTelemetryOptions = {}): LockListener {
    return new OpenTelemetryListener(options);
}

class OpenTelemetryListener implements LockListener {
    readonly #options: OpenTelemetryOptions;
    readonly #spans = new WeakMap<LockOperation, Span>();

    constructor(options: OpenTelemetryOptions) {
        this.#options = options;
    }

    onEvent(event: LockEvent): void {
        if (event.type === 'start') this.#start(event.operation);
        else if (event.type === 'end') this.#end(event);
        else if (event.type === 'counter') this.#instruments().counters.get(event.name)?.add(event.increment);
        else if (event.type === 'gauge') this.#instruments().gauges.update(event);
    }

    runInScope(operation: LockOperation, run: () => void): void {
        const span = this.#spans.get(operation);
        if (span !== undefined) context.with(trace.setSpan(context.active(), span), run);
    }

    #start(operation: LockOperation): void {
        // A hold can outlast its request, and may never be seen to end.
        if (operation.name === 'hold') return;
        const tracer = (this.#options.tracerProvider ?? trace.getTracerProvider()).getTracer(SCOPE);
        const attributes = { [`${COMPONENT}.keys`]: [...operation.keys] };
        this.#spans.set(operation, tracer.startSpan(`${COMPONENT}.${operation.name}`, { attributes }));
    }

    #end({ operation, outcome, duration, error }: EndEvent): void {
        const attributes = { [`${COMPONENT}.outcome`]: outcome };
        this.#instruments().histograms[operation.name]?.record(duration / 1000, attributes);
        const span = this.#spans.get(operation)?.setAttributes(attributes);
        if (outcome === 'failed') span?.setStatus({ code: SpanStatusCode.ERROR });
        if (isNativeError(error))
            span?.setAttribute('error.type', errorCode(error) || error.name).recordException(error);
        span?.end();
    }

    /** Looks the provider up each time, because a meter from before the start of the SDK never records anything. */
    #instruments(): Instruments {
        const provider = this.#options.meterProvider ?? metrics.getMeterProvider();
        const instruments = instrumentsByProvider.get(provider) ?? createInstruments(provider);
        instrumentsByProvider.set(provider, instruments);
        return instruments;
    }
}

function createInstruments(provider: MeterProvider): Instruments {
    const meter = provider.getMeter(SCOPE);
    const gauges = new GaugeTotals();
    for (const name of GAUGES) {
        meter
            .createObservableGauge(`${COMPONENT}.${name}`, { unit: name === 'lease.oldest_age' ? 'ms' : '' })
            .addCallback((result) => result.observe(gauges.totalOf(name)));
    }
    const histogram = (name: LockOperation['name']): Histogram =>
        meter.createHistogram(`${COMPONENT}.${name}.duration`, {
            unit: 's',
            advice: { explicitBucketBoundaries: BUCKETS_S },
        });
    return {
        counters: new Map(COUNTERS.map((name) => [name, meter.createCounter(`${COMPONENT}.${name}`)])),
        gauges,
        histograms: { acquire: histogram('acquire'), hold: histogram('hold') },
    };
}
