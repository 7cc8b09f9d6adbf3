/** Preloaded into the CLI, so that `/bin/sh` acts as a link to `SYSTEM_SHELL`, which may be missing. */
import childProcess from 'node:child_process';

const shell = process.env['SYSTEM_SHELL'] ?? '';
const { spawn } = childProcess;

Object.assign(childProcess, {
    spawn: (...[file, args, options]: Parameters<typeof spawn>) =>
        spawn(file === '/bin/sh' ? shell : file, args, { ...options, argv0: file }),
});
