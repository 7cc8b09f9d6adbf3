import { Redis, type RedisOptions } from 'ioredis';

/**
 * While a server loads its data, the ready check of ioredis holds back all commands, so that none fails with LOADING.
 * By default, it sleeps for the time that the server estimates, up to 10 s, even if the load ends a moment later. A test
 * that restarts a server would then prolong the outage by that time.
 */
const LOADING_POLL_INTERVAL_MS = 20;

/** Creates a client with which the tests administer a server. Connection errors surface only in its commands. */
export function createAdminClient(options: Omit<RedisOptions, 'replyMapping'>): Redis {
    return new Redis({ ...options, maxLoadingRetryTime: LOADING_POLL_INTERVAL_MS }).on('error', () => undefined);
}
