import { availableParallelism } from 'node:os';
import { TTL_MS } from './adapters';
import { CHART_TITLE } from './chart';
import type { ScenarioResult, Series } from './measure';
import { PEER_POLL_INTERVAL_MS } from './peers';
import { formatNumber, median, quantile } from './statistics';

interface Environment {
    /** The version of each piece of measured software, by name. */
    readonly versions: Record<string, string>;
    readonly areCpusKeptAwake: boolean;
}

const CPUS_KEPT_AWAKE = `- A process with idle priority keeps each CPU awake. On a virtual machine, waking a CPU can take \
longer than a request, and varies with the load on the host. \`npm run bench -- --allow-idle\` turns this off.
`;

/** Renders docs/benchmarks.md. */
export function renderReport(sections: readonly string[], { versions, areCpusKeptAwake }: Environment): string {
    const software = Object.entries(versions).map(([name, version]) => `${name} ${version}`);
    return `# Benchmarks

![${CHART_TITLE}](benchmarks.svg)

\`npm run bench\` generates this page. Absolute figures depend on the machine, so run it on yours before you plan \
capacity. A figure in parentheses is the ratio to the first row of its table.

${sections.join('\n')}
## Method

- The machine has ${availableParallelism()} cores and runs both the callers and Redis, without persistence. Versions: \
${software.join(', ')}.
${areCpusKeptAwake ? CPUS_KEPT_AWAKE : ''}- All callers run in one process. Under contention they are spread over four clients, each with its own connections.
- After a warm-up, the libraries take turns in short rounds. Each figure is the median of the rounds. A ratio in \
parentheses compares a library with the first row of its table, round by round, so it can differ from the ratio of the \
two medians.
- Variation is the interquartile range of a figure across the rounds (the full range if there are only three), relative \
to its median. Treat smaller differences as noise.
- Every lock has a TTL of ${TTL_MS / 1000} s. The other libraries poll a contended key every ${PEER_POLL_INTERVAL_MS} \
ms, which is the shortest of their defaults. A longer interval sends fewer commands, but leaves a released lock idle for \
longer.
- The simulated network is a local TCP proxy that delays traffic in both directions.
- Commands per grant are those that the clients send, so a script counts as one. Redis CPU time includes the work that \
scripts do.
`;
}

export function renderSection({ scenario, roundTripMs, series }: ScenarioResult): string {
    const [baseline] = series;
    const columns = Object.keys(baseline?.samples ?? {});
    const rows = [
        ['', ...columns],
        ['---', ...columns.map(() => '--:')],
        ...series.map((row) => [row.name, ...columns.map((column) => renderCell(row, baseline ?? row, column))]),
    ];
    const variations = series.flatMap(({ samples }) => Object.values(samples).map(variationPercent));
    return `## ${scenario.title}

${scenario.description}

${scenario.legend}

${renderTable(rows)}

Round trip to Redis: ${formatNumber(roundTripMs, 2)} ms. ${scenario.rounds} rounds of ${scenario.roundMs / 1000} s each. \
Variation: typically ${Math.round(median(variations))}%, at most ${Math.round(Math.max(...variations))}%.
`;
}

function renderTable(rows: readonly (readonly string[])[]): string {
    return rows.map((cells) => `| ${cells.join(' | ')} |`).join('\n');
}

function renderCell(series: Series, baseline: Series, column: string): string {
    const samples = series.samples[column] ?? [];
    const figure = formatNumber(median(samples));
    if (series === baseline || column.endsWith('(%)')) return figure;
    const ratios = samples.map((sample, round) => sample / (baseline.samples[column]?.[round] ?? NaN));
    return `${figure} (${formatNumber(median(ratios), 2)}×)`;
}

function variationPercent(samples: readonly number[]): number {
    return (100 * (quantile(samples, 0.75) - quantile(samples, 0.25))) / (median(samples) || 1);
}
