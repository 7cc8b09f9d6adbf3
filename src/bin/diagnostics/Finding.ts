/** What a check concludes. */
export interface Verdict {
    /**
     * `error` means that locks fail, or can be lost in normal operation. `warning` means that they work, with a
     * weakness.
     */
    readonly status: 'ok' | 'warning' | 'error';
    readonly message: string;
    readonly remedy?: string;
}

/** One entry in the report of `redis-lock doctor`. */
export interface Finding extends Verdict {
    /** The name of the check. It is stable, so scripts can select by it. */
    readonly check: string;
}

export function ok(message: string): Verdict {
    return { status: 'ok', message };
}

export function warning(message: string, remedy?: string): Verdict {
    return { status: 'warning', message, remedy };
}

export function error(message: string, remedy?: string): Verdict {
    return { status: 'error', message, remedy };
}
