import { badArgument, formatKeys } from '../errors';
import type { AcquireRequest } from '../request/AcquireRequest';
import type { Grant } from './Grant';

/** The options of the call that acquired a lock, which a nested call must not contradict. */
export type LockTerms = Pick<AcquireRequest, 'owner' | 'permits' | 'weight'>;

/**
 * Checks that a nested call asks for nothing that the enclosing lock cannot give.
 *
 * @param grant the grant of the enclosing lock
 * @throws BadRequestException `BAD_ARGUMENT`, naming the argument or option of the nested call
 */
export function validateReentry(request: AcquireRequest, grant: Grant, { owner, permits, weight }: LockTerms): void {
    const missingKeys = request.keys.filter((key) => grant.fencingTokenFor(key) === undefined);
    if (missingKeys.length > 0) {
        throw badArgument(
            'key',
            `partially overlaps the enclosing lock ${formatKeys(grant.keys)}, which lacks ${formatKeys(missingKeys)}. ` +
                'Acquire all keys in the outer call.',
        );
    }
    if (request.permits < permits) {
        throw badArgument(
            request.permits === 1 ? 'mode' : 'permits',
            `would upgrade the enclosing lock ${formatKeys(grant.keys)}, which allows more holders. That would deadlock. ` +
                'Acquire the stricter lock in the outer call.',
        );
    }
    // An exclusive lock covers any weight.
    if (permits > 1 && request.weight > weight) {
        const text = `exceeds the weight (${weight}) of the enclosing lock ${formatKeys(grant.keys)}. Set it in the outer call.`;
        throw badArgument('weight', text);
    }
    if (request.minHoldTime > grant.monitor.maxRemaining()) {
        throw badArgument('minHoldTime', `outlasts the maxHoldTime of the enclosing lock ${formatKeys(grant.keys)}.`);
    }
    if (request.hasExplicitMaxHoldTime && request.maxHoldTime < grant.monitor.maxRemaining()) {
        const text = `cannot shorten the enclosing lock ${formatKeys(grant.keys)}. Set it in the outer call.`;
        throw badArgument('maxHoldTime', text);
    }
    if (Math.min(request.ttl, grant.monitor.maxRemaining()) - request.renewDeadline > grant.monitor.margin) {
        const text = `cannot bring the deadline of the enclosing lock ${formatKeys(grant.keys)} forward. Set it in the outer call.`;
        throw badArgument('renewDeadline', text);
    }
    if (request.owner !== undefined && request.owner !== owner) {
        throw badArgument('owner', `differs from the owner of the enclosing lock ${formatKeys(grant.keys)}.`);
    }
}
