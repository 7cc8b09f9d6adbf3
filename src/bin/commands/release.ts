import { isatty } from 'node:tty';
import { readConfiguration } from '../../config/Configuration';
import { validateKey } from '../../keys';
import { describeLock, forceRelease } from '../../lock/administration';
import type { LockHolder, LockInfo } from '../../lock/LockInfo';
import { parseHolderId } from '../../store/holderId';
import { forcedRelease, type LockStore, type StoredLock } from '../../store/LockStore';
import { isBlocked } from '../blockedKey';
import { ExitCode } from '../exitCodes';
import { formatDuration, formatForeignValues, formatHolders, shortIdOf } from '../format';
import { confirm, print, printUnmaskedMessage } from '../output';
import { describeTarget, type Target } from '../target';

const STDIN = 0;
const STILL_RUNNING_NOTE =
    'The holder may still be running while the next holder has the lock. Stop its process if you can.';

export interface ReleaseOptions {
    /** A short id from `list`, a holder id or an owner. */
    readonly holder?: string;
    readonly force?: boolean;
}

/** Force-releases a lock. A value that this library did not write is never printed, and deleted only with `force`. */
export async function release(store: LockStore, target: Target, key: string, options: ReleaseOptions): Promise<number> {
    validateKey(null, key);
    const before = await store.inspect(key);
    const info = describeLock(key, before);
    if (isBlocked(info)) return fail(`${adviseOnBlockedKey(info, target)} ${await describeTarget(target)}`);
    const { holders } = info;
    const ownHolders = holders.filter((holder) => !holder.foreign);
    // The nodes of a Redlock can have different values, so a key can have both kinds of holder, or several foreign ones.
    const foreignCount = holders.length - ownHolders.length;
    if (foreignCount > 0 && ownHolders.length === 0) {
        if (options.force) return deleteForeignLock(store, key, before);
        return fail(
            `Key "${key}" was not written by this library and may be application data. ` +
                "If you are sure that it is another library's lock, delete it with --force.",
        );
    }
    if (foreignCount > 0) print(`${formatForeignValues(foreignCount)}\n`);

    if (options.holder !== undefined) {
        const selected = ownHolders.filter((holder) =>
            [shortIdOf(holder), holder.holderId, holder.owner].includes(options.holder),
        );
        if (selected.length === 0) {
            const message = `Lock "${key}" is not held by that holder or owner.`;
            return fail(holders.length > 0 ? message : `${message} ${await describeTarget(target)}`);
        }
        await releaseHolders(store, key, selected);
        return ExitCode.OK;
    }
    if (ownHolders.length === 0) {
        print(`Lock "${key}" is not held.\n\n${await describeTarget(target)}`);
        return ExitCode.OK;
    }
    if (isatty(STDIN)) {
        print(`Lock "${key}" is held by:\n\n${formatHolders(ownHolders)}\n`);
        const question = 'A release does not stop the holder, so two holders may then run at once. Release it?';
        if (!(await confirm(question))) return fail('Nothing was released.');
    }
    // Release only the holders that were found above. A new holder that took over during the question keeps its lock.
    await releaseHolders(store, key, ownHolders);
    return failIfStillBlocked(key, valuesOf(before), await store.inspect(key));
}

/**
 * Tells the operator to wait if the key expires, and to delete the key if it never does. A key with a TTL could expire
 * before the operator deletes it, and the deletion would then hit the lock of its next holders.
 *
 * The advice to delete never shows the key without its prefix, because that name may belong to application data.
 */
function adviseOnBlockedKey({ key, expiresIn }: LockInfo, target: Target): string {
    const reason = 'It lists no holder, but its holders may still be working, so nothing was released.';
    if (expiresIn !== Infinity) {
        return `Lock "${key}" is blocked. ${reason} Wait until it expires in ${formatDuration(expiresIn)}.`;
    }
    const redisKey = readConfiguration(target.config).settings.key_prefix + key;
    return (
        `The lock is blocked, and never expires. ${reason} ` +
        `Once its holders have stopped, delete the Redis key ${JSON.stringify(redisKey)} on the primary.`
    );
}

async function releaseHolders(store: LockStore, key: string, holders: readonly LockHolder[]): Promise<void> {
    const released: LockHolder[] = [];
    for (const holder of holders) {
        if (await forceRelease(store, key, { holderId: holder.holderId })) released.push(holder);
    }
    if (released.length === 0) print(`Lock "${key}" was released in the meantime.`);
    else print(`Released lock "${key}" from:\n\n${formatHolders(released)}\n\n${STILL_RUNNING_NOTE}`);
}

async function deleteForeignLock(store: LockStore, key: string, before: StoredLock): Promise<number> {
    if (before.expiresIn === Infinity) {
        return fail(`Key "${key}" has no expiry, so it is probably data. If it is not, delete it with redis-cli.`);
    }
    const values = valuesOf(before).filter(isForeign);
    const releases = await Promise.all(values.map((value) => store.release(forcedRelease(key, value))));
    // A release deletes the key only if the key still has the value that `inspect` returned. `inspect` truncates a long
    // value, so a key with a long value is never deleted.
    const after = await store.inspect(key);
    // A waiter may have taken over since. It can even have the deleted value, because some locks always write the same.
    const deleted = values.filter((_, index) => releases[index]);
    const leftovers = valuesOf(before).filter((value) => !deleted.includes(value));
    const isUndeleted = (value: string): boolean => leftovers.includes(value) || deleted.length === 0;
    if (after.holderIds.filter(isForeign).some(isUndeleted)) {
        return fail(`Key "${key}" was not deleted: its value has changed, or is too large to be a lock.`);
    }
    print(`Deleted the foreign lock "${key}".\n\n${STILL_RUNNING_NOTE}`);
    return failIfStillBlocked(key, leftovers, after);
}

/**
 * Removing the holders of a Redlock can uncover a value that only some nodes have, and that blocks the key too. A
 * waiter that has taken over is no failure, so only the values from before the release count.
 */
function failIfStillBlocked(key: string, earlierValues: readonly string[], after: StoredLock): number {
    if (!earlierValues.some((value) => after.holderIds.includes(value))) return ExitCode.OK;
    return fail(`Key "${key}" is still held. Check its remaining holder with "inspect" before you release it again.`);
}

function valuesOf({ holderIds, minorityIds = [] }: StoredLock): string[] {
    return [...holderIds, ...minorityIds];
}

function isForeign(value: string): boolean {
    return parseHolderId(value) === undefined;
}

function fail(message: string): number {
    // Masking would take a part of a key such as `https://example.com/@alice` for a password, and name the wrong key.
    printUnmaskedMessage(message);
    return ExitCode.FAILURE;
}
