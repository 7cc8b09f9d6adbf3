/**
 * Preloaded into the CLI, so that its command can fork after the CLI has searched for processes, and before it signals
 * them. The CLI fills `FORK_FILE`, and waits until the new process has emptied that file.
 */
import { statSync, writeFileSync } from 'node:fs';
import { blockEventLoop } from '../support/eventLoop';

const file = process.env['FORK_FILE'] ?? '';
const kill = process.kill.bind(process);

process.kill = (pid, signal) => {
    if (signal === 'SIGTERM') {
        process.kill = kill;
        writeFileSync(file, 'fork');
        while (statSync(file).size > 0) blockEventLoop(10);
    }
    return kill(pid, signal);
};
