import { createHash } from 'node:crypto';

/** A Lua script. Running it twice with the same keys and arguments must have the same effect as running it once. */
export interface Script {
    readonly text: string;
    /** The SHA-1 digest under which Redis caches the text. */
    readonly sha: string;
    /**
     * False if a second run gives a misleading reply, as a release does when the first run has already freed the lock.
     * Such a script is not resent when the outcome of a request is unknown.
     *
     * @defaultValue true
     */
    readonly hasIdempotentReply?: boolean;
}

/** Creates a {@link Script} from its Lua source. */
export function defineScript(text: string, options: Pick<Script, 'hasIdempotentReply'> = {}): Script {
    return { text, sha: createHash('sha1').update(text).digest('hex'), ...options };
}
