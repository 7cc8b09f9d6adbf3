import { createHash } from 'node:crypto';

/** A Lua script. Running it twice with the same keys and arguments must have the same effect as running it once. */
export interface Script {
    readonly text: string;
    /** The SHA-1 digest under which Redis caches the text. */
    readonly sha: string;
    /**
     * False if a second run gives a misleading reply. For example, a second release would report that the lock was not
     * held, because the first run has freed it. If this is false, the script is not resent when it may already have
     * run.
     *
     * @defaultValue true
     */
    readonly hasIdempotentReply?: boolean;
}

/** Creates a {@link Script} from its Lua source. */
export function defineScript(text: string, options: Pick<Script, 'hasIdempotentReply'> = {}): Script {
    return { text, sha: createHash('sha1').update(text).digest('hex'), ...options };
}
