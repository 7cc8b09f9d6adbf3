/* The entry point `./opentelemetry`. No other file may import it, because `@opentelemetry/api` is optional. */
import { isNativeError } from 'node:util/types';
import {
    context,
    metrics,
    SpanStatusCode,
    trace,
    type Attributes,
    type AttributeValue,
    type Counter,
    type Histogram,
    type MeterProvider,
    type Span,
    type TracerProvider,
} from '@opentelemetry/api';
import { badArgument, errorCode, formatValue } from '../errors';
import { isPromise } from '../util/isPromise';
import { GaugeTotals } from './GaugeTotals';
import {
    COMPONENT,
    COUNTERS,
    GAUGES,
    type CounterName,
    type EndEvent,
    type LockEvent,
    type LockListener,
    type LockOperation,
} from './LockEvent';

const SCOPE = 'pip-services4-redis-lock-node';

/** The histogram buckets, in seconds. The SDK's default buckets are meant for milliseconds. */
const BUCKETS_S = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300];

/**
 * Matches the attributes that the listener sets itself, which the application must not overwrite. It also matches
 * `error_type` for `error.type`, and so on, because Prometheus turns both spellings into the same label.
 */
const OWN_ATTRIBUTE = /^(redis_lock[._](keys|outcome)|error[._]type)$/;

const OPTION_NAMES = ['tracerProvider', 'meterProvider', 'attributes'];

/** The options of {@link openTelemetry}. */
export interface OpenTelemetryOptions {
    /** Creates the spans. The default is the global provider. */
    readonly tracerProvider?: TracerProvider;
    /** Creates the metrics. The default is the global provider. */
    readonly meterProvider?: MeterProvider;
    /**
     * Returns attributes to add to the histograms and spans, so that you can tell one kind of lock from another. Each
     * distinct value creates new time series, so return a category such as `order`, and never a key such as `order:42`.
     *
     * The function is called synchronously at the start of each operation. It receives the keys of the call, without
     * `options.key_prefix`. It cannot replace `redis_lock.keys`, `redis_lock.outcome` or `error.type`.
     *
     * If the function throws, or returns something other than valid attributes, the lock is not affected. The operation
     * is recorded without those attributes, and the first such failure causes a process warning.
     */
    readonly attributes?: (keys: readonly string[]) => Attributes | undefined;
}

interface Instruments {
    readonly counters: ReadonlyMap<CounterName, Counter>;
    readonly gauges: GaugeTotals;
    readonly histograms: Partial<Record<LockOperation['name'], Histogram>>;
}

/**
 * All lock clients of a process report to the same time series. They therefore share one set of instruments for each
 * meter provider, so that one client's gauges do not overwrite another's.
 */
const instrumentsByProvider = new WeakMap<MeterProvider, Instruments>();

/**
 * Creates a listener that reports to OpenTelemetry. Start the SDK before opening the lock client.
 *
 * - The spans `redis_lock.acquire` and `redis_lock.critical_section` have the attributes `redis_lock.keys` and
 *   `redis_lock.outcome`. The latter span is active in the callback of `withLock`. Contention is not an error.
 * - The histograms `redis_lock.acquire.duration` and `redis_lock.hold.duration` are in seconds. They have the
 *   attribute `redis_lock.outcome`, but not the keys.
 * - `options.attributes` adds your own attributes to the spans and histograms.
 * - The counters and gauges have the same names as with the toolkit, and no attributes.
 *
 * @throws BadRequestException `BAD_ARGUMENT` if an option is unknown or has the wrong type
 *
 * @example
 * ```ts
 * lock.addListener(openTelemetry({ attributes: ([key]) => ({ 'lock.kind': key?.split(':')[0] }) }));
 * ```
 */
export function openTelemetry(options: OpenTelemetryOptions = {}): LockListener {
    validateOptions(options);
    return new OpenTelemetryListener(options);
}

