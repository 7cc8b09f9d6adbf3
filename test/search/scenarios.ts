/** What a caller asks for. */
export interface Mode {
    /** 1 if the lock is exclusive, Infinity if it is shared. */
    readonly permits: number;
    readonly weight: number;
}

/** The modes of the callers. They can arrive in any order. */
export type Mix = readonly Mode[];

/** What can happen besides tries, polls, handoffs, renewals, releases, giving up and the passing of time. */
export type Feature =
    /** A client crashes while one of its callers is queued, and PUBLISH no longer reaches a subscriber. */
    | 'crashes'
    /** PUBLISH counts no subscriber, as in a Cluster. */
    | 'undetectable liveness'
    | 'shared clients'
    /** Replies are lost, copies of requests arrive late, and releases are sent again. */
    | 'repeated requests'
    /** The server restarts once, empty or from a snapshot of any earlier moment, with a grace period. */
    | 'restart'
    /** An exclusive caller takes over the lock of an earlier one. The reply can be lost, and the transfer undone. */
    | 'resume'
    /** `lock.renew`, with the owner of the callers or with another one. */
    | 'renewal by owner'
    /** `inspect` and `forceRelease`. */
    | 'operator'
    /** Something else, such as a cache library, deletes the lock key at any step, and leaves the other keys. */
    | 'deleted lock key'
    /** With a limit of 1. */
    | 'maxWaiters'
    /** A caller can ask for a TTL that is shorter than a standby and a reservation. */
    | 'short TTLs'
    /** Time also stops in the last millisecond of a key, in which it exists with a TTL of 0. */
    | 'last millisecond'
    /** Leases last long enough for the queue to be swept, and to expire. */
    | 'sweeps'
    /** No handoffs, priority tickets, and renewals with all keys. */
    | 'Redlock node';

export interface Scenario {
    readonly features: readonly Feature[];
    /** The length of the schedules in `npm test`. */
    readonly shortDepth: number;
    /** Their length in `npm run search`. With Infinity, the search ends when it finds no new state. */
    readonly depth: number;
}

export const EXCLUSIVE: Mode = { permits: 1, weight: 1 };
export const SEMAPHORE: Mode = { permits: 2, weight: 1 };
export const SHARED: Mode = { permits: Infinity, weight: 1 };
export const ONE_OF_FOUR: Mode = { permits: 4, weight: 1 };
export const TWO_OF_FOUR: Mode = { permits: 4, weight: 2 };
export const THREE_OF_FOUR: Mode = { permits: 4, weight: 3 };

const MODES = [EXCLUSIVE, SEMAPHORE, SHARED];

/** Every combination of three modes. */
const MIXES: readonly Mix[] = MODES.flatMap((first, index) =>
    MODES.slice(index).flatMap((second) =>
        MODES.filter((third) => third.permits >= second.permits).map((third) => [first, second, third]),
    ),
);

const SCENARIOS: readonly Scenario[] = [
    { features: [], shortDepth: 6, depth: Infinity },
    { features: ['crashes', 'shared clients'], shortDepth: 4, depth: Infinity },
    { features: ['crashes', 'undetectable liveness'], shortDepth: 4, depth: Infinity },
    { features: ['resume', 'operator'], shortDepth: 5, depth: Infinity },
    { features: ['maxWaiters'], shortDepth: 5, depth: Infinity },
    { features: ['short TTLs'], shortDepth: 4, depth: Infinity },
    { features: ['sweeps'], shortDepth: 4, depth: 14 },
    { features: ['Redlock node'], shortDepth: 4, depth: Infinity },
    { features: ['last millisecond'], shortDepth: 4, depth: 9 },
    { features: ['repeated requests'], shortDepth: 4, depth: 7 },
    { features: ['restart', 'resume'], shortDepth: 4, depth: 11 },
    { features: ['renewal by owner', 'resume', 'last millisecond'], shortDepth: 3, depth: 6 },
    { features: ['deleted lock key'], shortDepth: 4, depth: 10 },
    {
        features: [
            'crashes',
            'shared clients',
            'repeated requests',
            'restart',
            'resume',
            'renewal by owner',
            'operator',
            'maxWaiters',
            'deleted lock key',
        ],
        shortDepth: 3,
        depth: 4,
    },
];

/**
 * In the first mix, a heavy waiter can hold up a light one that would fit. In the second, two holders add to the total
 * of extra permits, and the key changes between a semaphore and an exclusive lock.
 */
const WEIGHTED_MIXES: readonly Mix[] = [
    [ONE_OF_FOUR, TWO_OF_FOUR, THREE_OF_FOUR],
    [EXCLUSIVE, TWO_OF_FOUR, TWO_OF_FOUR],
];

/** Only the features that add or remove holders in a way of their own, so that the search stays short. */
const WEIGHTED_SCENARIOS: readonly Scenario[] = [
    { features: ['operator'], shortDepth: 4, depth: Infinity },
    { features: ['crashes'], shortDepth: 4, depth: 8 },
    { features: ['last millisecond'], shortDepth: 3, depth: 6 },
    { features: ['repeated requests'], shortDepth: 3, depth: 5 },
    { features: ['restart'], shortDepth: 3, depth: 7 },
    { features: ['deleted lock key'], shortDepth: 3, depth: 7 },
];

/** The search runs each scenario of a group with each of the group's mixes. */
export const GROUPS = [
    { name: 'without weights', mixes: MIXES, scenarios: SCENARIOS },
    { name: 'with weights', mixes: WEIGHTED_MIXES, scenarios: WEIGHTED_SCENARIOS },
] as const;

export function describeMix(mix: Mix): string {
    return mix.map(describeMode).join(', ');
}

function describeMode({ permits, weight }: Mode): string {
    if (permits === 1) return 'exclusive';
    return permits === Infinity ? 'shared' : `${weight} of ${permits} permits`;
}
