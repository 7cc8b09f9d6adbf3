/*
 * Replaces `process.stderr` with a stream that writes directly to the file descriptor.
 *
 * If standard error is a pipe, the first access to the real `process.stderr` makes that pipe non-blocking for every
 * process that shares it. The writes of a job then fail whenever the pipe is full. Some dependencies, and Node.js
 * itself, make that access while they load, so this module must be imported before them.
 */
import { Writable } from 'node:stream';
import { STDERR, writeStderr } from './output';

// A module that NODE_OPTIONS preloads may have opened the real streams already, so make their pipes blocking again.
if (process.getActiveResourcesInfo().includes('PipeWrap')) {
    for (const real of [process.stdin, process.stdout, process.stderr]) {
        (real as { _handle?: { setBlocking?(isBlocking: boolean): void } })['_handle']?.setBlocking?.(true);
    }
}

const stream = new Writable({
    write(chunk: Buffer, _encoding, done) {
        writeStderr(chunk.toString());
        done();
    },
});
Object.defineProperty(process, 'stderr', { value: Object.assign(stream, { fd: STDERR }) });
