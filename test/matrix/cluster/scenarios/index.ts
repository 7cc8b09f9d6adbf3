import { DEAD_SEEDS } from './deadSeeds';
import { MEMBERSHIP } from './membership';
import { MIGRATIONS } from './migrations';
import { OUTAGES } from './outages';
import type { Scenarios } from './Scenario';
import { STRANGERS } from './strangers';
import { SUCCESSORS } from './successors';

/** The groups with the slowest scenarios come first, so that a pass does not end by waiting for one of those. */
export const CLUSTER_SCENARIOS: Scenarios = {
    ...STRANGERS,
    ...DEAD_SEEDS,
    ...MEMBERSHIP,
    ...OUTAGES,
    ...SUCCESSORS,
    ...MIGRATIONS,
};
