import { runChecks } from '../diagnostics/checks';
import type { Finding } from '../diagnostics/Finding';
import { observe } from '../diagnostics/observe';
import { ExitCode } from '../exitCodes';
import { formatTable, print, printJson } from '../output';
import type { Target } from '../target';

/** The columns before the details, with their gaps. */
const LABELS_WIDTH = 'warning  notifications  '.length;
const MIN_DETAILS_WIDTH = 40;

/**
 * Prints what works on a deployment and which guarantee it gives. Warnings do not affect the exit code.
 *
 * @param key a key that may be locked briefly
 */
export async function doctor(target: Target, key: string, options: { readonly json?: boolean }): Promise<number> {
    const findings = runChecks(await observe(target, key));
    if (options.json) printJson(findings);
    else print(formatTable([['STATUS', 'CHECK', 'DETAILS'], ...withoutRepeatedRemedies(findings).flatMap(toRows)]));
    return findings.some(({ status }) => status === 'error') ? ExitCode.FAILURE : ExitCode.OK;
}

/** Shortens a remedy that repeats the last one, because the primaries of a Cluster often need the same long remedy. */
function withoutRepeatedRemedies(findings: readonly Finding[]): Finding[] {
    return findings.map((finding, index) => {
        const previous = findings.slice(0, index).findLast(({ remedy }) => remedy !== undefined);
        const isRepeated = previous !== undefined && previous.remedy === finding.remedy;
        return isRepeated ? { ...finding, remedy: 'As above.' } : finding;
    });
}

function toRows({ status, check, message, remedy }: Finding): string[][] {
    const lines = [...wrap(message), ...(remedy === undefined ? [] : wrap(`Fix: ${remedy}`))];
    return lines.map((line, index) => (index === 0 ? [status, check, line] : ['', '', line]));
}

/**
 * Wraps text to the width of a terminal. In a pipe or a file, each message stays on one line, so that grep finds it.
 */
function wrap(text: string): string[] {
    if (!process.stdout.isTTY) return [text];
    const width = Math.max(MIN_DETAILS_WIDTH, process.stdout.columns - LABELS_WIDTH);
    return text.match(new RegExp(`\\S.{0,${width - 1}}(?=\\s|$)|\\S+`, 'g')) ?? [text];
}
