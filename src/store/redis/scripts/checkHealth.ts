/* Read index.ts first. It describes the keys, and the rules for changing a script. */
import { defineScript } from '../../../connect/Script';
import { RESERVATION_TTL_MS } from '../../LockStore';
import { GRACE_PERIOD_HELPER } from './helpers';

/**
 * Checks that the server could grant a lock. It runs the commands of an uncontended ACQUIRE, and undoes the
 * write before another client can see it. It takes a single key, whose name no lock can have.
 *
 * - ARGV[1], ARGV[2]: (optional) grace period, as ARGV[6] and ARGV[7] of ACQUIRE
 *
 * Reply: 1, or a `GraceReply`.
 *
 * Postcondition: nothing has changed.
 */
export const CHECK_HEALTH = defineScript(`
${GRACE_PERIOD_HELPER}
local grace = graceRemaining(ARGV[1], ARGV[2])
if grace > 0 then return { 'grace', grace } end
redis.call('exists', KEYS[1])
redis.call('set', KEYS[1], '', 'px', ${RESERVATION_TTL_MS})
redis.call('del', KEYS[1])
redis.call('time')
return 1
`);
