import { spawn, spawnSync } from 'node:child_process';
import { availableParallelism } from 'node:os';

/** Spins until this process has exited, however it ends. */
const SPIN = `while kill -0 ${process.pid} 2>/dev/null; do i=0; while [ $i -lt 100000 ]; do i=$((i + 1)); done; done`;

/**
 * Keeps every CPU from sleeping until this process exits, with processes that yield to all others (Linux's SCHED_IDLE).
 *
 * A virtual CPU that sleeps between two requests must wait for the host to schedule it again. On a shared host, that
 * delay dominated the results: the same workload varied fivefold between runs.
 *
 * @returns false if the system does not support it
 */
export function keepCpusAwake(): boolean {
    if (spawnSync('chrt', ['--idle', '0', 'true']).status !== 0) return false;
    for (let cpu = 0; cpu < availableParallelism(); cpu++) {
        const spinner = spawn('chrt', ['--idle', '0', 'sh', '-c', SPIN], { stdio: 'ignore' });
        process.once('exit', () => spinner.kill());
    }
    return true;
}
