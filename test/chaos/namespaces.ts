/*
 * Real packet loss, which a proxy cannot imitate: it acknowledges every byte, so nothing stays in the sender's kernel.
 *
 * The run restarts itself in private network and mount namespaces, and gives each worker a further network namespace.
 * So it changes nothing on the machine, and the kernel removes all namespaces and interfaces with the last process,
 * however the run ends. Requires iproute2, util-linux, and either root or unprivileged user namespaces.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { redisBinary } from '../support/redisBinary';

const INSIDE_VARIABLE = 'REDIS_LOCK_CHAOS_NAMESPACE';
/** A user namespace lets any user administer the other two. */
const UNSHARE_FLAGS = ['--net', '--mount', ...(process.getuid?.() === 0 ? [] : ['--map-root-user'])];
/** `ip netns` keeps its names under /run. */
const PREPARE_SCRIPT = 'mount -t tmpfs tmpfs /run && ip link set lo up';
/** A command prefix. Otherwise a paused process could outlive the run, and keep its namespace. */
const DIE_WITH_PARENT = ['setpriv', '--pdeathsig', 'KILL'];

const GATEWAY_MAC = '02:00:00:00:00:01';
const UNUSED_MAC = '02:00:00:00:00:ff';

let namespaceCount = 0;

export function isInPrivateNetwork(): boolean {
    return process.env[INSIDE_VARIABLE] !== undefined;
}

/** Returns why this machine does not allow the namespaces, or undefined if it does. */
export function findNamespaceObstacle(): string | undefined {
    const trial = new NetworkNamespace();
    const script = [PREPARE_SCRIPT, trial.creationScript, [...trial.commandPrefix, 'true'].join(' ')].join(' && ');
    const { error, status, stderr } = spawnSync('unshare', [...UNSHARE_FLAGS, 'sh', '-c', script]);
    return status === 0 ? undefined : (error?.message ?? String(stderr).trim());
}

/** Runs this program again with a network of its own, and returns its exit code. */
export function restartInPrivateNetwork(): number {
    // The server may have to be downloaded.
    redisBinary();
    const [command, ...args] = inPrivateNetwork([process.execPath, ...process.execArgv, ...process.argv.slice(1)]);
    return spawnSync(command, args, { stdio: 'inherit' }).status ?? 1;
}

/** Returns a command line that runs the given one with a network of its own. */
export function inPrivateNetwork(commandLine: readonly string[]): [string, ...string[]] {
    const script = `${PREPARE_SCRIPT} && export ${INSIDE_VARIABLE}=true && exec "$@"`;
    return ['unshare', ...UNSHARE_FLAGS, 'sh', '-c', script, 'sh', ...DIE_WITH_PARENT, ...commandLine];
}

/**
 * A host that a veth pair connects to the private network. Its own loopback interface is down, so 127.0.0.1 leads
 * across that pair, and the servers have the same address for everyone.
 */
export class NetworkNamespace {
    readonly #number = (namespaceCount += 1);
    readonly #name = `host${this.#number}`;
    readonly #gateway = `10.0.${this.#number}.1`;
    readonly address = `10.0.${this.#number}.2`;
    /** Runs a command on this host. */
    readonly commandPrefix = ['nsenter', `--net=/run/netns/${this.#name}`, ...DIE_WITH_PARENT];

    static create(): NetworkNamespace {
        const namespace = new NetworkNamespace();
        runScript(namespace.creationScript);
        return namespace;
    }

    get creationScript(): string {
        const name = this.#name;
        const inside = this.commandPrefix.join(' ');
        return [
            `ip netns add ${name}`,
            `ip link add name ${name} address ${GATEWAY_MAC} up type veth peer name eth0 netns ${name}`,
            `ip address add ${this.#gateway}/24 dev ${name}`,
            `echo 1 > /proc/sys/net/ipv4/conf/${name}/route_localnet`,
            `${inside} ip link set eth0 up`,
            `${inside} ip address add ${this.address}/24 dev eth0`,
            `${inside} ip route add default via ${this.#gateway}`,
            `${inside} sh -c 'echo 1 > /proc/sys/net/ipv4/conf/eth0/route_localnet'`,
            this.#sendTo(GATEWAY_MAC),
        ].join(' && ');
    }

    /**
     * Loses every packet that the host sends, until {@link deliverPackets}. They leave it for a MAC address that nobody
     * has, because TCP would notice a drop in its own kernel, and not back off as it does after a loss.
     */
    dropPackets(): void {
        runScript(this.#sendTo(UNUSED_MAC));
    }

    deliverPackets(): void {
        runScript(this.#sendTo(GATEWAY_MAC));
    }

    #sendTo(mac: string): string {
        const command = `ip neighbour replace ${this.#gateway} lladdr ${mac} dev eth0 nud permanent`;
        return [...this.commandPrefix, command].join(' ');
    }
}

function runScript(script: string): void {
    execFileSync('sh', ['-c', script]);
}
