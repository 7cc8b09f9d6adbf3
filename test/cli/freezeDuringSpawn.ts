/** Preloaded into the CLI, so that it freezes for longer than a TTL of 3 s just as it has started the command. */
import childProcess from 'node:child_process';
import { blockEventLoop } from '../support/eventLoop';

const { spawn } = childProcess;

Object.assign(childProcess, {
    spawn(...args: Parameters<typeof spawn>) {
        const child = spawn(...args);
        // The CLI starts its watchdog first, as `/bin/sh`.
        if (args[0] !== '/bin/sh') blockEventLoop(3100);
        return child;
    },
});
