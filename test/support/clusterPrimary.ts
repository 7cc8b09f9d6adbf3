/* Runs the script that its argument names as a cluster worker, forwards SIGTERM to it, and exits with its code. */
import cluster from 'node:cluster';

cluster.setupPrimary({ exec: process.argv[2], args: [] });
const worker = cluster.fork();
process.on('SIGTERM', (signal) => worker.process.kill(signal));
worker.on('exit', (code: number | null) => process.exit(code ?? 1));
