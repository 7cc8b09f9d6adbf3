import type { Mode } from './scenarios';
import { ACQUIRED_KEY, KEYS, LOCK_KEY, type Nonce } from './ServerState';

/** A holder id, and what it encodes. */
export interface Identity extends Mode {
    readonly holderId: string;
    /** One letter. */
    readonly client: string;
    readonly isLivenessDetectable: boolean;
}

interface Acquire {
    readonly script: 'ACQUIRE';
    readonly holderId: string;
    readonly ttl: number;
    /** The microseconds on the server's clock, from which it makes a ticket. */
    readonly micros: number;
    /** Undefined for a try. */
    readonly ticket?: number | undefined;
    readonly nonce?: Nonce | undefined;
    readonly maxWaiters?: number | undefined;
}

/** One run of a script. */
export type Request =
    | Acquire
    | { readonly script: 'TRANSFER'; readonly holderId: string; readonly ttl: number; readonly previousId: string }
    | { readonly script: 'RENEW'; readonly holderId: string; readonly ttl: number; readonly hasAllKeys: boolean }
    | { readonly script: 'RENEW_BY_OWNER'; readonly holderId: ''; readonly owner: string; readonly ttl: number }
    | { readonly script: 'RENEW_ACQUIRED'; readonly holderId: string; readonly ttl: number }
    | { readonly script: 'RELEASE'; readonly holderId: string; readonly retainFor: number }
    | { readonly script: 'INSPECT'; readonly holderId: '' };

export type ScriptName = Request['script'];

/** All callers have the same owner, so that each can resume the lock of any other. */
export const OWNER = 'o';

const identities = new Map<string, Identity>();

/** The id is as short as the scripts allow, because long strings slow the interpreter down. */
export function createIdentity(sequence: number, attributes: Omit<Identity, 'holderId'>): Identity {
    const { client, permits, weight, isLivenessDetectable } = attributes;
    const mode = permits === 1 ? '' : `+${permits === Infinity ? 0 : permits}`;
    const weighted = weight === 1 ? '' : `;weight=${weight}`;
    const holderId = `${client}:1:1:${sequence}${isLivenessDetectable ? '' : '~'}${mode}${weighted};;owner=${OWNER}`;
    const identity = identities.get(holderId) ?? { holderId, ...attributes };
    identities.set(holderId, identity);
    return identity;
}

export function identityOf(holderId: string): Identity {
    const identity = identities.get(holderId);
    if (identity === undefined) throw new Error(`A script has made up the holder id "${holderId}".`);
    return identity;
}

/** The keys and arguments that RedisStore sends. */
export function encode(request: Request, gracePeriod: number): [keys: readonly string[], args: (string | number)[]] {
    const grace = gracePeriod > 0 ? [gracePeriod] : [];
    switch (request.script) {
        case 'ACQUIRE': {
            const { holderId, ttl, ticket, nonce = '', maxWaiters = '' } = request;
            const keys = ticket === undefined ? KEYS.slice(0, 3) : KEYS;
            const isPlain = grace.length === 0 && ticket === undefined;
            return [keys, isPlain ? [holderId, ttl] : [holderId, ttl, ticket ?? '', nonce, maxWaiters, ...grace]];
        }
        case 'TRANSFER':
            return [KEYS, [request.previousId, request.holderId, request.ttl, ...grace]];
        case 'RENEW':
            return [request.hasAllKeys ? KEYS : [LOCK_KEY], [request.holderId, request.ttl, ...grace]];
        case 'RENEW_BY_OWNER':
            return [KEYS, [request.owner, request.ttl, ...grace]];
        case 'RENEW_ACQUIRED':
            return [[ACQUIRED_KEY], [request.holderId, request.ttl]];
        case 'RELEASE': {
            const { holderId, retainFor } = request;
            return [KEYS, retainFor === 0 && grace.length === 0 ? [holderId] : [holderId, retainFor, ...grace]];
        }
        case 'INSPECT':
            return [KEYS, []];
    }
}

/** Equal exactly for equal requests. */
export function fingerprintOfRequest(request: Request, gracePeriod: number): string {
    return `${gracePeriod},${Object.values(request).join()}`;
}
