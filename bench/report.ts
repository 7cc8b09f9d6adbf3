import { availableParallelism } from 'node:os';
import { TOOLKIT_POLL_INTERVAL_MS, TTL_MS } from './adapters';
import type { LockAdapter } from './adapters';
import { CHART_TITLE } from './chart';
import type { ScenarioResult, Series } from './measure';
import { PEER_POLL_INTERVAL_MS } from './peers';
import type { Ratio } from './scenarios';
import { estimate, estimateRatio, formatNumber, median } from './statistics';
import { COST_COLUMNS } from './workloads';

interface Environment {
    /** The version of each piece of measured software, by name. */
    readonly versions: Record<string, string>;
    readonly rounds: number;
    readonly areCpusKeptAwake: boolean;
}

const CPUS_KEPT_AWAKE = `- A process with idle priority keeps each CPU awake. On a virtual machine, waking a CPU can take \
longer than a request, and varies with the load on the host. \`npm run bench -- --allow-idle\` turns this off.
`;

/** Renders docs/benchmarks.md. */
export function renderReport(sections: readonly string[], { versions, rounds, areCpusKeptAwake }: Environment): string {
    const software = Object.entries(versions).map(([name, version]) => `${name} ${version}`);
    // The range misses the true median only if all rounds fall on the same side of it.
    const confidencePercent = Math.floor(100 * (1 - 2 * 0.5 ** rounds));
    return `# Benchmarks

![${CHART_TITLE}](benchmarks.svg)

\`npm run bench\` generates this page. Absolute figures depend on the machine, so run it on yours before you plan \
capacity. \`npm run bench -- --only contended,overload\` prints selected tables instead.

Each figure is the median of ${rounds} rounds, followed in parentheses by the lowest and the highest round. A ratio \
divides two figures of its column as they are printed, and is followed by the lowest and the highest ratio within a \
round. If that range includes 1, the run does not show a difference.

The row "toolkit algorithm" stands for the Redis lock that comes with pip-services. It is not that package, but the \
benchmark's own implementation of its algorithm: \`SET NX PX\` polled every ${TOOLKIT_POLL_INTERVAL_MS} ms, and a \
compare-and-delete script to release.

${sections.join('\n')}
## Method

- The machine has ${availableParallelism()} cores and runs both the callers and Redis, without persistence. Versions: \
${software.join(', ')}.
${areCpusKeptAwake ? CPUS_KEPT_AWAKE : ''}- Unless a section says otherwise, all callers run in one process. Under \
contention they are spread over four clients, each with its own connections.
- After a warm-up, the rows of a table take turns in every round, in alternating order.
- If rounds are independent, the range of ${rounds} is a ${confidencePercent}% confidence interval for their median. It \
does not cover differences between machines, or between runs on a shared host.
- Under contention, counting starts once all callers are running. A wait that is in progress at the end of a round is \
measured until it is granted, but no new requests arrive. A wait as long as the round therefore means that the caller \
starved, and would grow with a longer round.
- Every lock has a TTL of ${TTL_MS / 1000} s. redis-semaphore and redlock poll a contended key every \
${PEER_POLL_INTERVAL_MS} ms, which is the shorter of their defaults. A longer interval sends fewer commands, but leaves a \
released lock idle for longer.
- The simulated network is a local TCP proxy that delays traffic in both directions.
- Commands per grant are those that the clients send, so a script counts as one. Redis CPU time includes the work that \
scripts do.
`;
}

export function renderSection({ scenario, roundTripMs, series }: ScenarioResult): string {
    const columns = Object.keys(series[0]?.samples ?? {});
    const rows = [
        ['', ...columns],
        ['---', ...columns.map(() => '--:')],
        ...series.map(({ name, samples }) => [name, ...columns.map((column) => renderFigure(samples[column] ?? []))]),
        ...scenario.ratios.map((ratio) => [
            `**${ratio.of.name} ÷ ${ratio.to.length === 1 ? ratio.to[0]?.name : 'best other lock'}**`,
            ...columns.map((column) => renderRatio(ratio, series, column)),
        ]),
    ];
    return `## ${scenario.title}

${scenario.description}

${scenario.legend}

${rows.map((cells) => `| ${cells.join(' | ')} |`).join('\n')}

Rounds of ${scenario.roundMs / 1000} s. Round trip to Redis: ${formatNumber(roundTripMs, 2)} ms.
`;
}

function renderFigure(samples: readonly number[]): string {
    const { value, low, high } = estimate(samples);
    return `${formatNumber(value)} (${formatNumber(low)}–${formatNumber(high)})`;
}

function renderRatio({ of, to }: Ratio, series: readonly Series[], column: string): string {
    const samplesOf = ({ name }: LockAdapter): number[] =>
        series.find((row) => row.name === name)?.samples[column] ?? [];
    const ascending = to.toSorted((a, b) => median(samplesOf(a)) - median(samplesOf(b)));
    const best = ascending.at(COST_COLUMNS.has(column) ? 0 : -1);
    if (best === undefined) return '';
    const { value, low, high } = estimateRatio(samplesOf(of), samplesOf(best));
    const divisor = to.length === 1 ? '' : `<br>${best.name}`;
    return `**${formatRatio(value)}×** (${formatRatio(low)}–${formatRatio(high)})${divisor}`;
}

function formatRatio(ratio: number): string {
    return ratio >= 0.1 && ratio < 10 ? ratio.toFixed(2) : formatNumber(ratio, ratio < 1 ? 2 : 3);
}
