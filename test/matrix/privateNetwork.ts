/** Lost packets and host names, for a scenario that runs in network and mount namespaces of its own. */
import assert from 'node:assert';
import { execFileSync, spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { inPrivateNetwork, isInPrivateNetwork } from '../chaos/namespaces';
import { waitForGreeting, type Host } from './network';
import { all } from './steps';

/** Packets are dropped when they arrive, because the sender would notice a drop on their way out. */
const FIREWALL = `table ip matrix {
    set silent { type ipv4_addr; }
    set cut { type ipv4_addr . ipv4_addr; }
    chain input {
        type filter hook input priority 0
        ip saddr @silent drop
        ip daddr @silent drop
        ip saddr . ip daddr @cut drop
        ip daddr . ip saddr @cut drop
    }
}`;
/** Each private network has its own /run. */
const HOSTS_FILE = '/run/hosts';
const HOSTS_FILE_BYTES = 1024;

const silentHosts = new Set<string>();
const hostsFileEntries = new Map<string, string[]>();

/** Returns why this machine does not allow a private network with a firewall, or undefined if it does. */
export function findPrivateNetworkObstacle(): string | undefined {
    const [command, ...args] = inPrivateNetwork(['nft', FIREWALL]);
    const { error, status, stderr } = spawnSync(command, args);
    return status === 0 ? undefined : (error?.message ?? String(stderr).trim());
}

export function preparePrivateNetwork(): void {
    nft(FIREWALL);
    writeFileSync(HOSTS_FILE, '');
    execFileSync('mount', ['--bind', HOSTS_FILE, '/etc/hosts']);
}

/** Makes a host name resolve to the present addresses of these hosts, and returns the name. */
export function pointName(name: string, targets: readonly Host[]): string {
    const entries = targets.map(({ host }) => `${host} ${name}\n`);
    hostsFileEntries.set(name, entries);
    // The file is overwritten without being truncated, so that a concurrent lookup never finds it empty.
    const text = [...hostsFileEntries.values()].flat().join('').padEnd(HOSTS_FILE_BYTES, '\n');
    writeFileSync(HOSTS_FILE, text, { flag: 'r+' });
    return name;
}

/** Loses all packets to and from a host. */
export async function silence({ host }: Host): Promise<void> {
    silentHosts.add(host);
    nft(`add element ip matrix silent { ${host} }`);
    await waitForGreeting({ host }, 'silence');
}

export function endSilence({ host }: Host): void {
    if (silentHosts.delete(host)) nft(`delete element ip matrix silent { ${host} }`);
}

/** Loses all packets between the two sides. The harness still reaches both. */
export async function partition(side: readonly Host[], otherSide: readonly Host[]): Promise<void> {
    const links = side.flatMap((from) => otherSide.map((to) => ({ from, to })));
    nft(`add element ip matrix cut { ${links.map(({ from, to }) => `${from.host} . ${to.host}`).join(', ')} }`);
    await all(links, ({ from, to }) => waitForGreeting(to, 'silence', from));
}

export function healPartitions(): void {
    nft('flush set ip matrix cut');
}

function nft(command: string): void {
    assert(isInPrivateNetwork(), "Outside a private network, this would change the machine's own firewall.");
    execFileSync('nft', [command]);
}
