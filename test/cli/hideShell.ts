/** Preloaded into the CLI, so that starting `/bin/sh` fails as it does in an image without a shell. */
import childProcess from 'node:child_process';

const { spawn } = childProcess;

Object.assign(childProcess, {
    spawn: (...[file, args, options]: Parameters<typeof spawn>) =>
        spawn(file === '/bin/sh' ? '/no/such/sh' : file, args, options),
});
