import { AUTO_PIPELINED, thisLock } from './adapters';
import type { ScenarioResult } from './measure';
import type { ScenarioName } from './scenarios';
import { estimate, formatNumber, type Estimate } from './statistics';
import { COLUMN, columnFor, isCost } from './workloads';

export const CHART_TITLE = 'Throughput and wait times of this lock and other Redis locks';

/** The background is transparent, so every colour is a mid-tone that is legible on both white and black. */
const TEXT_COLOR = '#7a818b';
const THIS_LOCK_COLOR = '#e8590c';
const OTHER_COLOR = '#2f8fdd';

const PANEL_WIDTH = 450;
const PANEL_HEIGHT = 180;
const LABEL_WIDTH = 235;
const MAX_BAR_LENGTH = 160;
const ROW_HEIGHT = 23;

interface Panel {
    readonly title: string;
    readonly unit: string;
    readonly scenario: ScenarioName;
    readonly column: string;
}

interface Bar extends Estimate {
    readonly name: string;
}

const GRANT_RATE = { unit: 'Grants per second; higher is better', column: COLUMN.grantRate };
const WAIT_UNIT = 'Milliseconds; lower is better';

/** In rows of two. */
const PANELS: readonly Panel[] = [
    { title: 'One contended key: throughput', scenario: 'contended', ...GRANT_RATE },
    { title: 'Two random keys of 20: throughput', scenario: 'transfers', ...GRANT_RATE },
    { title: 'One contended key: median wait', scenario: 'contended', unit: WAIT_UNIT, column: COLUMN.p50Wait },
    { title: 'One contended key: p99 wait', scenario: 'contended', unit: WAIT_UNIT, column: COLUMN.p99Wait },
    { title: 'Hot key, empty critical section: throughput', scenario: 'hotKey', ...GRANT_RATE },
    {
        title: 'Uncontended, 100 callers: throughput',
        scenario: 'uncontended',
        ...GRANT_RATE,
        column: columnFor(100, COLUMN.grantRate),
    },
];

/** Renders docs/benchmarks.svg. */
export function renderChart(results: ReadonlyMap<string, ScenarioResult>): string {
    const height = Math.ceil(PANELS.length / 2) * PANEL_HEIGHT + 20;
    const panels = PANELS.flatMap((panel, index) => [
        `<g transform="translate(${(index % 2) * PANEL_WIDTH} ${Math.floor(index / 2) * PANEL_HEIGHT})">`,
        ...drawPanel(panel, results.get(panel.scenario)?.series ?? []),
        '</g>',
    ]);
    return `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${2 * PANEL_WIDTH} ${height}" role="img" \
font-family="sans-serif" font-size="13" fill="${TEXT_COLOR}">
<title>${CHART_TITLE}</title>
${panels.join('\n')}
<text x="10" y="${height - 10}">Bars show the median round, and whiskers the quartiles. \
Each panel has its own linear scale from zero.</text>
</svg>
`;
}

function drawPanel({ title, unit, column }: Panel, series: ScenarioResult['series']): string[] {
    const bars = bestBarOfEachLock(series, column);
    const scale = MAX_BAR_LENGTH / Math.max(...bars.map(({ high }) => high));
    const lengthOf = (value: number): string => (value * scale).toFixed(2);
    return [
        `<text x="10" y="20" font-size="15" font-weight="bold">${title}</text>`,
        `<text x="10" y="38">${unit}</text>`,
        ...bars.flatMap(({ name, value, low, high }, row) => [
            `<g transform="translate(${LABEL_WIDTH} ${60 + row * ROW_HEIGHT})">`,
            `<text x="-8" y="4" text-anchor="end">${name}</text>`,
            `<rect y="-8" width="${lengthOf(value)}" height="16" \
fill="${name === thisLock.name ? THIS_LOCK_COLOR : OTHER_COLOR}" opacity="0.75"/>`,
            `<path d="M${lengthOf(low)} -4v8m0 -4H${lengthOf(high)}m0 -4v8" fill="none" stroke="${TEXT_COLOR}"/>`,
            `<text x="${lengthOf(high)}" dx="6" y="4">${formatNumber(value)}</text>`,
            '</g>',
        ]),
    ];
}

/** If a lock was measured with and without auto-pipelining, only its better figure gets a bar. */
function bestBarOfEachLock(series: ScenarioResult['series'], column: string): Bar[] {
    const bars = new Map<string, Bar>();
    for (const { name, samples } of series) {
        const bar = { name, ...estimate(samples[column] ?? []) };
        const lockName = name.replace(AUTO_PIPELINED, '');
        const other = bars.get(lockName);
        const isBetter = other === undefined || (isCost(column) ? bar.value < other.value : bar.value > other.value);
        if (isBetter) bars.set(lockName, bar);
    }
    return [...bars.values()];
}
