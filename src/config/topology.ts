/* What each topology requires of its connections. */
import { badOption } from '../errors';
import { formatAddress, type Endpoint } from './Endpoint';
import type { Settings } from './settings';

const MIN_REDLOCK_NODES = 3;

/** @throws ConfigException `BAD_OPTION` */
export function validateEndpoints(endpoints: readonly Endpoint[], topology: Settings['topology']): void {
    if (topology === 'redlock') return validateRedlockNodes(endpoints);
    if (topology === 'standalone') {
        if (endpoints.length === 1) return;
        throw badOption('options.topology', 'must be sentinel, cluster or redlock when there are several connections.');
    }
    if (endpoints.some(({ path }) => path !== undefined)) {
        throw badOption('connection.uri', `cannot be a Unix socket when options.topology is ${topology}.`);
    }
    // One client connects to all of these servers, and uses the parameters of the first connection for each.
    const [first] = endpoints;
    const used = { ...first, db: first?.db ?? 0 };
    for (const name of ['usesTls', 'db', 'username', 'password'] as const) {
        const values = endpoints.map((endpoint) => endpoint[name]);
        // Each connection must either match the first one or omit the parameter. A falsy value counts as omitted,
        // except for 0, which explicitly selects database 0.
        if (values.every((value) => value === used[name] || (!value && value !== 0))) continue;
        throw badOption('connections', `of a ${topology} must agree on TLS, the database and the credentials.`);
    }
}

function validateRedlockNodes(endpoints: readonly Endpoint[]): void {
    const addresses = endpoints.map((endpoint) =>
        formatAddress({ ...endpoint, host: endpoint.host.toLowerCase().replace(/^(127\.0\.0\.1|::1)$/, 'localhost') }),
    );
    const duplicate = addresses.find((address, index) => addresses.indexOf(address) !== index);
    if (duplicate !== undefined) {
        throw badOption('connections', `lists ${duplicate} twice, but Redlock needs distinct nodes.`);
    }
    if (addresses.length < MIN_REDLOCK_NODES || addresses.length % 2 === 0) {
        const text = `must list an odd number of Redlock nodes, at least ${MIN_REDLOCK_NODES}, but has ${addresses.length}.`;
        throw badOption('connections', text);
    }
}
