import { closeSync, writeFileSync } from 'node:fs';
import { createInterface } from 'node:readline';

export const STDERR = 2;
const COLUMN_GAP = '  ';
const TERMINAL_WIDTH = 100;

/** Prints a result to standard output. */
export function print(text: string): void {
    // The reader may close the pipe early, as `head` does.
    process.stdout.on('error', () => undefined);
    process.stdout.write(`${text.split('\n').map(escapeControls).join('\n')}\n`);
}

export function printJson(value: unknown): void {
    print(JSON.stringify(value, null, 2));
}

/**
 * Prints one line to standard error, and masks the credentials of any URI in it. A password may contain any character,
 * so everything that could be part of the password is masked.
 */
export function printMessage(message: string): void {
    const redacted = message.replace(/(password=).*/is, '$1***').replace(/\/\/(?!user:password@host).*@/s, '//***@');
    printUnmaskedMessage(redacted);
}

/** Prints one line to standard error. Use it only for a message that cannot contain the URI of a connection. */
export function printUnmaskedMessage(message: string): void {
    writeStderr(`redis-lock: ${escapeControls(message)}\n`);
}

/** Asks a question on standard error. Anything but a yes, including the end of the input, is a no. */
export async function confirm(question: string): Promise<boolean> {
    writeStderr(`${question} [y/N] `);
    const lines = createInterface({ input: process.stdin });
    const answer = await lines[Symbol.asyncIterator]().next();
    lines.close();
    return answer.done !== true && /^y(es)?$/i.test(answer.value.trim());
}

/**
 * Writes directly to the file descriptor. `replaceStderr.ts` explains why.
 */
export function writeStderr(text: string): void {
    try {
        writeFileSync(STDERR, text);
    } catch {
        // Standard error is closed, so there is nowhere to report this.
    }
}

/**
 * Keeps Node.js from resetting the standard streams when it exits. It would restore the modes that they had at its
 * start, although another process may have changed them since, for example to hide a password. Node.js 20 also aborts
 * if the terminal is gone. Node.js skips a stream that is closed.
 *
 * Do not call this after {@link print}, which makes a pipe non-blocking and relies on that reset.
 */
export function closeStandardStreamsAtExit(): void {
    process.on('exit', () => {
        for (const descriptor of [0, 1, 2]) {
            try {
                closeSync(descriptor);
            } catch {
                // A network file system can report an earlier write error here, which must not change the exit code.
            }
        }
    });
}

/** Aligns rows in columns. */
export function formatTable(rows: readonly (readonly string[])[]): string {
    const escaped = rows.map((row) => row.map(escapeControls));
    const widths: number[] = [];
    for (const row of escaped) {
        for (const [column, cell] of row.entries()) widths[column] = Math.max(widths[column] ?? 0, cell.length);
    }
    const lines = escaped.map((row) => row.map((cell, column) => cell.padEnd(widths[column] ?? 0)).join(COLUMN_GAP));
    return lines.map((line) => line.trimEnd()).join('\n');
}

/** Like {@link formatTable}, but a first cell that would make the table too wide gets a line of its own. */
export function formatLabeledTable(rows: readonly (readonly string[])[]): string {
    const labels = rows.map(([label = '']) => escapeControls(label));
    const lines = formatTable(rows.map((row) => row.slice(1))).split('\n');
    const room = TERMINAL_WIDTH - COLUMN_GAP.length - longest(lines);
    const width = longest(labels.filter((label, row) => row === 0 || label.length <= room));
    const cells = labels.map((label) =>
        label.length > width ? `${label}\n${' '.repeat(width)}` : label.padEnd(width),
    );
    return lines.map((line, row) => `${cells[row]}${COLUMN_GAP}${line}`).join('\n');
}

function longest(texts: readonly string[]): number {
    return texts.reduce((length, text) => Math.max(length, text.length), 0);
}

/**
 * Replaces control characters with `\uXXXX` escapes. Keys and trace ids are untrusted, and a control character in one
 * of them could manipulate the terminal. JSON has the same escape syntax, so JSON output stays valid.
 */
function escapeControls(text: string): string {
    return text.replace(/\p{Cc}/gu, (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`);
}
