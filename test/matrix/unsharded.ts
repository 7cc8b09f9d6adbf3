/** The clients of the topologies other than Cluster. */
import { Client, type Activity, type ClientOptions } from './Client';
import { CONTROL_INDEX, TAGS } from './keys';

/** All keys are on the same servers, so one hash tag is enough. */
export const [TAG] = TAGS;

/** For a fault after which no new client can be expected to find the right servers. */
export const OLD_CLIENTS: readonly Activity[] = ['busy', 'busy', 'holder', 'subscribed', 'idle', 'unused'];

export interface UnshardedOptions extends ClientOptions {
    /** One for each client. The default is `OLD_CLIENTS` and two new ones. */
    readonly activities?: readonly Activity[];
    /** Set this if the fault can outlast the TTL, or loses the data. */
    readonly mayLoseLease?: boolean;
}

export function createClients(seeds: readonly string[], options: UnshardedOptions): Client[] {
    // The long `retry_timeout` keeps a waiter without a subscription from getting its lock by polling.
    const lockOptions = { retry_timeout: 60_000, ...options.lockOptions };
    const activities: readonly Activity[] = options.activities ?? [...OLD_CLIENTS, 'new', 'new'];
    return activities.map((activity, index) => new Client(index, activity, seeds, [TAG], { ...options, lockOptions }));
}

export function createControl(hosts: readonly string[], options: ClientOptions = {}): Client {
    return new Client(CONTROL_INDEX, 'idle', hosts, [TAG], options);
}
