import type { Client } from './Client';
import type { Stage } from './Scenario';

/** Per second and client, averaged from the start of the fault to the end of the recovery. */
const MAX_MEAN_CONNECT_RATE = 20;

export interface Result {
    /** `SETUP` means that the fault could not be staged, so the run has no verdict on the clients. */
    readonly status: 'ok' | 'FAIL' | 'SETUP' | 'SKIP';
    readonly text: string;
    /** That of the slowest client, if all have recovered. */
    readonly recoveryMs?: number;
    readonly meanConnectRate?: number;
    readonly isOverloaded?: boolean;
}

/** Connection attempts per second and client. */
export interface ConnectRates {
    readonly mean: number;
    readonly duringFault: number;
    /** In the busiest second. */
    readonly peak: number;
}

export function seconds(ms: number): string {
    return `${(ms / 1000).toFixed(1)}s`;
}

export function judge({ clients, replacedAt }: Stage, rates: ConnectRates, maxFaultConnectRate = Infinity): Result {
    const haveRecovered = clients.every(({ verdict }) => verdict === 'recovered');
    const isStorm = rates.mean > MAX_MEAN_CONNECT_RATE || rates.duringFault > maxFaultConnectRate;
    const line = [
        describeVerdicts(clients),
        ...(replacedAt === undefined ? [] : [describeOverlap(clients, replacedAt)]),
        `slowest call ${seconds(Math.max(...clients.map(({ slowestCallMs }) => slowestCallMs)))}`,
        `connects/s ${rates.mean.toFixed(1)}, in fault ${rates.duringFault.toFixed(1)}, peak ${rates.peak.toFixed(0)}`,
        ...(isStorm ? ['STORM'] : []),
    ].join('; ');
    return {
        status: haveRecovered && !isStorm ? 'ok' : 'FAIL',
        text: [line, ...(process.env['VERBOSE'] ? clients.map(describeClient) : [])].join('\n        '),
        recoveryMs: haveRecovered ? slowestRecovery(clients) : undefined,
        meanConnectRate: rates.mean,
    };
}

export function summarize(results: readonly (Result & { readonly name: string })[]): string {
    const parts = [`${results.filter(({ status }) => status === 'ok').length} of ${results.length} scenarios hold`];
    const skipped = results.filter(({ status }) => status === 'SKIP').length;
    if (skipped > 0) parts.push(`${skipped} SKIPPED`);
    const overloaded = results.filter(({ isOverloaded }) => isOverloaded).length;
    if (overloaded > 0) parts.push(`${overloaded} OVERLOADED`);
    const recoveries = results.flatMap(({ recoveryMs }) => recoveryMs ?? []).sort((a, b) => a - b);
    const median = recoveries[Math.floor(recoveries.length / 2)];
    if (median !== undefined) parts.push(`median recovery ${seconds(median)}`);
    const highest = results
        .flatMap(({ name, meanConnectRate: rate }) => (rate === undefined ? [] : { name, rate }))
        .sort((a, b) => b.rate - a.rate)
        .slice(0, 2)
        .map(({ name, rate }) => `${rate.toFixed(1)} (${name})`);
    if (highest.length > 0) parts.push(`highest mean connects/s per client ${highest.join(', then ')}`);
    return parts.join('; ');
}

function slowestRecovery(clients: readonly Client[]): number {
    return Math.max(...clients.map(({ recoveryMs }) => recoveryMs ?? Infinity));
}

function describeVerdicts(clients: readonly Client[]): string {
    const verdicts = [...new Set(clients.map(({ verdict }) => verdict))].sort();
    const groups = verdicts.map((verdict) => {
        const group = clients.filter((client) => client.verdict === verdict);
        if (verdict === 'recovered') return `${group.length} recovered in ${seconds(slowestRecovery(group))}`;
        return `${group.length} ${verdict} (${[...new Set(group.map(({ activity }) => activity))].join('+')})`;
    });
    return groups.join(', ');
}

function describeOverlap(clients: readonly Client[], replacedAt: number): string {
    const lastGrantAt = Math.max(replacedAt, ...clients.flatMap(({ guardGrants }) => guardGrants));
    return `overlap ${seconds(lastGrantAt - replacedAt)}`;
}

function describeClient({ activity, verdict, guardGrants, errors }: Client): string {
    return `${activity} ${verdict}, ${guardGrants.length} guard grants, last error: ${errors.at(-1) ?? 'none'}`;
}