function validateOptions(options: OpenTelemetryOptions): void {
    if (typeof options !== 'object' || options === null) {
        throw badArgument('options', `must be an object, such as { attributes }, but is ${formatValue(options)}.`);
    }
    const unknown = Object.keys(options).find((name) => !OPTION_NAMES.includes(name));
    if (unknown !== undefined) {
        throw badArgument(unknown, `is not an option of openTelemetry. The options are ${OPTION_NAMES.join(', ')}.`);
    }
    const { tracerProvider, meterProvider, attributes } = options;
    if (tracerProvider !== undefined && typeof tracerProvider?.getTracer !== 'function') {
        throw badArgument('tracerProvider', 'must be a TracerProvider, which has a getTracer method.');
    }
    if (meterProvider !== undefined && typeof meterProvider?.getMeter !== 'function') {
        throw badArgument('meterProvider', 'must be a MeterProvider, which has a getMeter method.');
    }
    if (attributes !== undefined && typeof attributes !== 'function') {
        throw badArgument('attributes', "must be a function, such as (keys) => ({ 'lock.kind': 'order' }).");
    }
}

class OpenTelemetryListener implements LockListener {
    readonly #options: OpenTelemetryOptions;
    readonly #spans = new WeakMap<LockOperation, Span>();
    /** What `options.attributes` returned at the start of each operation. */
    readonly #customAttributes = new WeakMap<LockOperation, Attributes>();
    #hasWarnedOfAttributes = false;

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
        const custom = this.#customAttributesFor(operation.keys);
        this.#customAttributes.set(operation, custom);
        // A hold gets no span, because it can outlast the request that started it, and may have no `end` event.
        if (operation.name === 'hold') return;
        const tracer = (this.#options.tracerProvider ?? trace.getTracerProvider()).getTracer(SCOPE);
        const attributes = { ...custom, [`${COMPONENT}.keys`]: [...operation.keys] };
        this.#spans.set(operation, tracer.startSpan(`${COMPONENT}.${operation.name}`, { attributes }));
    }

    #end({ operation, outcome, duration, error }: EndEvent): void {
        const attributes = { ...this.#customAttributes.get(operation), [`${COMPONENT}.outcome`]: outcome };
        this.#instruments().histograms[operation.name]?.record(duration / 1000, attributes);
        const span = this.#spans.get(operation)?.setAttributes(attributes);
        if (outcome === 'failed') span?.setStatus({ code: SpanStatusCode.ERROR });
        if (isNativeError(error)) {
            span?.setAttribute('error.type', errorCode(error) || error.name).recordException(error);
        }
        span?.end();
    }

    /** Calls the application's function, and keeps the valid part of its result. Never throws. */
    #customAttributesFor(keys: readonly string[]): Attributes {
        const attributes: Attributes = {};
        try {
            const result: unknown = this.#options.attributes?.([...keys]) ?? {};
            if (isPromise(result)) result.catch(() => undefined);
            if (typeof result !== 'object' || result === null || Array.isArray(result) || isPromise(result)) {
                this.#warnOfAttributes('did not return a plain object');
                return {};
            }
            for (const [name, value] of Object.entries(result)) {
                if (value === undefined || value === null) continue;
                if (OWN_ATTRIBUTE.test(name)) this.#warnOfAttributes(`returned the reserved attribute ${name}`);
                else if (name !== '' && isAttributeValue(value)) attributes[name] = value;
                else this.#warnOfAttributes('returned an attribute without a name or with an invalid value');
            }
        } catch {
            // The error is not shown, because it may contain application data.
            this.#warnOfAttributes('threw an error');
        }
        return attributes;
    }

    #warnOfAttributes(problem: string): void {
        if (this.#hasWarnedOfAttributes) return;
        this.#hasWarnedOfAttributes = true;
        const message = `The attributes function of openTelemetry ${problem}. Only valid attributes are recorded.`;
        process.emitWarning(message, 'RedisLockWarning');
    }

    /**
     * Returns the instruments of the current meter provider. The provider is looked up each time, because a meter that
     * was created before the SDK started never records anything.
     */
    #instruments(): Instruments {
        const provider = this.#options.meterProvider ?? metrics.getMeterProvider();
        const instruments = instrumentsByProvider.get(provider) ?? createInstruments(provider);
        instrumentsByProvider.set(provider, instruments);
        return instruments;
    }
}

/** The metrics SDK does not check values. A BigInt, for example, would make it throw and lose the measurement. */
function isAttributeValue(value: unknown): value is AttributeValue {
    const items: readonly unknown[] = Array.isArray(value) ? value : [value];
    return ['string', 'number', 'boolean'].some((type) => items.every((item) => typeof item === type));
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
