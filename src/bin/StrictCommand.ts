import { Command, type ParseOptionsResult } from 'commander';
import { UsageError } from './exitCodes';

/**
 * A command that rejects the lines which the parser would misread. An unset shell variable or a missing `--` would
 * otherwise lock the wrong key, take a flag away from the job, or report success without having done anything.
 */
export class StrictCommand extends Command {
    override createCommand(name?: string): Command {
        return new StrictCommand(name);
    }

    override parseOptions(args: string[]): ParseOptionsResult {
        // The subcommand checks its own arguments.
        if (this.commands.some((command) => command.name() === args[0])) return super.parseOptions(args);

        const separator = args.includes('--') ? args.indexOf('--') : args.length;
        const ownArgs = args.slice(0, separator);
        this.#rejectFlagAsValue(ownArgs);
        const { operands, unknown } = super.parseOptions(ownArgs);
        const [unknownFlag] = unknown;
        // The key may also have been mistaken for the value of an unknown flag, which the parser reports later.
        const lacksKey = operands.length === 0 && unknownFlag === undefined;
        if (this.name() === 'run' && (lacksKey || operands.length > 1)) {
            throw new UsageError(
                'Expected one key, then "--", and then the command. A launcher such as "npm run" or Yarn 1 removes ' +
                    'the first "--", so give it another one before "run".',
            );
        }
        if (unknownFlag === '-h' && args.indexOf('-h') < args.length - 1) {
            throw new UsageError('-h asks for help, and takes no value. To select a host, use REDIS_URI or --uri.');
        }
        // Pass on only the first unknown flag. The parser would show the help if it found `-h` anywhere behind it.
        return { operands: [...operands, ...args.slice(separator + 1)], unknown: unknown.slice(0, 1) };
    }

    /** The parser takes any argument as the value of an option, even the next flag. */
    #rejectFlagAsValue(args: readonly string[]): void {
        for (const [index, arg] of args.entries()) {
            const option = this.options.find(({ long, required }) => required && long === arg);
            if (option && args[index + 1]?.startsWith('--')) this.error(`option '${option.flags}' argument missing`);
        }
    }
}
