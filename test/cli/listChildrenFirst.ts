/**
 * Preloaded into the CLI, so that /proc lists the highest pid first. The CLI also pauses after each SIGTERM, as it may
 * on a busy machine, so that its command can react before the next signal.
 */
import fs from 'node:fs';
import { blockEventLoop } from '../support/eventLoop';

const { readdirSync } = fs;
const kill = process.kill.bind(process);

Object.assign(fs, {
    readdirSync: (...args: Parameters<typeof readdirSync>) =>
        args[0] === '/proc'
            ? readdirSync('/proc')
                  .filter(Number)
                  .toSorted((a, b) => Number(b) - Number(a))
            : readdirSync(...args),
});

process.kill = (pid, signal) => {
    kill(pid, signal);
    if (signal === 'SIGTERM') blockEventLoop(100);
    return true;
};
