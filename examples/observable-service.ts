/**
 * An HTTP service outside the toolkit, with logs, OpenTelemetry and health endpoints.
 *
 *     curl -X POST localhost:8080/orders/42    ships an order under its lock, and prints the spans
 *     curl localhost:8080/ready                503 while no lock can be granted
 *     curl localhost:8080/live                 200 even during an outage of Redis, which a restart does not cure
 *     curl localhost:8080/metrics              the series that config/alerts.yml uses
 */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { context, metrics, trace } from '@opentelemetry/api';
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks';
import { PrometheusExporter } from '@opentelemetry/exporter-prometheus';
import { MeterProvider } from '@opentelemetry/sdk-metrics';
import { BasicTracerProvider, ConsoleSpanExporter, SimpleSpanProcessor } from '@opentelemetry/sdk-trace-base';
import { isLockError, isTransientError, RedisLock } from 'pip-services4-redis-lock-node';
import { openTelemetry } from 'pip-services4-redis-lock-node/opentelemetry';

// Any setup of the SDK will do, such as NodeSDK with an OTLP exporter.
const prometheus = new PrometheusExporter({ preventServerStart: true });
const spanProcessors = [new SimpleSpanProcessor(new ConsoleSpanExporter())];
metrics.setGlobalMeterProvider(new MeterProvider({ readers: [prometheus] }));
trace.setGlobalTracerProvider(new BasicTracerProvider({ spanProcessors }));
context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());

const lock = new RedisLock();
lock.configure({ connection: { uri: process.env['REDIS_URI'] || 'redis://localhost:6379' } });
lock.setLogger(console);
lock.addListener(openTelemetry());

function inSpan(name: string, work: (traceId: string) => Promise<void>): Promise<void> {
    return trace
        .getTracer('orders')
        .startActiveSpan(name, (span) => work(span.spanContext().traceId).finally(() => span.end()));
}

/** With the trace id as the context, the lock's log and `redis-lock list` lead to the trace. */
function shipOrder(id: string): Promise<void> {
    return inSpan('POST /orders', (traceId) =>
        lock.withLock(traceId, `order:${id}`, { timeout: 2000 }, ({ signal }) =>
            inSpan('ship', () => sleep(100, undefined, { signal })),
        ),
    );
}

async function statusOf(work: Promise<void>): Promise<number> {
    try {
        await work;
        return 200;
    } catch (error) {
        if (isLockError(error, 'LOCK_TIMEOUT')) return 409;
        console.error(String(error));
        return isTransientError(error) ? 503 : 500;
    }
}

const server = createServer((request, response) => {
    // Otherwise a busy keep-alive connection would keep the server from closing.
    const respond = (status: number): void =>
        void response.writeHead(status, server.listening ? {} : { connection: 'close' }).end();
    const [, orderId] = /^POST \/orders\/(\d+)$/.exec(`${request.method} ${request.url}`) ?? [];
    if (orderId !== undefined) void statusOf(shipOrder(orderId)).then(respond);
    else if (request.url === '/ready')
        lock.checkHealth(null).then(
            () => respond(200),
            () => respond(503),
        );
    else if (request.url === '/live') respond(200);
    else if (request.url === '/metrics') prometheus.getMetricsRequestHandler(request, response);
    else respond(404);
});

async function main(): Promise<void> {
    // If Redis is down, start anyway. Each call, including the readiness check, then tries to open the client.
    await lock.open(null).catch((error: unknown) => {
        if (!isTransientError(error)) throw error;
        console.error(error.message);
    });
    const terminated = Promise.race([once(process, 'SIGTERM'), once(process, 'SIGINT')]);
    await once(server.listen(Number(process.env['PORT'] ?? 8080), process.env['HOST'] ?? '127.0.0.1'), 'listening');
    console.log(`Listening on port ${(server.address() as AddressInfo).port}`);

    await terminated;
    await once(server.close(), 'close');
    await lock.close(null);
}

void main();
