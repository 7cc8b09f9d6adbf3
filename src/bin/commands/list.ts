import type { LockInfo, RedisLock } from '../../index';
import { ExitCode } from '../exitCodes';
import { formatAge, formatHost, formatTraceId, hasWeights, shortIdOf } from '../format';
import { formatLabeledTable, print, printJson } from '../output';
import { describeTarget, type Target } from '../target';

const FOREIGN_LOCKS_NOTE =
    'Locks of other libraries, such as pip-services4-redis-node, look like data and are not listed.\n' +
    'Check a specific key with "redis-lock inspect KEY".';

/** Prints the held locks whose keys match a glob pattern, one row per holder, longest queues first. */
export async function list(
    lock: RedisLock,
    target: Target,
    pattern: string,
    options: { readonly json?: boolean },
): Promise<number> {
    const locks = (await lock.list(null, pattern)).sort((a, b) => b.waiters - a.waiters || a.key.localeCompare(b.key));
    if (options.json) printJson(locks);
    else if (locks.length > 0) print(`${formatLocks(locks)}\n\n${FOREIGN_LOCKS_NOTE}`);
    else print(`No locks match "${pattern}".\n\n${await describeTarget(target)}\n\n${FOREIGN_LOCKS_NOTE}`);
    return ExitCode.OK;
}

function formatLocks(locks: readonly LockInfo[]): string {
    const showsWeight = locks.some(({ holders }) => hasWeights(holders.filter((holder) => !holder.foreign)));
    const rows = locks.flatMap(({ key, holders, waiters }) =>
        holders
            .filter((holder) => !holder.foreign)
            .map((holder) => [
                key,
                String(waiters),
                formatAge(holder.acquiredAt),
                shortIdOf(holder),
                ...(showsWeight ? [String(holder.weight)] : []),
                formatHost(holder),
                formatTraceId(holder),
            ]),
    );
    const headers = ['KEY', 'WAITERS', 'HELD', 'HOLDER', ...(showsWeight ? ['WEIGHT'] : []), 'HOST', 'TRACE ID'];
    return formatLabeledTable([headers, ...rows]);
}
