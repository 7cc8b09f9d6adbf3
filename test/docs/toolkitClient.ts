import { waitAtMost } from '../../src/util/time';

/** The default of the toolkit's HTTP clients. */
const TIMEOUT_MS = 10_000;

/** Waits for a reply as the toolkit's HTTP client does. After it has given up, the service goes on with the request. */
export async function replyOrGiveUp<T extends object | string>(reply: Promise<T>): Promise<T | 'gave up'> {
    return (await waitAtMost(reply, TIMEOUT_MS)) ?? 'gave up';
}
