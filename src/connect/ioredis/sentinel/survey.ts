/* Finds out what each Sentinel says, for `redis-lock doctor`. The answers play no part in the choice of the primary. */
import { formatAddress } from '../../../config/Endpoint';
import { isSameLocation } from './primaryPolicy';
import type { Location, Peer } from './primaryPolicy';
import { outcomeOf } from './Sentinel';
import type { SettledOutcome } from './Sentinel';
import type { SentinelConnection } from './SentinelConnection';

export type SentinelOutcome = SettledOutcome & { readonly location: Location };

/**
 * Asks the seeds, and then the other Sentinels that they list. A peer that is listed as down is reported without being
 * asked, because its address may have passed to a stranger, who must not get the password. Never rejects.
 */
export async function survey(
    seeds: readonly Location[],
    connect: (sentinel: Location) => SentinelConnection,
): Promise<SentinelOutcome[]> {
    const ask = async (location: Location): Promise<SentinelOutcome> => {
        const connection = connect(location);
        const outcome = await outcomeOf(connection);
        connection.close();
        return { ...outcome, location };
    };
    const ofSeeds = await Promise.all(seeds.map(ask));
    const answers = ofSeeds.flatMap((outcome) => (outcome.status === 'answered' ? [outcome.answer] : []));
    const isSeed = (peer: Peer): boolean =>
        answers.some(({ id }) => id === peer.id) || seeds.some((seed) => isSameLocation(seed, peer.location));
    const others = answers.flatMap(({ peers }) => peers).filter((peer) => !isSeed(peer));
    const locations = new Map(others.map(({ location }) => [formatAddress(location), location]));
    const askIfUp = async (location: Location): Promise<SentinelOutcome> =>
        others.some((peer) => peer.isConnected && isSameLocation(peer.location, location))
            ? ask(location)
            : { status: 'failed', error: new Error('another Sentinel lists it as down'), location };
    return [...ofSeeds, ...(await Promise.all([...locations.values()].map(askIfUp)))];
}
