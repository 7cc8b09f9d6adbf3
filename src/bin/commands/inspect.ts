import type { LockInfo, RedisLock } from '../../index';
import { ExitCode } from '../exitCodes';
import { EMPTY_CELL, formatExpiry, HOLDER_HEADERS, holderCells } from '../format';
import { formatTable, print, printJson } from '../output';

const RENEWAL_NOTE =
    'A running holder usually renews its lock, so the expiry does not predict when it will be released.';
const FOREIGN_NOTE =
    'This library did not write the value of this key, so it is not shown.\n' +
    'It is either a lock of another library or application data.';

/** Prints the state of one key, including a holder that `list` cannot see. */
export async function inspect(lock: RedisLock, key: string, options: { readonly json?: boolean }): Promise<number> {
    const info = await lock.inspect(null, key);
    if (options.json) printJson(info);
    else print(formatLock(info));
    return ExitCode.OK;
}

function formatLock({ key, holders, waiters, expiresIn }: LockInfo): string {
    const summarize = (state: string, expiry: string): string =>
        formatTable([
            ['Key:', key],
            ['State:', state],
            ['Expires:', expiry],
            ['Waiters:', String(waiters)],
        ]);
    if (holders.length === 0) return summarize('free', EMPTY_CELL);

    const rows = holders.flatMap((holder) =>
        holder.foreign ? [] : [[...holderCells(holder), holder.owner || EMPTY_CELL, holder.holderId]],
    );
    const expiry = formatExpiry(expiresIn);
    if (rows.length === 0) return [summarize('held by a foreign holder', expiry), FOREIGN_NOTE].join('\n\n');
    const table = formatTable([[...HOLDER_HEADERS, 'OWNER', 'HOLDER ID'], ...rows]);
    return [summarize('held', expiry), table, RENEWAL_NOTE].join('\n\n');
}
