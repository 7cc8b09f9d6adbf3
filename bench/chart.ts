import { rawClient, thisLock } from './adapters';
import type { ScenarioResult, Series } from './measure';
import { redisSemaphore, redlock } from './peers';
import { formatNumber, median } from './statistics';
import { COLUMN } from './workloads';

/** The background is transparent, so every colour is a mid-tone that is legible on both white and black. */
const TEXT_COLOR = '#7a818b';
const COLORS = new Map([
    [thisLock.name, '#e8590c'],
    [redisSemaphore.name, '#2f8fdd'],
    [redlock.name, '#1f9e89'],
    [rawClient.name, TEXT_COLOR],
]);

const PLOT_TOP = 100;
const PLOT_HEIGHT = 220;
const MAX_GRID_INTERVALS = 5;

/** Keeps a very small value from looking like a missing one. */
const MIN_BAR_HEIGHT = 2;

interface Panel {
    readonly title: string;
    readonly subtitle: string;
    readonly xLabel: string;
    readonly yLabel: string;
    readonly left: number;
    readonly width: number;
    readonly series: readonly Series[];
    /** The columns to plot, each with its label on the x axis. */
    readonly ticks: readonly (readonly [column: string, label: string])[];
    readonly draw: (lines: readonly Line[], slotWidth: number) => string[];
}

/** One series in the coordinates of its panel. */
interface Line {
    readonly name: string;
    readonly points: readonly { readonly x: number; readonly y: number }[];
}

/** Renders docs/benchmarks.svg. */
export function renderChart(contended: ScenarioResult, uncontended: ScenarioResult): string {
    const panels: Panel[] = [
        {
            title: 'Contended: wait time',
            subtitle: '50 callers, 5 ms of work; lower is better',
            xLabel: 'Percentile',
            yLabel: 'Wait for the lock (ms)',
            left: 76,
            width: 220,
            series: contended.series,
            ticks: [
                [COLUMN.p50Wait, 'p50'],
                [COLUMN.p99Wait, 'p99'],
                [COLUMN.maxWait, 'max'],
            ],
            draw: drawBars,
        },
        {
            title: 'Contended: throughput',
            subtitle: 'Same run; higher is better',
            xLabel: 'Library (see legend)',
            yLabel: 'Grants per second',
            left: 394,
            width: 120,
            series: contended.series,
            ticks: [[COLUMN.grantRate, '']],
            draw: drawBars,
        },
        {
            title: 'Uncontended: throughput',
            subtitle: 'Loopback, no work; higher is better',
            xLabel: 'Concurrent callers',
            yLabel: 'Locks per second',
            left: 640,
            width: 240,
            series: uncontended.series.filter(({ name }) => COLORS.has(name)),
            ticks: Object.keys(uncontended.series[0]?.samples ?? {}).map((column) => [
                column,
                formatNumber(parseInt(column)),
            ]),
            draw: drawLines,
        },
    ];
    return `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 900 374" role="img" font-family="sans-serif" \
font-size="13" fill="${TEXT_COLOR}">
<title>Wait times and throughput of this lock and three other Redis lock libraries</title>
${[...drawLegend(), ...panels.flatMap(drawPanel)].join('\n')}
</svg>
`;
}

function drawLegend(): string[] {
    return [...COLORS].map(([name, color], index) => {
        const x = 50 + index * 170;
        return `<rect x="${x}" y="10" width="14" height="14" fill="${color}"/><text x="${x + 20}" y="22">${name}</text>`;
    });
}

function drawPanel({ title, subtitle, xLabel, yLabel, left, width, series, ticks, draw }: Panel): string[] {
    const valuesOf = ({ samples }: Series): number[] => ticks.map(([column]) => median(samples[column] ?? []));
    const gridValues = gridUpTo(Math.max(...series.flatMap(valuesOf)));
    const slotWidth = width / ticks.length;
    const xOf = (index: number): number => Math.round((index + 0.5) * slotWidth);
    const yOf = (value: number): number => Math.round(PLOT_HEIGHT * (1 - value / Math.max(...gridValues)));
    const lines = series.map((row) => ({
        name: row.name,
        points: valuesOf(row).map((value, index) => ({ x: xOf(index), y: yOf(value) })),
    }));
    const yLabelX = -22 - 7 * formatNumber(Math.max(...gridValues)).length;
    return [
        `<g transform="translate(${left} ${PLOT_TOP})" text-anchor="middle">`,
        `<text x="${width / 2 - 20}" y="-40" font-size="15" font-weight="bold">${title}</text>`,
        `<text x="${width / 2 - 20}" y="-21">${subtitle}</text>`,
        `<text transform="translate(${yLabelX} ${PLOT_HEIGHT / 2}) rotate(-90)">${yLabel}</text>`,
        `<text x="${width / 2}" y="${PLOT_HEIGHT + 44}">${xLabel}</text>`,
        ...gridValues.map(
            (value) =>
                `<path d="M0 ${yOf(value)}h${width}" stroke="${TEXT_COLOR}" opacity="${value === 0 ? 1 : 0.3}"/>` +
                `<text x="-8" y="${yOf(value) + 4}" text-anchor="end">${formatNumber(value)}</text>`,
        ),
        ...ticks.map(([, label], index) => `<text x="${xOf(index)}" y="${PLOT_HEIGHT + 20}">${label}</text>`),
        ...draw(lines, slotWidth),
        '</g>',
    ];
}

function drawBars(lines: readonly Line[], slotWidth: number): string[] {
    const barWidth = Math.floor(slotWidth / (lines.length + 1));
    return lines.flatMap(({ name, points }, index) =>
        points.map(({ x, y }) => {
            const barLeft = x + (index - lines.length / 2) * barWidth;
            const height = Math.max(PLOT_HEIGHT - y, MIN_BAR_HEIGHT);
            const size = `width="${barWidth - 2}" height="${height}"`;
            return `<rect x="${barLeft}" y="${PLOT_HEIGHT - height}" ${size} fill="${COLORS.get(name)}"/>`;
        }),
    );
}

/** Draws in reverse order, so that the first series end up on top. */
function drawLines(lines: readonly Line[]): string[] {
    return lines.toReversed().map(({ name, points }) => {
        const path = points.map(({ x, y }) => `${x} ${y}`).join('L');
        const dashes = name === rawClient.name ? ' stroke-dasharray="5 4"' : '';
        const width = name === thisLock.name ? 4 : 2;
        return `<path d="M${path}" fill="none" stroke="${COLORS.get(name)}" stroke-width="${width}"${dashes}/>`;
    });
}

/** Round values from zero up to at least `max`. */
function gridUpTo(max: number): number[] {
    const minStep = max / MAX_GRID_INTERVALS;
    const magnitude = 10 ** Math.floor(Math.log10(minStep));
    const step = magnitude * ([1, 2, 5].find((factor) => factor * magnitude >= minStep) ?? 10);
    return Array.from({ length: Math.ceil(max / step) + 1 }, (_, index) => index * step);
}
