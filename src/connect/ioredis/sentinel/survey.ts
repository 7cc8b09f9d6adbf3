/* Finds out what each Sentinel says, for `redis-lock doctor`. The answers play no part in the choice of the primary. */
import { formatAddress, type HostPort } from '../../../config/Endpoint';
import { isSameHostPort, type Peer } from './primaryPolicy';
import { outcomeOf, type SettledOutcome } from './Sentinel';
import type { SentinelConnection } from './SentinelConnection';

export type SentinelOutcome = SettledOutcome & { readonly hostPort: HostPort };

/**
 * Asks the seeds, and then the other Sentinels that they list. A peer that is listed as down is reported without being
 * asked, because its address may have passed to a stranger, who must not get the password. Never rejects.
 */
export async function survey(
    seeds: readonly HostPort[],
    connect: (sentinel: HostPort) => SentinelConnection,
): Promise<SentinelOutcome[]> {
    const ask = async (hostPort: HostPort): Promise<SentinelOutcome> => {
        const connection = connect(hostPort);
        const outcome = await outcomeOf(connection);
        connection.close();
        return { ...outcome, hostPort };
    };
    const ofSeeds = await Promise.all(seeds.map(ask));
    const answers = ofSeeds.flatMap((outcome) => (outcome.status === 'answered' ? [outcome.answer] : []));
    const isSeed = (peer: Peer): boolean =>
        answers.some(({ id }) => id === peer.id) || seeds.some((seed) => isSameHostPort(seed, peer.hostPort));
    const others = answers.flatMap(({ peers }) => peers).filter((peer) => !isSeed(peer));
    const peersByAddress = new Map(others.map(({ hostPort }) => [formatAddress(hostPort), hostPort]));
    const askIfUp = async (hostPort: HostPort): Promise<SentinelOutcome> =>
        others.some((peer) => peer.isConnected && isSameHostPort(peer.hostPort, hostPort))
            ? ask(hostPort)
            : { status: 'failed', error: new Error('another Sentinel lists it as down'), hostPort };
    return [...ofSeeds, ...(await Promise.all([...peersByAddress.values()].map(askIfUp)))];
}
