import { availableParallelism } from 'node:os';
import { BARE_POLL_INTERVAL_MS, TTL_MS, type LockAdapter } from './adapters';
import { CHART_TITLE } from './chart';
import type { ScenarioResult, Series } from './measure';
import { PEER_POLL_INTERVAL_MS } from './peers';
import type { Ratio } from './scenarios';
import { estimate, estimateRatio, formatNumber } from './statistics';
import { isCost } from './workloads';

interface Environment {
    readonly commit: string;
    /** The version of each piece of measured software, by name. */
    readonly versions: Record<string, string>;
    readonly areCpusKeptAwake: boolean;
}

const CPUS_KEPT_AWAKE = `- A background process with the lowest priority keeps each CPU from sleeping. On a virtual \
machine, waking a CPU can take longer than a request to Redis, and that delay varies with the load on the host.
`;

/** Renders docs/benchmarks.md. */
export function renderReport(sections: readonly string[], { commit, versions, areCpusKeptAwake }: Environment): string {
    const software = Object.entries(versions).map(([name, version]) => `${name} ${version}`);
    return `# Benchmarks

![${CHART_TITLE}](benchmarks.svg)

This page compares this lock with other Redis locks for Node.js. \`npm run bench\` generates the page, in about fourteen \
minutes. The absolute figures depend on the machine, so run the benchmark on yours before you \
[plan capacity](operations.md#capacity).

## How to read the tables

A _caller_ is a loop that acquires a lock and releases it. A _grant_ is one successful acquisition. A _wait_ is the \
time from requesting a lock to getting it, and p50 and p99 are the median and the 99th percentile of the waits. \
[Method](#method) defines the command and CPU columns, and the terms "loopback" and "simulated network".

Each measurement is repeated in rounds. A cell shows the median of the rounds, followed in parentheses by their \
lower and upper quartile. More grants per second are better. For waits, commands and CPU time, lower is better.

A row in bold divides one lock's figure by another's within each round, and shows the median and the quartiles of \
these ratios. The result can therefore differ from the ratio of the two cells above it. If the range includes 1, as in \
"1.02× (0.97–1.05)", the run does not show that the two locks differ.

"Best library" is the best of the packages that you can install, \
and "best other lock" also includes the bare SET NX, if the table has it. The best one is chosen separately for each \
column, and the cell names it.

## The other locks and their settings

- **redis-semaphore** uses its \`Mutex\`, \`Semaphore\` or \`MultiSemaphore\`, \
with the default \`retryInterval\` of ${PEER_POLL_INTERVAL_MS} ms. It keeps its \
automatic renewal, as this lock does.
- **redlock** uses a \`retryDelay\` of ${PEER_POLL_INTERVAL_MS} ms instead of its default of 200 ms, which would leave a \
released lock idle for much longer. It also has a \`retryJitter\` of ${PEER_POLL_INTERVAL_MS / 2} ms, because its \
documentation recommends jitter under contention. It is called through \`acquire\`, which does not renew the lock.
- **bare SET NX** is not a library, but a few lines in the benchmark that do the least that a Redis lock must do. \
It has no renewal and no timeout. It tries \`SET NX PX\` every ${BARE_POLL_INTERVAL_MS} ms, and \
releases with a script that deletes the key if it still has the caller's value. The Redis lock that comes with \
pip-services is not measured. It acquires in the same way, but releases with five commands: \`WATCH\`, \`GET\`, \
\`MULTI\`, \`DEL\` and \`EXEC\`.

These locks run on ioredis connections. A row marked **auto-pipelined** has the ioredis option \
\`enableAutoPipelining\`, which sends concurrent commands together. That helps a client that sends many commands at \
once, but delays a single command. So the tables with a high rate of requests show each lock with and without the \
option, and the ratios and the chart use the better figure.

This lock runs with its default options, unless a row says otherwise. Every lock has a TTL of ${TTL_MS / 1000} s, and \
waits for a busy key without a time limit.

${sections.join('\n')}
## Method

- One machine with ${availableParallelism()} cores runs both the callers and Redis. Redis has no persistence. The \
versions are ${software.join(', ')}. The commit of this lock is ${commit}.
${areCpusKeptAwake ? CPUS_KEPT_AWAKE : ''}- All callers run in one process, unless a section says otherwise. Callers that \
compete for a key are spread over four clients, and each client has its own connections.
- "On loopback" means that the clients connect directly to a local server. The simulated network is a local TCP proxy \
that delays the traffic in both directions.
- After a warm-up, every round measures each row of a table in turn, and the next round reverses the order. A disturbance \
on the machine therefore affects all rows alike. Each measurement lasts at least 1 s, so that it shows a steady \
state rather than how quickly a lock gets up to speed.
- Another machine, or another run on a shared host, can differ by more than the range in parentheses.
- Under contention, a round begins once all callers are running. When it ends, the callers make no new requests, but \
those that are still waiting are served, and their waits count. So a wait as long as the round means that a caller got \
the lock only because the others had stopped. In a longer round, that caller could have waited longer still.
- "Commands per grant" counts the commands that the clients send, including the release and all unsuccessful attempts. \
A script counts as one command.
- "Redis CPU per grant" is the CPU time of the Redis process, divided by the number of grants. It includes the scripts \
and the network I/O, so it is lower when many commands arrive together. With several servers, it is the sum of all of them.
`;
}

export function renderSection({ scenario, roundTripMs, series }: ScenarioResult): string {
    const columns = Object.keys(series[0]?.samples ?? {});
    const rows = [
        ['', ...columns],
        ['---', ...columns.map(() => '--:')],
        ...series.map(({ name, samples }) => [name, ...columns.map((column) => renderFigure(samples[column] ?? []))]),
        ...scenario.ratios.map((ratio) => [
            `**${ratio.of.name} ÷ ${ratio.label ?? (ratio.to.length === 1 ? ratio.to[0]?.name : 'best other lock')}**`,
            ...columns.map((column) => renderRatio(ratio, series, column)),
        ]),
    ];
    return `## ${scenario.title}

${scenario.description}${scenario.legend ? `\n\n${scenario.legend}` : ''}

${rows.map((cells) => `| ${cells.join(' | ')} |`).join('\n')}

Each row was measured ${scenario.rounds === 1 ? 'once' : `${scenario.rounds} times`} for ${scenario.roundMs / 1000} s. \
A round trip to Redis took ${formatNumber(roundTripMs, 2)} ms.
`;
}

function renderFigure(samples: readonly number[]): string {
    const { value, low, high } = estimate(samples);
    if (samples.length === 1) return formatNumber(value);
    return `${formatNumber(value)} (${formatNumber(low)}–${formatNumber(high)})`;
}

function renderRatio({ of, to }: Ratio, series: readonly Series[], column: string): string {
    const samplesOf = ({ name }: LockAdapter): number[] =>
        series.find((row) => row.name === name)?.samples[column] ?? [];
    const ratios = to.map((other) => ({ name: other.name, ...estimateRatio(samplesOf(of), samplesOf(other)) }));
    // The best of the other locks is the one that gives the least favorable ratio.
    const best = ratios.toSorted((a, b) => a.value - b.value).at(isCost(column) ? -1 : 0);
    if (best === undefined) return '';
    const { value, low, high } = best;
    const divisor = to.length === 1 ? '' : `<br>${best.name}`;
    return `**${formatRatio(value)}×** (${formatRatio(low)}–${formatRatio(high)})${divisor}`;
}

function formatRatio(ratio: number): string {
    return ratio >= 0.1 && ratio < 10 ? ratio.toFixed(2) : formatNumber(ratio, ratio < 1 ? 2 : 3);
}
