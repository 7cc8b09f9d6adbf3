/** Stands in for the part of the toolkit's rpc package that examples/shop uses. */
import { InvocationException } from 'pip-services4-commons-node';
import type { IContext, Parameters } from 'pip-services4-components-node';

type Action = (context: IContext, args: Parameters) => Promise<unknown>;

export class Command {
    readonly #name: string;
    readonly #action: Action;

    constructor(name: string, _schema: object, action: Action) {
        this.#name = name;
        this.#action = action;
    }

    getName(): string {
        return this.#name;
    }

    /** As in the real package, the toolkit's exceptions pass through, and any other error becomes `EXEC_FAILED`. */
    execute(context: IContext, args: Parameters): Promise<unknown> {
        return this.#action(context, args).catch((error: unknown) => {
            throw new InvocationException(undefined, 'EXEC_FAILED', String(error)).wrap(error);
        });
    }
}

export class CommandSet {
    readonly #commands: Command[] = [];

    addCommand(command: Command): void {
        this.#commands.push(command);
    }

    getCommands(): Command[] {
        return this.#commands;
    }
}
