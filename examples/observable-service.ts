/**
 * A service without the toolkit. It has a transfer between two accounts, a scheduled job, an elected leader,
 * readiness and liveness probes, logs and OpenTelemetry.
 *
 *     curl -X POST localhost:8080/transfers/7/9    moves money from account 7 to account 9, and prints the spans
 *     curl localhost:8080/ready                    answers 503 while Redis is unavailable
 *     curl localhost:8080/live                     answers 503 if the election is stuck, but not for a Redis outage
 *     curl localhost:8080/metrics                  prints the metrics that examples/alerts.yml uses
 */
import { once } from 'node:events';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo, Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { context, metrics, trace } from '@opentelemetry/api';
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks';
import { PrometheusExporter } from '@opentelemetry/exporter-prometheus';
import { MeterProvider } from '@opentelemetry/sdk-metrics';
import { ConsoleSpanExporter, SimpleSpanProcessor, TracerProvider } from '@opentelemetry/sdk-trace';
import { isLockError, isTransientError, RedisLock, RunningWork } from 'pip-services4-redis-lock-node';
import { openTelemetry } from 'pip-services4-redis-lock-node/opentelemetry';

const REDIS_URI = process.env['REDIS_URI']?.trim();
if (!REDIS_URI) throw new Error('Set REDIS_URI to the address of Redis, such as redis://localhost:6379.');

const REPORT_INTERVAL_MS = Number(process.env['REPORT_INTERVAL_MS'] ?? 60_000);

/** The replicas that skip a report wait this long. The alert RedisLockSlow fires if calls take over 500 ms on average. */
const REPORT_TIMEOUT_MS = Math.min(400, REPORT_INTERVAL_MS / 6);

// Any setup of the OpenTelemetry SDK will do, such as NodeSDK with an OTLP exporter.
const prometheus = new PrometheusExporter({ preventServerStart: true });
const spanProcessors = [new SimpleSpanProcessor({ exporter: new ConsoleSpanExporter() })];
metrics.setGlobalMeterProvider(new MeterProvider({ readers: [prometheus] }));
trace.setGlobalTracerProvider(new TracerProvider({ spanProcessors }));
context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());

// The client connects at its first call, so the service starts even while Redis is down.
const lock = new RedisLock(REDIS_URI);
lock.setLogger(console);
lock.addListener(openTelemetry({ attributes: ([key]) => ({ 'lock.kind': key?.split(':')[0] }) }));

// The leader: one replica at a time delivers the outbox. The sleeps in this file stand in for real work.
const election = lock.campaign(null, 'outbox', async (lease) => {
    console.log('Delivering the outbox');
    while (!lease.signal.aborted) await sleep(1000, undefined, { signal: lease.signal });
});

/** The transfer: both accounts are locked together, so transfers in opposite directions cannot deadlock. */
async function transfer(from: string, to: string, clientLeft: AbortSignal): Promise<void> {
    const keys = [`account:${from}`, `account:${to}`];
    await trace.getTracer('bank').startActiveSpan('transfer', async (span) => {
        // The trace id is the lock's context, so it appears in the lock's log messages and in `redis-lock list`.
        const { traceId } = span.spanContext();
        try {
            await lock.withLock(traceId, keys, { timeout: 2000, signal: clientLeft }, async ({ signal }) => {
                await sleep(100, undefined, { signal });
                console.log(`Transferred from account ${from} to account ${to}`);
            });
        } finally {
            span.end();
        }
    });
}

/**
 * The scheduled job: every replica tries at the start of each interval, and one of them sends the report. A crash or an
 * outage can cost a run. If you have a database, follow "Run a job once per period" in docs/recipes.md instead.
 */
async function sendReports(shutdown: AbortSignal): Promise<void> {
    // The timeout lets the job survive a reconnection. The timeout plus the clock skew between replicas must stay well
    // below minHoldTime, or a replica that is still waiting gets the lock and sends the report again.
    const options = { minHoldTime: REPORT_INTERVAL_MS / 2, timeout: REPORT_TIMEOUT_MS, signal: shutdown };
    while (!shutdown.aborted) {
        try {
            await sleep(REPORT_INTERVAL_MS - (Date.now() % REPORT_INTERVAL_MS), undefined, { signal: shutdown });
            await lock.tryWithLock(null, 'report', options, () => console.log('Sent the report'));
        } catch (error) {
            if (!shutdown.aborted) console.error(`The report was missed: ${String(error)}`);
        }
    }
}

/** Serves a request, and returns the status of its response. */
async function route(request: IncomingMessage, response: ServerResponse): Promise<number> {
    if (request.url === '/live') return election.isHealthy ? 200 : 503;
    if (request.url === '/ready') {
        return lock.checkHealth(null).then(
            () => 200,
            () => 503,
        );
    }
    // An id has no leading zeros, or 7 and 007 would take different locks for the same account.
    const [, from, to] =
        /^POST \/transfers\/(0|[1-9]\d*)\/(0|[1-9]\d*)$/.exec(`${request.method} ${request.url}`) ?? [];
    if (from === undefined || to === undefined) return 404;
    const clientLeft = new AbortController();
    response.once('close', () => clientLeft.abort());
    await transfer(from, to, clientLeft.signal);
    return 200;
}

function statusOf(error: unknown): number {
    // After LOCK_ABORTED, the client has left and receives no status.
    if (isLockError(error, 'LOCK_TIMEOUT') || isLockError(error, 'LOCK_ABORTED')) return 409;
    console.error(String(error));
    return isTransientError(error) ? 503 : 500;
}

/** The requests that are still working. The server does not wait for a request whose client has left. */
const runningRequests = new RunningWork();

const server = createServer((request, response) => {
    // During shutdown, each response closes its connection. A busy keep-alive connection would keep the server open.
    const respond = (status: number): void => {
        response.writeHead(status, server.listening ? {} : { connection: 'close' });
        response.end();
    };
    if (request.url === '/metrics') return prometheus.getMetricsRequestHandler(request, response);
    void runningRequests.run(() => route(request, response).catch(statusOf).then(respond));
});

const sockets = new Set<Socket>();
server.on('connection', (socket) => sockets.add(socket.on('close', () => sockets.delete(socket))));

async function main(): Promise<void> {
    // The listeners must stay during the shutdown, because one Ctrl-C can arrive twice under `npm start`.
    const terminated = new Promise((resolve) => process.on('SIGTERM', resolve).on('SIGINT', resolve));
    const shutdown = new AbortController();
    const reports = sendReports(shutdown.signal);
    await once(server.listen(Number(process.env['PORT'] ?? 8080), process.env['HOST'] ?? '127.0.0.1'), 'listening');
    console.log(`Listening on port ${(server.address() as AddressInfo).port}`);

    // Let the requests, the report and the leader finish their work, and only then close the lock client.
    await terminated;
    shutdown.abort();
    // The server would wait forever for a connection that has sent nothing, such as a browser's preconnect.
    for (const socket of sockets) if (socket.bytesRead === 0) socket.destroy();
    await Promise.all([once(server.close(), 'close'), reports, election.resign()]);
    // The server has closed, so no further request can start.
    await runningRequests.close();
    await lock.close(null);
    // Under pm2 or in a cluster worker, the channel to the parent process would keep Node.js running. So exit, as
    // soon as the last log lines have been written. pm2 replaces `write`, and needs the encoding before the callback.
    process.stdout.write('', 'utf8', () => process.stderr.write('', 'utf8', () => process.exit()));
}

void main();
