import { runScript, type Call, type Reply } from '../simulation/lua';

/** What a script does next, by the reply that it has just received. */
type Branches = Map<string | number | null, Action>;
type Action = { readonly command: Parameters<Call>; readonly next: Branches } | { readonly reply: Reply };

/**
 * A script whose runs are recorded as a decision tree. What it does depends only on its arguments and on the replies to
 * its commands, so the interpreter is needed only for a new sequence of replies: in fewer than one run of four.
 */
export class MemoizedScript {
    readonly #source: string;
    readonly #roots: Branches = new Map();

    constructor(source: string) {
        this.#source = source;
    }

    run(call: Call, keys: readonly string[], args: string[]): Reply {
        let branches = this.#roots;
        let branch = branchOf([...keys, ...args]);
        const replies: Reply[] = [];
        const follow = (command: Parameters<Call>, next: Branches): Reply => {
            const reply = call(...command);
            branches = next;
            branch = branchOf(reply);
            return reply;
        };
        for (let action; (action = branches.get(branch)) !== undefined;) {
            if ('reply' in action) return action.reply;
            replies.push(follow(action.command, action.next));
        }
        // The commands so far have been executed, so the interpreter only receives their replies.
        const record: Call = (...command) => {
            if (replies.length > 0) return replies.shift() ?? null;
            const next: Branches = new Map();
            branches.set(branch, { command, next });
            return follow(command, next);
        };
        const reply = runScript(record, this.#source, [...keys], args);
        branches.set(branch, { reply });
        return reply;
    }
}

/** A command replies either with lists or never, and no item contains a line break. */
function branchOf(reply: Reply): string | number | null {
    return Array.isArray(reply) ? reply.join('\n') : reply;
}
